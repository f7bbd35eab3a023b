//! Nodes that give copies up while the other holders lack files. A checker looks at the disks whenever a node closes a
//! shard or is removed: every acknowledged file has to keep a good copy on a member.

use std::collections::BTreeSet;

use ringway::admin::config::Rates;
use ringway::admin::duties::PlanChange;
use ringway::admin::members::{MemberError, MemberRole, PlacementChange, RemovalOptions};
use ringway::broken::Broken;
use ringway::status::{CopyReport, ProblemKind};
use ringway::uring::Errno;
use ringway::{Change, ChangeError, ChangeOptions, Durability, Engine, Nanos, NewSegment, NodeId, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::SimOptions;
use crate::simulator::disk::Disk;
use crate::simulator::faults::{Fault, Rule};

use super::broken::found_by;
use super::checks::Found;
use super::cluster::{Cluster, poll_call};
use super::host::{Shape, three};
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const FOLDER: &str = "/data/node/shard-0000";
const PATH: &str = "only";
const BYTES: usize = 12 << 20;
/// Bytes per second at which the file takes longer than any step of a scene.
const SLOW: Option<u64> = Some(1 << 20);

struct Scene {
    cluster: Cluster,
    /// Content of the file, once it is acknowledged and as long as no fault has taken its last copy.
    acknowledged: Option<Vec<u8>>,
    /// Members that had the shard at the last look.
    keepers: BTreeSet<NodeId>,
}

impl Scene {
    fn found(seed: u64, nodes: u64) -> Result<Self, Found> {
        let shape = Shape { nodes, cores: 1 + (seed % 2) as u16, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded() && cluster.is_assembled())?);
        cluster.go_on(secs(2))?;
        Ok(Self { cluster, acknowledged: None, keepers: BTreeSet::new() })
    }

    fn engine(&self, node: NodeId) -> Engine {
        self.cluster.host(node).engine().expect("it runs").clone()
    }

    /// Returns the names under which a node's disk has this content. The trash and unfinished files do not count.
    fn names(&mut self, node: NodeId, bytes: &[u8]) -> Vec<String> {
        let host = self.cluster.sim.host(node);
        let is_kept = |path: &String| path.contains("/segments/") || path.contains("/pins/");
        let paths = host.disk.paths(FOLDER).into_iter().filter(is_kept);
        paths.filter(|path| host.disk.file(path).as_deref() == Some(bytes)).collect()
    }

    fn has_file(&mut self, node: NodeId) -> bool {
        let bytes = self.acknowledged.clone().expect("there is a file");
        !self.names(node, &bytes).is_empty()
    }

    /// Removes a node's copy behind its back.
    fn lose_file(&mut self, node: NodeId) {
        let bytes = self.acknowledged.clone().expect("there is a file");
        self.names(node, &bytes).iter().for_each(|name| self.cluster.sim.host(node).disk.remove(name));
    }

    fn check(&mut self) -> Result<(), Found> {
        let is_removed = |node: NodeId| {
            self.cluster.hosts.iter().any(|host| {
                let group = host.probes.borrow().iter().find_map(|probe| probe.cluster());
                group.is_some_and(|group| {
                    let machine = group.machine();
                    let state = machine.borrow();
                    state.cluster().is_some() && state.node(node).is_none()
                })
            })
        };
        let has_closed =
            |node| self.cluster.host(node).engine().is_some() && self.cluster.shard(node, SHARD).is_none();
        let nodes = self.cluster.nodes().into_iter();
        let keepers: BTreeSet<NodeId> =
            nodes.filter(|node| !is_removed(*node) && !has_closed(*node)).collect();
        let before = std::mem::replace(&mut self.keepers, keepers.clone());
        let gone: Vec<&NodeId> = before.difference(&keepers).collect();
        if gone.is_empty() || self.acknowledged.is_none() || keepers.iter().any(|node| self.has_file(*node)) {
            return Ok(());
        }
        Err(Found {
            checker: "last_copy",
            what: format!("{gone:?} gave the shard up; {keepers:?} lack {PATH}"),
        })
    }

    fn until(&mut self, limit: Nanos, mut condition: impl FnMut(&mut Self) -> bool) -> Result<bool, Found> {
        let end = self.cluster.sim.now().plus(limit);
        loop {
            self.check()?;
            let holds = condition(self);
            if holds || self.cluster.sim.now() >= end {
                return Ok(holds);
            }
            self.cluster.go_on(millis(50))?;
        }
    }

    fn answer<F: Future>(&mut self, call: F) -> Result<F::Output, Found> {
        let (mut call, mut answer) = (std::pin::pin!(call), None);
        self.until(secs(90), |_| {
            answer = poll_call(call.as_mut());
            answer.is_some()
        })?;
        Ok(answer.expect("it is answered in time"))
    }

    fn limit(&mut self, node: NodeId, rates: Rates) -> Result<(), Found> {
        self.answer(self.engine(node).admin().set_rates(rates)).map(|done| done.expect("valid"))
    }

    fn register(
        &mut self,
        node: NodeId,
        path: &str,
        durability: Durability,
    ) -> Result<Result<(), ChangeError>, Found> {
        let bytes = content(7, if path == PATH { BYTES } else { 100 });
        self.cluster.seal_bytes(node, SHARD, path.to_owned(), &bytes, false);
        let shard = self.engine(node).shard(SHARD).expect("it exists");
        let done = self
            .answer(shard.register(NewSegment::at(path), ChangeOptions { durability, timeout: secs(20) }))?;
        if path == PATH && done.is_ok() {
            self.acknowledged = Some(bytes.to_vec());
        }
        Ok(done.map(|done| assert!(done.reached)))
    }

    /// Registers the file at a node that serves it too slowly for any other node to have it.
    fn register_only_at(&mut self, node: NodeId) -> Result<(), Found> {
        self.limit(node, Rates { serve: SLOW, ..Rates::default() })?;
        self.register(node, PATH, Durability::Committed).map(|done| done.expect("committed"))
    }

    fn remove(
        &mut self,
        asked: NodeId,
        node: NodeId,
        within: Nanos,
    ) -> Result<Result<CopyReport, MemberError>, Found> {
        self.answer(self.engine(asked).admin().remove_member_with(node, RemovalOptions::default(), within))
    }

    /// Returns the nodes that keep the shard with this number of copies.
    fn targets(&mut self, copies: u32) -> Result<Vec<NodeId>, Found> {
        let tried =
            self.answer(self.engine(NodeId(1)).admin().try_placement(rules(copies)))?.expect("it runs");
        Ok(self.cluster.nodes().into_iter().filter(|node| !tried.plan[0].from.contains(&node.0)).collect())
    }

    fn place(&mut self, asked: NodeId, change: PlacementChange) -> Result<(), Found> {
        self.answer(self.engine(asked).admin().set_placement(change, secs(20)))
            .map(|done| done.expect("committed"))
    }

    /// Waits until the replicas are these, as a node knows them.
    fn wait_for_replicas(&mut self, asked: NodeId, wanted: &[(NodeId, &str)]) -> Result<(), Found> {
        let wanted: BTreeSet<_> = wanted.iter().map(|(node, state)| (node.0, (*state).to_owned())).collect();
        let mut now = BTreeSet::new();
        for _ in 0..600 {
            let report = self.answer(self.engine(asked).admin().placement())?.expect("it runs");
            now = report.shards[0].replicas.iter().map(|one| (one.node, one.state.clone())).collect();
            if now == wanted {
                return Ok(());
            }
            self.until(millis(50), |_| false)?;
        }
        Err(Found { checker: "placement", what: format!("the replicas are {now:?}, not {wanted:?}") })
    }

    fn reports_removal(&self, node: NodeId) -> bool {
        let problems = self.cluster.host(node).engine().map(Engine::problems).unwrap_or_default();
        problems
            .iter()
            .any(|one| one.kind == ProblemKind::BeingRemoved && one.remedy.contains("Drained(false)"))
    }

    fn reports_kept(&self, node: NodeId, path: Option<&str>) -> bool {
        let problems = self.cluster.host(node).engine().map(Engine::problems).unwrap_or_default();
        problems.iter().any(|one| one.kind == ProblemKind::CopyKept && one.path.as_deref() == path)
    }
}

