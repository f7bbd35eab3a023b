//! Files that are lost or blocked. Each is a problem with its path, and delays no vote, view or other file.

use ringway::admin::members::PlacementChange;
use ringway::limits::{ANNOUNCE_EXCEPTIONS_MAX, FETCH_QUEUE_MAX, INLINE_CHANGES_MAX};
use ringway::status::{Absence, Incarnation, ProblemKind};
use ringway::uring::Errno;
use ringway::{
    Change, ChangeOptions, Committed, Durability, LocateError, NodeId, SegmentFilter, Shard, ShardId,
    ViewError,
};
use support::seeds::Seeds;

use crate::simulator::{Fault, OpKind, Rule, SimOptions, Wall};

use super::broken::leader_first;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::file;
use super::registrar::founded;
use super::returning::{empty, empty_for};
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
/// Size of a file that does not travel in the log.
const LARGE: usize = 17_000;
const ORIGIN: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);

fn found(seed: u64) -> Result<Cluster, Found> {
    let shape = Shape { shards: 1, snapshot_entries: 16, ..three() };
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    assert!(cluster.until(secs(20), |cluster| cluster.is_founded())?);
    cluster.go_on(secs(3))?;
    Ok(cluster)
}

fn handle(cluster: &Cluster, node: NodeId) -> Shard {
    cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists")
}

fn bytes_of(path: &str, len: usize) -> Vec<u8> {
    content(path.bytes().fold(0, |sum: u64, byte| sum.wrapping_mul(131).wrapping_add(byte.into())) << 1, len)
        .to_vec()
}

fn change(
    cluster: &mut Cluster,
    node: NodeId,
    changes: Vec<Change>,
    durability: Durability,
) -> Result<Committed, Found> {
    let done = handle(cluster, node).batch(changes, ChangeOptions { durability, timeout: secs(10) });
    Ok(cluster.answer_of(done)?.expect("it is committed"))
}

fn seal(cluster: &mut Cluster, node: NodeId, path: &str, len: usize) -> Change {
    cluster.seal_bytes(node, SHARD, path.to_owned(), &bytes_of(path, len), false);
    Change::register(path)
}

fn put(cluster: &mut Cluster, node: NodeId, path: &str, len: usize) -> Result<Committed, Found> {
    let sealed = seal(cluster, node, path, len);
    change(cluster, node, vec![sealed], Durability::Committed)
}

fn has(cluster: &Cluster, node: NodeId, path: &str) -> bool {
    cluster.sim.host(node).disk.file(&file(SHARD, path)).is_some()
}

/// Returns the paths of a node's problems of one kind, and the number of files that they stand for.
fn problems(cluster: &Cluster, node: NodeId, kind: ProblemKind) -> (Vec<String>, u64) {
    let mut all = cluster.host(node).engine().map(|engine| engine.problems()).unwrap_or_default();
    all.retain(|problem| problem.kind == kind);
    (all.iter().filter_map(|problem| problem.path.clone()).collect(), all.iter().map(|one| one.count).sum())
}

/// Registers batches of files on the origin, which loses its disk before another node has stored any of them.
fn lose(cluster: &mut Cluster, batches: &[Vec<String>]) -> Result<(), Found> {
    strand(cluster, batches, |cluster| empty(cluster, ORIGIN))
}

/// Registers batches of files on the origin, which fails before another node has stored any of them.
fn strand(cluster: &mut Cluster, batches: &[Vec<String>], fail: fn(&mut Cluster)) -> Result<(), Found> {
    for node in [OTHER, THIRD] {
        cluster
            .sim
            .fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Write).path("staging").times(u64::MAX));
    }
    for paths in batches {
        let changes = paths.iter().map(|path| seal(cluster, ORIGIN, path, LARGE)).collect();
        change(cluster, ORIGIN, changes, Durability::Committed)?;
    }
    fail(cluster);
    cluster.go_on(millis(200))?;
    [OTHER, THIRD].into_iter().for_each(|node| cluster.sim.clear_faults(node));
    Ok(())
}

fn is_named_everywhere(cluster: &Cluster, path: &str) -> bool {
    cluster.nodes().into_iter().all(|node| problems(cluster, node, ProblemKind::FileLost).0 == [path])
}

/// Returns whether the origin's new data root votes in the shard's group.
fn votes_again(cluster: &Cluster, was: Incarnation) -> bool {
    let voters = cluster.shard(OTHER, SHARD).map(|shard| shard.group().voters());
    voters.is_some_and(|voters| voters.get(&ORIGIN).is_some_and(|life| *life != was))
}

