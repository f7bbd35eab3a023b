//! Changes of members: the requests that scenes share, and leaders that are removed or lose their votes.

use ringway::admin::members::{MemberError, MemberRole};
use ringway::broken::Broken;
use ringway::internal::CoreProbe;
use ringway::status::GroupId;
use ringway::{NodeId, Reply};
use support::seeds::{Seeds, search};

use crate::simulator::SimOptions;

use super::broken::found_by;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::{poll, three};
use super::secs;
use super::seeds;

/// Number of seeds for the scene in which a node loses its vote.
const VOTES: u64 = 12;

/// Requested changes of members.
#[derive(Default)]
pub struct Churn {
    waiting: Vec<Reply<(), MemberError>>,
    pub refused: Vec<String>,
}

impl Churn {
    /// Keeps the reply to a change of members until it is answered.
    pub fn wait_for(&mut self, reply: Reply<(), MemberError>) {
        self.waiting.push(reply);
    }

    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn poll(&mut self) {
        for mut reply in std::mem::take(&mut self.waiting) {
            match poll(&mut reply) {
                None => self.waiting.push(reply),
                Some(Ok(())) => {}
                Some(Err(error)) => self.refused.push(error.to_string()),
            }
        }
    }
}

impl Cluster {
    /// Asks one node to remove or add another one, or to change its role.
    pub fn churn(&mut self, asked: NodeId, of: NodeId) -> Option<()> {
        let address = self.sim.address(of, super::host::PORT);
        let within = secs(2 + self.sim.draw(4));
        let what = self.sim.draw(8);
        let engine = self.host(asked).engine()?;
        let reply = match what {
            0..=2 => engine.admin().remove_member(of, within),
            3 => engine.admin().set_member_role(of, MemberRole::NonVoter, within),
            4 => engine.admin().set_member_role(of, MemberRole::Voter, within),
            5 => engine.admin().add_member(of, address, MemberRole::NonVoter, within),
            _ => engine.admin().add_member(of, address, MemberRole::Voter, within),
        };
        self.churning.waiting.push(reply);
        Some(())
    }

    /// Asks one node to remove another one, if all nodes are voters. If several nodes were removed while another has
    /// lost its disk, only that one might be left.
    pub fn remove(&mut self, asked: NodeId, of: NodeId) -> Option<()> {
        let leader = self.leader_of(GroupId::CLUSTER)?;
        let voters = self.view(leader, GroupId::CLUSTER)?.sets.pop()?;
        (voters.len() == self.nodes().len() && self.churning.is_idle()).then_some(())?;
        let reply = self.host(asked).engine()?.admin().remove_member(of, secs(5));
        self.churning.waiting.push(reply);
        Some(())
    }

    /// Makes all nodes voters again and checks that they stay so. A change whose request has timed out may still be
    /// applied late.
    pub fn assemble(&mut self) -> Result<(), Found> {
        loop {
            self.add_all()?;
            self.go_on(secs(5))?;
            if self.is_assembled() {
                return Ok(());
            }
        }
    }

    fn add_all(&mut self) -> Result<(), Found> {
        let nodes = self.nodes();
        let (mut asked, mut of) = (0, 0);
        let assembled = self.until(secs(180), |cluster| {
            // A change that was requested before may still be applied.
            if cluster.churning.waiting.is_empty() && cluster.is_assembled() {
                return true;
            }
            // The node that is asked may have been removed itself, so the requests go to each node in turn.
            if cluster.churning.waiting.is_empty() {
                of += 1;
                asked += usize::from(of % nodes.len() == 0);
                let (asked, of) = (nodes[asked % nodes.len()], nodes[of % nodes.len()]);
                let address = cluster.sim.address(of, super::host::PORT);
                let engine = cluster.host(asked).engine();
                let reply =
                    engine.map(|engine| engine.admin().add_member(of, address, MemberRole::Voter, secs(2)));
                cluster.churning.waiting.extend(reply);
            }
            false
        })?;
        if assembled {
            return Ok(());
        }
        let refused = self.churning.refused.iter().rev().take(5).collect::<Vec<_>>();
        let views: Vec<_> = nodes
            .iter()
            .flat_map(|node| self.groups().into_iter().map(|group| (*node, group, self.view(*node, group))))
            .collect();
        let what = format!("{}\n  members refused {refused:?}; {views:?}", self.unsettled());
        Err(Found { checker: "members come back", what })
    }

    /// Returns whether a node knows that its removal has begun. It then takes no changes, although it may still vote.
    pub fn is_departing(&self, node: NodeId) -> bool {
        let group = self.host(node).probes.borrow().iter().find_map(CoreProbe::cluster);
        group.is_some_and(|group| group.machine().borrow().departing().any(|one| one == node))
    }