pub(super) fn rules(copies: u32) -> PlacementChange {
    let mut change = PlacementChange::default();
    change.copies = Some(copies);
    change
}

fn paths(files: &[ringway::status::FileAtRisk]) -> Vec<&str> {
    files.iter().map(|file| file.path.as_str()).collect()
}

/// Node 3 has the only copy and is removed, by itself or by node 1. With an even seed, node 2 fails meanwhile.
fn leave(seed: u64) -> Result<(), Found> {
    let mut scene = Scene::found(seed, 3)?;
    let (leaver, asked) = (NodeId(3), NodeId(if seed % 4 < 2 { 3 } else { 1 }));
    scene.register_only_at(leaver)?;
    match scene.remove(asked, leaver, secs(2))? {
        Err(MemberError::CopiesNeeded { report, answers: true }) => {
            assert_eq!((paths(&report.at_risk), report.exact), (vec![PATH], true));
        }
        other => panic!("{:?}", scene.until(secs(1), |_| false).map(|_| other)?),
    }
    let refused = scene.register(leaver, "late", Durability::Committed)?;
    assert!(matches!(refused, Err(ChangeError::Elsewhere(_))), "{refused:?}");
    assert!(refused.is_err_and(|error| error.to_string().contains("Drained(false)")));
    assert!(scene.until(secs(1), |scene| scene.reports_removal(leaver))?);
    let stays = scene.engine(asked).admin().plan_member(leaver, PlanChange::Drained(false), secs(5));
    assert_eq!(scene.answer(stays)?, Ok(()));
    scene.until(millis(500), |_| false)?;
    assert_eq!(scene.register(leaver, "later", Durability::Committed)?, Ok(()), "the removal is cancelled");
    assert!(scene.until(secs(1), |scene| !scene.reports_removal(leaver))?);
    if seed.is_multiple_of(2) {
        scene.cluster.power_cut(NodeId(2), secs(12));
        scene.limit(leaver, Rates::default())?;
        let waits = scene.remove(asked, leaver, secs(4))?;
        let is_named =
            |report: &CopyReport| report.waits.iter().any(|wait| wait.contains("node 2 does not answer"));
        assert!(
            matches!(&waits, Err(MemberError::CopiesNeeded { report, .. }) if is_named(report)),
            "{waits:?}"
        );
    }
    scene.limit(leaver, Rates::default())?;
    let report = scene.remove(asked, leaver, secs(60))?.expect("it is removed");
    assert!(report.is_safe() && report.lost.is_empty(), "{report:?}");
    assert!(scene.has_file(NodeId(1)) && scene.has_file(NodeId(2)));
    Ok(())
}