/// No installed watermark passed a lost file. So a node with an emptied disk never voted again, and the next failure
/// stopped the shard.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_learner_votes_when_it_has_all_that_any_voter_has_and_not_before() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let cluster = &mut found(seed)?;
        let was = cluster.shard(OTHER, SHARD).expect("it runs").group().voters()[&ORIGIN];
        // The third node can land the second file of the batch from its own disk.
        seal(cluster, THIRD, "kept", LARGE);
        let batch = vec!["lost".to_owned(), "kept".to_owned()];
        strand(cluster, &[batch], |cluster| empty_for(cluster, ORIGIN, secs(100)))?;
        assert!(cluster.until(secs(95), |cluster| has(cluster, OTHER, "kept"))?, "before the origin returns");
        cluster.sim.host(ORIGIN).disk.plant_dir(&file(SHARD, "kept"));
        seal(cluster, ORIGIN, "kept/stray", 10);
        let is_blocked =
            |cluster: &mut Cluster| problems(cluster, ORIGIN, ProblemKind::FileBlocked).0 == ["kept"];
        assert!(cluster.until(secs(190), is_blocked)?);
        assert!(
            !cluster.until(secs(10), |cluster| votes_again(cluster, was))?,
            "voters have a file that it lacks"
        );
        cluster.sim.host(ORIGIN).disk.remove(&file(SHARD, "kept/stray"));
        assert!(cluster.until(secs(45), |cluster| votes_again(cluster, was))?);
        cluster.kill(THIRD, secs(1000));
        put(cluster, OTHER, "last", 100).map(drop)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_with_a_lost_file_moves() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut found(seed)?;
        put(cluster, OTHER, "kept", LARGE)?;
        lose(cluster, &[vec!["lost".to_owned()]])?;
        assert!(cluster.until(secs(90), |cluster| is_named_everywhere(cluster, "lost"))?);
        let engine = cluster.host(OTHER).engine().expect("it runs").clone();
        for copies in [2, 3] {
            let mut change = PlacementChange::default();
            change.copies = Some(copies);
            cluster.answer_of(engine.admin().set_placement(change, secs(10)))?.expect("the rule changes");
            let is_placed = |cluster: &mut Cluster| {
                let open: Vec<_> =
                    cluster.nodes().into_iter().filter_map(|node| cluster.shard(node, SHARD)).collect();
                open.len() == copies as usize
                    && open.iter().all(|shard| shard.group().voters().len() == open.len())
            };
            assert!(cluster.until(secs(60), is_placed)?, "{copies} copies");
        }
        assert!(cluster.nodes().into_iter().all(|node| has(cluster, node, "kept")));
        Ok(())
    });
}

