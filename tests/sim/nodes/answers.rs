//! Answers of a node that cannot do what it is asked: too many requests wait already, or another node that it needs
//! does not answer.

use ringway::admin::members::{BootstrapError, TransferLeaderError};
use ringway::internal::{BOOTSTRAP_TIMEOUT, WaitError};
use ringway::limits::MAILBOX_MESSAGES_MAX;
use ringway::status::GroupId;
use ringway::{
    ChangeError, ChangeOptions, EventsError, LocateError, LogIndex, Nanos, NoAnswer, NodeId, Reply, block_on,
};

use crate::calls::ShortCalls;
use crate::simulator::SimOptions;

use super::cluster::Cluster;
use super::host::{poll, three};
use super::{millis, secs};

const FIRST: NodeId = NodeId(1);
const OTHERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// Returns three nodes and the reply to a founding. The first node runs without a connection to the others, and has
/// been asked to found the cluster.
fn asked(seed: u64) -> (Cluster, Reply<(), BootstrapError>) {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.sim.partition(&[FIRST], &OTHERS);
    let runs = cluster.until(secs(20), |cluster| cluster.host(FIRST).engine().is_some());
    assert!(runs.expect("no checker minds"));
    let asked = cluster.host(FIRST).engine().expect("it runs").admin().bootstrap_within(BOOTSTRAP_TIMEOUT);
    (cluster, asked)
}

/// Returns the answer and the time that it took.
fn answer(
    cluster: &mut Cluster,
    mut reply: Reply<(), BootstrapError>,
) -> (Result<(), BootstrapError>, Nanos) {
    let (mut answer, began) = (None, cluster.sim.now());
    let limit = BOOTSTRAP_TIMEOUT.plus(secs(20));
    cluster
        .until(limit, |_| {
            answer = poll(&mut reply);
            answer.is_some()
        })
        .expect("no checker minds");
    (answer.expect("there is an answer in time"), cluster.sim.now().since(began))
}

fn founded(cluster: &mut Cluster) {
    cluster.sim.heal();
    assert!(
        cluster.until(secs(90), |cluster| cluster.is_founded()).expect("no checker minds"),
        "asked again"
    );
}

/// If a member never answers, the founding ends after its timeout and names that member. The next attempt succeeds.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_founding_times_out_naming_the_silent_member_and_the_next_one_succeeds() {
    let (mut cluster, asked) = asked(1);
    let (answer, after) = answer(&mut cluster, asked);
    let error = answer.expect_err("nobody else can be reached");
    assert!(matches!(&error, BootstrapError::Unreachable { node, .. } if OTHERS.contains(node)), "{error:?}");
    assert!(after >= BOOTSTRAP_TIMEOUT && after < BOOTSTRAP_TIMEOUT.plus(secs(10)), "after {after}");
    founded(&mut cluster);
}

/// If members answer and then disappear, the founding ends with an error. It continues when they are back.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_founding_fails_when_members_go_away_and_resumes_when_they_return() {
    let (mut cluster, asked) = asked(2);
    cluster.sim.heal();
    let members = |cluster: &Cluster| {
        let probes = cluster.host(FIRST).probes.borrow();
        probes.iter().find_map(|probe| probe.cluster()).map_or(0, |group| group.members().len())
    };
    assert!(cluster.until(secs(20), |cluster| members(cluster) == 3).expect("no checker minds"));
    cluster.sim.partition(&[FIRST], &OTHERS);
    let (answer, _) = answer(&mut cluster, asked);
    let error = answer.expect_err("there is no majority");
    assert!(matches!(&error, BootstrapError::Refused { why } if why.contains("no leader")), "{error:?}");
    founded(&mut cluster);
}

/// No core of the node runs while the test sends its requests, so the mailbox fills up and the next request is refused.
#[test]
fn requests_beyond_the_limit_are_refused_as_busy_at_once_and_accepted_ones_are_answered() {
    let mut cluster = Cluster::new(3, SimOptions::default(), three());
    cluster.working = false;
    assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
    let engine = cluster.host(FIRST).engine().expect("it runs").clone();
    let shard = engine.shards().find(|shard| engine.config().core_of(shard.id().group()) == 0);
    let shard = shard.expect("a shard lives on the first core");
    let mut now = shard.events_now();
    cluster.go_on(millis(10)).expect("no checker minds");
    let now = poll(&mut now).expect("it is answered").expect("it runs");
    let mut waiting: Vec<_> = (0..MAILBOX_MESSAGES_MAX).map(|_| engine.admin().members()).collect();
    assert_eq!(engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait(), Err(BootstrapError::Busy));
    assert_eq!(engine.admin().members().wait(), Err(NoAnswer::Busy));
    assert_eq!(engine.status().wait(), Err(NoAnswer::Busy));
    let group = GroupId::CLUSTER;
    assert_eq!(engine.admin().transfer_leader(group, NodeId(2)).wait(), Err(TransferLeaderError::Busy));

    assert_eq!(shard.delete("a", "", ChangeOptions::default()).wait(), Err(ChangeError::TooMany));
    assert_eq!(shard.wait_installed(LogIndex(1), millis(1)).wait(), Err(WaitError::Busy));
    assert_eq!(block_on(shard.open_file("a")).expect_err("busy"), LocateError::Busy);
    assert_eq!(shard.segments(None, 1).wait().expect_err("busy"), NoAnswer::Busy);
    assert_eq!(shard.next_events(now).wait().expect_err("busy"), EventsError::Busy);

    cluster.go_on(secs(1)).expect("no checker minds");
    let answers = waiting.iter_mut().map(|reply| poll(reply).expect("it is answered"));
    assert!(answers.into_iter().all(|members| members.is_ok_and(|members| members.len() == 3)));
}