/// `cluster leave` removed the node with the only copy of an acknowledged file, and cut the transfer off.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_the_only_copy_leaves_once_the_others_have_it() {
    seeds::campaign(Seeds::one_of(1..=4), leave);
    found_by("last_copy", Broken::CopiesUnasked, 1, leave);
}

/// The copies that stay have rotted, and no scrub has found that.
fn leave_rot(seed: u64) -> Result<(), Found> {
    let mut scene = Scene::found(seed, 3)?;
    let leaver = NodeId(3);
    scene.register(leaver, PATH, Durability::Landed(3))?.expect("committed");
    for node in [NodeId(1), NodeId(2)] {
        let mut host = scene.cluster.sim.host(node);
        assert!(host.disk.rot(&format!("{FOLDER}/segments/{PATH}"), 5_000_000, 1));
        host.disk.evict();
    }
    scene.remove(NodeId(1), leaver, secs(60))?.expect("it is removed");
    scene.until(secs(1), |_| false).map(drop)
}

/// Bit rot counted as a good copy, so the only sound one went.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_copies_that_stay_are_verified_and_repaired_before_one_goes() {
    seeds::campaign(Seeds::one_of(1..=2), leave_rot);
    found_by("last_copy", Broken::RotCounted, 1, leave_rot);
}

/// Each question of a move began the verification anew, because the node had left the group. So a shard that takes
/// longer to read than an answer waits never moved. Meanwhile the node was not ready, and missed a leader.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_move_verifies_the_copies_once_however_long_that_takes() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::found(seed, 3)?;
        scene.register(NodeId(1), PATH, Durability::Landed(3))?.expect("committed");
        for node in scene.cluster.nodes() {
            scene.limit(node, Rates { serve: SLOW, receive: SLOW, ..Rates::default() })?;
        }
        let (keeper, began) = (scene.targets(1)?[0], scene.cluster.sim.now());
        scene.place(keeper, rules(1))?;
        while scene.keepers.len() > 1 {
            assert!(scene.cluster.sim.now().since(began) < secs(60), "the move does not end");
            scene.until(secs(1), |_| false)?;
            for node in scene.cluster.nodes() {
                let status = scene.answer(scene.engine(node).status())?.expect("it runs");
                let problems = scene.engine(node).problems();
                assert!(problems.iter().all(|one| one.kind != ProblemKind::NoLeader), "{problems:?}");
                assert!(status.ready || node == keeper, "{:?}", status.not_ready);
            }
        }
        assert!(scene.cluster.sim.now().since(began) > secs(10), "the verification is slow");
        Ok(())
    });
}