    pub fn is_assembled(&self) -> bool {
        let all = self.nodes().len();
        let votes = |node: NodeId| {
            let probes = self.host(node).probes.borrow();
            let mut clusters = probes.iter().filter_map(|probe| probe.cluster());
            clusters.next().is_some_and(|group| group.voters().len() == all)
                && self
                    .shards()
                    .into_iter()
                    .all(|id| self.shard(node, id).is_some_and(|shard| shard.group().voters().len() == all))
        };
        self.nodes().into_iter().all(|node| votes(node) && !self.is_departing(node))
    }
}

fn sound<T>(seed: u64, done: Result<T, Found>) -> T {
    done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what))
}

/// Kills the leader after it has begun to take another node's vote. That node may still be elected, and then completes
/// the change that takes its own vote. Returns whether it led without a vote. It must not stay the leader.
fn losing_its_vote(seed: u64) -> Result<bool, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(secs(2))?;
    let shard = cluster.shards()[0];
    let leader = cluster.leader_of(shard.group()).expect("somebody leads");
    let others = cluster.nodes().into_iter().filter(|node| *node != leader);
    let loser = others.max().expect("there are three");
    let _waiting = cluster
        .host(loser)
        .engine()
        .map(|engine| engine.admin().set_member_role(loser, MemberRole::NonVoter, secs(20)));
    cluster.until(secs(20), |cluster| {
        cluster.shard(loser, shard).is_some_and(|shard| shard.group().is_changing())
    })?;
    cluster.kill(leader, secs(4));
    let mut led_without = false;
    let is_over = |cluster: &Cluster, led_without: &mut bool| {
        let leads = cluster.leader_of(shard.group()).and_then(|node| cluster.shard(node, shard));
        leads.is_some_and(|leads| {
            let (node, voters) = (leads.group().node(), leads.group().voters());
            *led_without |= !voters.contains_key(&node);
            voters.len() == 2 && voters.contains_key(&node)
        })
    };
    cluster.until(secs(60), |cluster| is_over(cluster, &mut led_without))?;
    cluster.go_on(secs(10))?;
    if !is_over(&cluster, &mut led_without) {
        let leads = cluster.leader_of(shard.group());
        return Err(Found {
            checker: "voters lead",
            what: format!("{leads:?} leads, {loser} was to lose its vote"),
        });
    }
    cluster.assemble()?;
    cluster.settle()?;
    Ok(led_without)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_that_has_lost_its_vote_hands_over() {
    seeds::campaign(Seeds::one_of(1..=VOTES), |seed| losing_its_vote(seed).map(drop));
    // Few runs reach this state, and each change of the product moves it to other seeds.
    let leads_without = |seed| sound(seed, losing_its_vote(seed)).then_some(());
    search("a leader without a vote", 8, 1..=VOTES + 200, leads_without);
}

/// This product lets a leader continue after it has lost its vote.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checkers_find_that_a_leader_without_a_vote_stays() {
    found_by("voters lead", Broken::LeadsWithoutVote, 8, |seed| losing_its_vote(seed).map(drop));
}

/// Removes the node that leads all groups while its links to the others are down. The others have to complete the
/// removal without it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_that_hears_nothing_is_removed_all_the_same_and_stays_out() {
    for seed in Seeds::one_of(1..=4) {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        assert!(sound(seed, cluster.until(secs(20), |cluster| cluster.is_founded())));
        sound(seed, cluster.go_on(secs(2)));
        let leader = cluster.leader_of(GroupId::CLUSTER).expect("somebody leads");
        let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
        cluster.sim.partition(&[leader], &others);
        let mut waiting =
            cluster.host(others[0]).engine().map(|engine| engine.admin().remove_member(leader, secs(50)));
        let gone = cluster.until(secs(90), |cluster| {
            let answered = waiting.as_mut().and_then(poll);
            if let Some(answer) = answered {
                assert_eq!(answer, Ok(()), "seed {seed}");
                waiting = None;
            }
            let without = |node: &NodeId| {
                let probes = cluster.host(*node).probes.borrow();
                let mut groups = probes.iter().filter_map(|probe| probe.cluster());
                groups.next().is_some_and(|group| group.agreed_members().len() == 2)
                    && cluster.shards().into_iter().all(|id| {
                        cluster
                            .shard(*node, id)
                            .is_some_and(|shard| shard.group().agreed_members().len() == 2)
                    })
            };
            others.iter().all(without)
        });
        assert!(sound(seed, gone), "seed {seed}: {}", cluster.unsettled());
        cluster.sim.heal();
        sound(seed, cluster.go_on(secs(5)));
        for node in &others {
            let shard = cluster.shard(*node, ringway::ShardId(0)).expect("it runs");
            let led_by = shard.group().watermarks().leader;
            assert!(led_by.is_some_and(|leads| leads != leader), "seed {seed}: {led_by:?}");
        }
        sound(seed, cluster.assemble());
        sound(seed, cluster.settle());
    }
}