/// One lost file stopped every view before it, also that of a backup, and `status` named it by its id only.
#[test]
fn a_partial_view_passes_a_lost_file_and_names_it_and_a_complete_view_stays_complete() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut found(seed)?;
        lose(cluster, &[vec!["lost".to_owned()]])?;
        assert!(cluster.until(secs(90), |cluster| is_named_everywhere(cluster, "lost"))?);
        let later = put(cluster, THIRD, "later", LARGE)?.index;
        let shard = handle(cluster, OTHER);
        let view = cluster.answer_of(shard.admin().current_partial_view(secs(5)))?.expect("a view");
        let absent: Vec<_> = view.absent().iter().map(|file| (file.path.as_str(), file.why)).collect();
        assert_eq!(absent, [("lost", Absence::Lost)]);
        let strict = cluster.answer_of(shard.view_from(later, secs(1)))?;
        assert!(matches!(strict, Err(ViewError::NotReadable { .. })), "{strict:?}");
        // A file that no reader can get does not stay on the disk because of the lost one.
        put(cluster, THIRD, "brief", LARGE)?;
        assert!(cluster.until(secs(5), |cluster| has(cluster, OTHER, "brief"))?);
        change(cluster, THIRD, vec![Change::delete("brief", "")], Durability::Committed)?;
        assert!(cluster.until(secs(10), |cluster| !has(cluster, OTHER, "brief"))?);
        let both = vec![Change::delete("lost", ""), Change::delete("later", "")];
        let deleted = change(cluster, THIRD, both, Durability::Committed)?.index;
        assert!(cluster.answer_of(shard.view_from(deleted, secs(5)))?.expect("a view").absent().is_empty());
        cluster.go_on(secs(3))?;
        let listed =
            cluster.answer_of(view.find(SegmentFilter::All, None))?.expect("it has not ended").segments;
        let listed: Vec<_> = listed.iter().map(|one| (one.path.as_str(), one.here)).collect();
        assert_eq!(listed, [("later", true), ("lost", false)]);
        let opened = cluster.answer_of(view.open("lost"))?.map(drop);
        assert_eq!(opened, Err(LocateError::Absent { path: "lost".to_owned(), why: Absence::Lost }));
        assert_eq!(problems(cluster, OTHER, ProblemKind::FileLost).1, 0);
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_lost_file_that_is_put_back_on_one_node_returns_to_all_and_other_content_does_not() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut found(seed)?;
        lose(cluster, &[vec!["lost".to_owned()]])?;
        assert!(cluster.until(secs(90), |cluster| is_named_everywhere(cluster, "lost"))?);
        cluster.seal_bytes(OTHER, SHARD, "lost".to_owned(), &bytes_of("other", LARGE), false);
        cluster.go_on(secs(5))?;
        assert!(is_named_everywhere(cluster, "lost"));
        seal(cluster, OTHER, "lost", LARGE);
        let is_back = |cluster: &mut Cluster| {
            let is_back =
                |node| has(cluster, node, "lost") && problems(cluster, node, ProblemKind::FileLost).1 == 0;
            cluster.nodes().into_iter().all(is_back)
        };
        assert!(cluster.until(secs(10), is_back)?);
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_of_a_node_that_is_down_is_unavailable_and_not_lost() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut found(seed)?;
        strand(cluster, &[vec!["away".to_owned()]], |cluster| cluster.kill(ORIGIN, secs(45)))?;
        let named =
            |cluster: &mut Cluster| problems(cluster, OTHER, ProblemKind::FileUnavailable).0 == ["away"];
        assert!(cluster.until(secs(40), named)?);
        assert_eq!(problems(cluster, OTHER, ProblemKind::FileLost).1, 0);
        assert!(cluster.until(secs(60), |cluster| has(cluster, OTHER, "away") && !named(cluster))?);
        Ok(())
    });
}

/// A small file was only ever fetched, and a large one looked for once. So nodes reported a file as lost or unavailable
/// while they had its content under another name.
#[test]
fn a_file_that_no_node_serves_lands_from_a_sound_file_with_its_content() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut found(seed)?;
        let bytes = bytes_of("again", LARGE);
        for path in ["first", "second"] {
            cluster.seal_bytes(OTHER, SHARD, path.to_owned(), &bytes, false);
            change(cluster, OTHER, vec![Change::register(path)], Durability::Committed)?;
        }
        cluster.go_on(secs(2))?;
        assert!(cluster.sim.host(THIRD).disk.rot(&file(SHARD, "second"), 5, 1));
        strand(cluster, &[vec!["again".to_owned()]], |cluster| cluster.kill(ORIGIN, secs(600)))?;
        cluster.sim.partition(&[OTHER], &[THIRD]);
        let has_it = |cluster: &mut Cluster| {
            let content = |node| cluster.sim.host(node).disk.file(&file(SHARD, "again"));
            [OTHER, THIRD].into_iter().all(|node| content(node).as_ref() == Some(&bytes))
        };
        assert!(cluster.until(secs(30), has_it)?);
        Ok(())
    });
}

/// The origin denied the segment, because it had not applied the entry. So the others advised to delete a sound file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_of_a_node_that_is_behind_its_entry_is_unavailable_and_not_lost() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut founded(seed, three())?;
        let [leader, origin, other] = leader_first(cluster);
        // The origin gets answers from the leader, and no entries. It cannot call back, and without a vote it makes no
        // other node take the lead.
        let engine = cluster.host(leader).engine().expect("it runs").clone();
        let demoted =
            engine.admin().set_member_role(origin, ringway::admin::members::MemberRole::NonVoter, secs(10));
        cluster.answer_of(demoted)?.expect("a majority runs");
        cluster.go_on(secs(3))?;
        put(cluster, origin, "opens the session", LARGE)?;
        cluster.sim.fault(origin, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Connect).times(u64::MAX));
        cluster.sim.set_wall(leader, origin, Wall::Drops);
        let sealed = seal(cluster, origin, "ahead", LARGE);
        cluster.answer_of(handle(cluster, origin).enqueue(sealed))?.expect("it is queued");
        let named = |cluster: &Cluster, kind| problems(cluster, other, kind).0 == ["ahead"];
        assert!(!cluster.until(secs(20), |cluster| named(cluster, ProblemKind::FileLost))?);
        assert!(named(cluster, ProblemKind::FileUnavailable));
        cluster.sim.clear_faults(origin);
        cluster.sim.heal();
        cluster.until(secs(60), |cluster| {
            has(cluster, other, "ahead") || named(cluster, ProblemKind::FileLost)
        })?;
        assert!(has(cluster, other, "ahead"));
        Ok(())
    });
}