/// A removal that was repeated while its node restarted took the node for dead, and its only copy for lost. With an
/// even seed, the first attempt already meets the silent node.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_short_silence_does_not_give_the_only_copy_up() {
    seeds::campaign(Seeds::all_of(1..=2), |seed| {
        let mut scene = Scene::found(seed, 3)?;
        let (asked, leaver) = (NodeId(1), NodeId(3));
        scene.register_only_at(leaver)?;
        if !seed.is_multiple_of(2) {
            assert!(scene.remove(asked, leaver, secs(1))?.is_err());
        }
        scene.cluster.kill(leaver, secs(20));
        scene.until(secs(5), |_| false)?;
        match scene.remove(asked, leaver, secs(5))? {
            Err(MemberError::CopiesNeeded { report, answers: false }) => {
                assert_eq!(paths(&report.at_risk), [PATH]);
            }
            other => panic!("{other:?}"),
        }
        let report = scene.remove(asked, leaver, secs(60))?.expect("it returns, and is removed");
        assert!(report.lost.is_empty() && scene.has_file(NodeId(1)) && scene.has_file(NodeId(2)));
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_the_only_copy_is_removed_once_it_is_dead() {
    seeds::campaign(Seeds::one_of(1..=1), |seed| {
        let mut scene = Scene::found(seed, 3)?;
        scene.register_only_at(NodeId(3))?;
        scene.acknowledged = None;
        scene.cluster.kill(NodeId(3), secs(3600));
        let killed = scene.cluster.sim.now();
        let report = scene.remove(NodeId(1), NodeId(3), secs(80))?.expect("it is removed");
        assert_eq!(paths(&report.lost), [PATH]);
        assert!(scene.cluster.sim.now().since(killed) >= secs(29));
        Ok(())
    });
}

/// Two of four nodes left while a third was down. Each counted the other as a voter that stays.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_two_nodes_that_leave_together_do_not_take_the_majority_away() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::found(seed, 4)?;
        scene.cluster.kill(NodeId(4), secs(3600));
        scene.until(secs(5), |_| false)?;
        let leave =
            |node| scene.engine(node).admin().remove_member_with(node, RemovalOptions::default(), secs(8));
        let (first, second) = (leave(NodeId(1)), leave(NodeId(2)));
        let answers = [scene.answer(first)?, scene.answer(second)?];
        let waits = |answer: &Result<CopyReport, MemberError>| {
            answer.as_ref().is_err_and(|error| error.to_string().contains("node 4 does not answer"))
        };
        assert!(answers.iter().any(waits), "{answers:?}");
        assert_eq!(scene.register(NodeId(3), "later", Durability::Committed)?, Ok(()));
        Ok(())
    });
}

/// The number of copies falls to one, and the copy that stays is gone without its node knowing. With an even seed that
/// node also loses its power during the repair.
fn fewer_copies(seed: u64) -> Result<(), Found> {
    let mut scene = Scene::found(seed, 2)?;
    let keeper = scene.targets(1)?[0];
    let other = NodeId(3 - keeper.0);
    scene.register(other, PATH, Durability::Landed(2))?.expect("registered");
    scene.cluster.sim.host(other).disk.remove(&format!("{FOLDER}/segments/{PATH}"));
    scene.limit(other, Rates { serve: SLOW, ..Rates::default() })?;
    scene.lose_file(keeper);
    scene.place(keeper, rules(1))?;
    assert!(scene.until(secs(14), |scene| scene.reports_kept(keeper, Some(PATH)))?, "the file is named");
    if seed.is_multiple_of(2) {
        scene.cluster.power_cut(keeper, secs(3));
        assert!(scene.until(secs(10), |scene| scene.cluster.host(keeper).engine().is_some())?);
    }
    scene.limit(other, Rates::default())?;
    scene.wait_for_replicas(keeper, &[(keeper, "present")])?;
    assert!(scene.has_file(keeper) && !scene.reports_kept(keeper, Some(PATH)));
    Ok(())
}

/// The leader let the good copy go because the other node had once installed the file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_move_keeps_the_good_copy_until_the_one_that_stays_is_repaired() {
    seeds::campaign(Seeds::one_of(1..=4), fewer_copies);
    found_by("last_copy", Broken::LandingsCounted, 1, fewer_copies);
}

/// Loss that the only holder has while a node with a copy that was given up is down.
#[derive(Clone, Copy)]
enum Meanwhile {
    LosesFile,
    /// The holder loses the file, and the other node had begun its deletion before it went down.
    LosesFileLate,
    Stops,
    LosesDisk,
}

/// A node is down while the shard's copies fall to one, and returns after that one has failed. With an even seed it
/// also loses its power soon after its return.
fn returns(seed: u64, meanwhile: Meanwhile) -> Result<(), Found> {
    let mut scene = Scene::found(seed, 3)?;
    let holder = scene.targets(1)?[0];
    let (away, third) = (NodeId(holder.0 % 3 + 1), NodeId((holder.0 + 1) % 3 + 1));
    scene.register(holder, PATH, Durability::Landed(3))?.expect("registered");
    scene.place(holder, rules(3))?;
    scene.wait_for_replicas(holder, &[holder, away, third].map(|node| (node, "present")))?;
    scene.cluster.kill(away, secs(3600));
    scene.place(holder, rules(1))?;
    scene.wait_for_replicas(holder, &[(holder, "present"), (away, "deleting")])?;
    match meanwhile {
        Meanwhile::LosesFile => scene.lose_file(holder),
        Meanwhile::LosesFileLate => {
            scene.cluster.sim.host(away).disk.plant_file(&format!("{FOLDER}/elsewhere"), b"");
            scene.lose_file(holder);
        }
        Meanwhile::Stops | Meanwhile::LosesDisk => {
            let rest = if matches!(meanwhile, Meanwhile::Stops) { secs(3600) } else { millis(50) };
            scene.cluster.power_cut(holder, rest);
            scene.cluster.sim.host(holder).disk = Disk::new(&SimOptions::default().disk);
            scene.cluster.sim.host(holder).disk.plant_dir("/data");
            scene.cluster.checks.borrow_mut().leaders.emptied(holder);
        }
    }
    scene.cluster.kill(away, millis(50));
    if seed.is_multiple_of(2) {
        scene.until(millis(300 + 200 * (seed % 8)), |_| false)?;
        scene.cluster.power_cut(away, secs(1));
    }
    match meanwhile {
        Meanwhile::LosesFile | Meanwhile::LosesFileLate => {
            scene.wait_for_replicas(holder, &[(holder, "present")])?;
            assert!(scene.has_file(holder) && !scene.has_file(away));
        }
        Meanwhile::Stops => assert!(scene.until(secs(30), |scene| scene.reports_kept(away, None))?),
        Meanwhile::LosesDisk => scene.wait_for_replicas(third, &[(holder, "copying"), (away, "copying")])?,
    }
    Ok(())
}

/// A node that returned deleted the last copy of a shard, because the copy had been given up while it was away.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_returns_keeps_a_copy_that_has_become_the_last_one() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| returns(seed, Meanwhile::Stops));
    seeds::campaign(Seeds::one_of(1..=4), |seed| returns(seed, Meanwhile::LosesDisk));
    found_by("last_copy", Broken::CopiesUnasked, 1, |seed| returns(seed, Meanwhile::LosesDisk));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_returns_serves_the_file_that_the_holder_has_lost_and_then_deletes_its_copy() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| returns(seed, Meanwhile::LosesFile));
}

/// A node that had stopped during a deletion completed it without a question, however much later.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_returns_to_an_interrupted_deletion_asks_again() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| returns(seed, Meanwhile::LosesFileLate));
}