/// An announcement ended before the 65th lost file, so no later file was known to have landed anywhere.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_more_lost_files_than_an_announcement_names_delay_no_durability_of_another_file() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let cluster = &mut found(seed)?;
        let batches =
            Vec::from_iter((0..ANNOUNCE_EXCEPTIONS_MAX + 20).map(|number| vec![format!("lost-{number}")]));
        lose(cluster, &batches)?;
        // A few files may have been in another node's memory, and land after all.
        let lost = |cluster: &Cluster| batches.iter().filter(|paths| !has(cluster, OTHER, &paths[0])).count();
        assert!(cluster.until(secs(90), |cluster| problems(cluster, OTHER, ProblemKind::FileLost).1
            == lost(cluster) as u64)?);
        assert!(lost(cluster) > ANNOUNCE_EXCEPTIONS_MAX);
        let later = seal(cluster, THIRD, "later", LARGE);
        assert!(change(cluster, THIRD, vec![later], Durability::Landed(3))?.reached);
        Ok(())
    });
}

/// Lost files kept their places in the fetch plan, so that a full plan took no other file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_more_lost_files_than_the_fetch_plan_takes_delay_no_other_file() {
    seeds::campaign(Seeds::one_of(1..=1), |seed| {
        let (cluster, count) = (&mut found(seed)?, FETCH_QUEUE_MAX + 50);
        lose(cluster, &[(0..count).map(|number| format!("lost-{number}")).collect()])?;
        put(cluster, THIRD, "later", LARGE)?;
        assert!(cluster.until(secs(25), |cluster| has(cluster, OTHER, "later"))?);
        Ok(())
    });
}

/// One loop landed all small files and slept after each failure, and a file that could not land kept the whole log.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_blocked_small_files_are_named_and_delay_neither_other_files_nor_the_cut_of_the_log() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut found(seed)?;
        let blocked: Vec<String> =
            (0..=INLINE_CHANGES_MAX).map(|number| format!("blocked-{number:02}")).collect();
        for path in &blocked {
            cluster.sim.host(THIRD).disk.plant_dir(&file(SHARD, path));
            seal(cluster, THIRD, &format!("{path}/stray"), 10);
        }
        for paths in blocked.chunks(INLINE_CHANGES_MAX) {
            let changes = paths.iter().map(|path| seal(cluster, ORIGIN, path, 100)).collect();
            change(cluster, ORIGIN, changes, Durability::Committed)?;
        }
        let figures = |cluster: &Cluster| cluster.shard(THIRD, SHARD).expect("it runs").group().figures();
        cluster.go_on(secs(1))?;
        let last = figures(cluster).last;
        for number in 0..60 {
            let path = format!("small-{number}");
            put(cluster, ORIGIN, &path, 101)?;
            assert!(cluster.until(secs(1), |cluster| has(cluster, THIRD, &path))?, "{path}");
            cluster.go_on(millis(150))?;
        }
        assert_eq!(problems(cluster, THIRD, ProblemKind::FileBlocked).0, blocked);
        assert!(figures(cluster).purged >= last, "the log is cut");
        let view =
            cluster.answer_of(handle(cluster, THIRD).admin().current_partial_view(secs(5)))?.expect("a view");
        assert!(view.absent().iter().map(|file| &file.path).eq(&blocked));
        for path in &blocked {
            cluster.sim.host(THIRD).disk.remove(&file(SHARD, &format!("{path}/stray")));
        }
        let have_landed = |cluster: &mut Cluster| {
            let shard = cluster.shard(THIRD, SHARD).expect("it runs");
            shard.replication.transfers(0).missing == 0
                && problems(cluster, THIRD, ProblemKind::FileBlocked).1 == 0
        };
        assert!(cluster.until(secs(40), have_landed)?);
        Ok(())
    });
}