/// A node whose disk had refused a deletion completed it after the repair, on the strength of the holder's old answer.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_deletion_that_has_waited_for_its_disk_asks_again() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::found(seed, 3)?;
        let holder = scene.targets(1)?[0];
        let failing = NodeId(holder.0 % 3 + 1);
        scene.register(holder, PATH, Durability::Landed(3))?.expect("registered");
        scene.place(holder, rules(3))?;
        scene.wait_for_replicas(holder, &[1, 2, 3].map(|node| (NodeId(node), "present")))?;
        let refusal = Rule::new(Fault::Fail(Errno::IO)).path("elsewhere").times(u64::MAX);
        let rule = scene.cluster.sim.fault(failing, refusal);
        scene.place(holder, rules(1))?;
        scene.wait_for_replicas(holder, &[(holder, "present"), (failing, "deleting")])?;
        assert!(scene.until(secs(30), |scene| scene.cluster.sim.hits(failing, rule) > 0)?);
        scene.lose_file(holder);
        scene.until(secs(20), |_| false)?;
        assert!(scene.reports_kept(failing, None), "seed {seed}");
        scene.cluster.sim.host(failing).rules[rule].end();
        scene.wait_for_replicas(holder, &[(holder, "present")])?;
        assert!(scene.has_file(holder) && !scene.has_file(failing), "seed {seed}");
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_no_node_has_blocks_no_leave_and_no_move() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::found(seed, 3)?;
        scene.register(NodeId(1), PATH, Durability::Landed(3))?.expect("registered");
        scene.cluster.nodes().into_iter().for_each(|node| scene.lose_file(node));
        scene.acknowledged = None;
        let report = scene.remove(NodeId(1), NodeId(3), secs(20))?.expect("it is removed");
        assert_eq!(paths(&report.lost), [PATH]);
        scene.until(secs(3), |_| false)?;
        let keeper = scene.targets(1)?[0];
        scene.place(keeper, rules(1))?;
        scene.wait_for_replicas(keeper, &[(keeper, "present")])
    });
}

/// The shard returned to the origin of a lost file, whose engine had put other content under the path. The origin
/// counted as a possible copy for ever, so the shard could not leave it again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_other_content_under_the_path_of_a_lost_file_blocks_no_move_from_its_origin() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::found(seed, 2)?;
        let holder = scene.targets(1)?[0];
        let origin = NodeId(3 - holder.0);
        let (bytes, shard) = (content(7, 50_000), scene.engine(origin).shard(SHARD).expect("it exists"));
        scene.cluster.seal_bytes(origin, SHARD, PATH.to_owned(), &bytes, false);
        scene.answer(shard.register(NewSegment::at(PATH), ChangeOptions::default()))?.expect("registered");
        scene.acknowledged = Some(bytes.to_vec());
        scene.place(holder, rules(1))?;
        scene.wait_for_replicas(holder, &[(holder, "present")])?;
        scene.lose_file(origin);
        scene.cluster.seal_bytes(origin, SHARD, PATH.to_owned(), &content(8, 50_000), false);
        // The restart shows the holder its loss. While it offers the file, the origin would turn to a fetch.
        scene.cluster.kill(holder, millis(100));
        scene.lose_file(holder);
        scene.acknowledged = None;
        scene.until(secs(5), |_| false)?;
        for (from, to) in [(holder, origin), (origin, holder)] {
            scene.answer(scene.engine(to).admin().pin_shard(SHARD, to, secs(20)))?.expect("committed");
            scene.answer(scene.engine(to).admin().unpin_shard(SHARD, from, secs(20)))?.expect("committed");
            scene.wait_for_replicas(to, &[(to, "present")])?;
        }
        Ok(())
    });
}

/// A node kept a deleted file for its readers, and took it for one that the holder lacks. It left the shard's group and
/// came back for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_deleted_file_between_two_lost_ones_blocks_no_move() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::found(seed, 3)?;
        let keeper = scene.targets(1)?[0];
        let files = [("a", content(1, 50_000)), ("b", content(2, 50_000)), ("c", content(3, 50_000))];
        let options = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
        let shard = |scene: &Scene| scene.engine(keeper).shard(SHARD).expect("it exists");
        for (path, bytes) in &files {
            scene.cluster.seal_bytes(keeper, SHARD, (*path).to_owned(), bytes, false);
            scene.answer(shard(&scene).register(NewSegment::at(*path), options))?.expect("registered");
        }
        scene.cluster.go_on(secs(2))?;
        for node in scene.cluster.nodes() {
            scene.cluster.kill(node, millis(100));
            for name in [scene.names(node, &files[0].1), scene.names(node, &files[2].1)].concat() {
                scene.cluster.sim.host(node).disk.remove(&name);
            }
        }
        scene.cluster.go_on(secs(5))?;
        let leaver = NodeId(keeper.0 % 3 + 1);
        let pin = scene.cluster.shard(leaver, SHARD).map(|shard| {
            let id = shard.group().machine().borrow().by_path("b").expect("it is registered").id;
            shard.replication.pin(id)
        });
        let deletion = shard(&scene).batch(vec![Change::delete("b", "unused")], ChangeOptions::default());
        scene.answer(deletion)?.expect("deleted");
        scene.place(keeper, rules(1))?;
        assert!(scene.until(secs(30), |scene| scene.cluster.shard(leaver, SHARD).is_none())?);
        drop(pin);
        scene.wait_for_replicas(keeper, &[(keeper, "present")])
    });
}

/// `remove-dead` removed the second of two voters of a shard without a word. The node that is asked has no copy.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_dead_node_is_not_removed_while_a_shard_needs_its_vote() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut scene = Scene::found(seed, 3)?;
        let holders = scene.targets(2)?;
        let (dead, asked) = (holders[0], NodeId(6 - holders[0].0 - holders[1].0));
        scene.place(asked, rules(2))?;
        scene.wait_for_replicas(asked, &[(dead, "present"), (holders[1], "present")])?;
        scene.register_only_at(dead)?;
        scene.cluster.kill(dead, secs(3600));
        let refused = scene.remove(asked, dead, secs(30))?;
        assert!(matches!(refused, Err(MemberError::MajorityNeeded(_))), "{refused:?}");
        scene.acknowledged = None;
        let mut options = RemovalOptions::default();
        options.accept_loss = true;
        let report = scene
            .answer(scene.engine(asked).admin().remove_member_with(dead, options, secs(30)))?
            .expect("removed");
        assert_eq!((paths(&report.lost), report.waits.len()), (vec![PATH], 1), "{report:?}");
        Ok(())
    });
}

/// Removes one of three holders while it is down, and adds it again. Returns that node, and the content of its file.
/// With `is_held`, the shard does not move back to that node.
fn removed_and_added(
    scene: &mut Scene,
    has_only_copy: bool,
    is_held: bool,
) -> Result<(NodeId, Vec<u8>), Found> {
    let holders = scene.targets(3)?;
    let (asked, away) = (holders[0], holders[2]);
    let present = |nodes: Vec<NodeId>| Vec::from_iter(nodes.into_iter().map(|node| (node, "present")));
    scene.place(asked, rules(3))?;
    scene.wait_for_replicas(asked, &present(holders))?;
    match has_only_copy {
        true => scene.register_only_at(away)?,
        false => scene.register(away, PATH, Durability::Landed(3))?.expect("committed"),
    }
    scene.cluster.kill(away, secs(3600));
    let (bytes, mut options) =
        (scene.acknowledged.take().expect("there is a file"), RemovalOptions::default());
    options.accept_loss = true;
    scene.answer(scene.engine(asked).admin().remove_member_with(away, options, secs(60)))?.expect("removed");
    scene.until(secs(10), |_| false)?;
    if is_held {
        let mut change = PlacementChange::default();
        change.held = Some(true);
        scene.place(asked, change)?;
    }

    scene.cluster.kill(away, millis(0));
    scene.until(secs(1), |_| false)?;
    let address = scene.cluster.config(away).listen;
    scene
        .answer(scene.engine(asked).admin().add_member(away, address, MemberRole::Voter, secs(20)))?
        .expect("added");
    Ok((away, bytes))
}

/// A node that was removed while it was away and then added again kept its old copy open for ever. That copy had no
/// leader, took changes into a queue that never emptied, and did not serve the only copy of a file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_holder_that_is_added_again_serves_what_the_others_lack_and_gives_its_copy_up() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut scene = Scene::found(seed, 4)?;
        let (away, bytes) = removed_and_added(&mut scene, seed.is_multiple_of(2), false)?;
        let is_settled = |scene: &mut Scene| {
            let (holders, nodes) = (scene.cluster.holders(SHARD), scene.cluster.nodes());
            let is_placed = |node: NodeId| {
                let holds = holders.contains(&node);
                scene.cluster.shard(node, SHARD).is_some() == holds
                    && !(holds && scene.names(node, &bytes).is_empty())
            };
            holders.len() == 3 && nodes.into_iter().all(is_placed)
        };
        assert!(scene.until(secs(90), is_settled)?, "{:?}", scene.engine(away).problems());
        Ok(())
    });
}
