//! Duties, health, the compactor lease and the router, in small simulated clusters.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use ringway::admin::duties::{
    Capability, Duty, DutyError, LeaseKind, LeaseMode, LeaseRule, PlanChange, Route, RouteError, Router,
    Strategy,
};
use ringway::status::{ClusterEvent, ClusterReport};
use ringway::{ChangeError, ChangeOptions, Durability, Engine, NewSegment, NoAnswer, NodeId, Reply, ShardId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{SimOptions, Wall};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{poll, three};
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);

pub(super) fn founded(seed: u64) -> Result<Cluster, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    for node in cluster.nodes() {
        let is_high = cluster.until(secs(20), |cluster| {
            let probes = cluster.host(node).probes.borrow();
            let group = probes.iter().find_map(|probe| probe.cluster());
            group.is_some_and(|group| group.machine().borrow().is_lifted())
        })?;
        assert!(is_high, "the cluster has its level");
    }
    cluster.go_on(secs(2))?;
    Ok(cluster)
}

fn engine(cluster: &Cluster, node: u64) -> Engine {
    cluster.host(NodeId(node)).engine().expect("it runs").clone()
}

/// Runs the cluster until a reply comes.
fn answer<T, E: From<NoAnswer>>(
    cluster: &mut Cluster,
    mut reply: Reply<T, E>,
) -> Result<Result<T, E>, Found> {
    let mut answer = None;
    cluster.until(secs(60), |_| {
        answer = poll(&mut reply);
        answer.is_some()
    })?;
    Ok(answer.expect("an answer comes within a minute"))
}

/// Runs the cluster until a future of a router ends.
fn ended<T>(cluster: &mut Cluster, future: impl Future<Output = T>) -> Result<T, Found> {
    let mut future = Box::pin(future);
    let mut ended = None;
    cluster.until(secs(60), |_| {
        if let Poll::Ready(value) = Pin::as_mut(&mut future).poll(&mut Context::from_waker(Waker::noop())) {
            ended = Some(value);
        }
        ended.is_some()
    })?;
    Ok(ended.expect("it ends within a minute"))
}

fn report(cluster: &mut Cluster, node: u64) -> Result<ClusterReport, Found> {
    let reply = engine(cluster, node).admin().cluster();
    Ok(answer(cluster, reply)?.expect("it runs"))
}

fn plan(cluster: &mut Cluster, node: u64, change: PlanChange) -> Result<Result<(), DutyError>, Found> {
    let reply = engine(cluster, 1).admin().plan_member(NodeId(node), change, secs(5));
    answer(cluster, reply)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_node_knows_the_duties_and_the_health_of_all() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster = founded(seed)?;
        assert_eq!(plan(&mut cluster, 2, PlanChange::Duty(Duty::Reader))?, Ok(()));
        assert_eq!(plan(&mut cluster, 3, PlanChange::Zone("east".to_owned()))?, Ok(()));
        let unknown = DutyError::Unknown { node: NodeId(9) };
        assert_eq!(plan(&mut cluster, 9, PlanChange::Priority(1))?, Err(unknown));
        engine(&cluster, 3).tell_client_address("east:80");
        for node in 1..=3 {
            let all = report(&mut cluster, node)?;
            let states: Vec<&str> = all.members.iter().map(|member| member.state.as_str()).collect();
            assert_eq!(states, ["healthy"; 3], "seed {seed}: node {node}");
            assert_eq!(all.with_duty(Duty::Reader).map(|member| member.node).collect::<Vec<_>>(), [2]);
            assert_eq!(all.able(Capability::Ingest).count(), 2);
            let third = all.member(NodeId(3)).expect("it is a member");
            assert_eq!((third.zone.as_str(), third.client_address.as_str()), ("east", "east:80"));
            assert!(third.version.is_some() && third.disk_total > Some(0));
        }
        cluster.go_on(secs(1))?;
        assert!(engine(&cluster, 2).check_duty(Capability::Ingest).is_err());
        assert_eq!(engine(&cluster, 1).check_duty(Capability::Ingest), Ok(()));
        let check = engine(&cluster, 1).admin().check_member(NodeId(2), millis(500));
        assert_eq!(answer(&mut cluster, check)?, Ok(true));
        // The leader tells that a member is gone, and the others hear it from the leader.
        let leader = cluster.leader_of(ringway::status::GroupId::CLUSTER).expect("somebody leads");
        let lost = cluster.nodes().into_iter().find(|node| *node != leader).expect("there are others");
        cluster.kill(lost, secs(300));
        cluster.go_on(secs(8))?;
        let other =
            cluster.nodes().into_iter().find(|node| *node != leader && *node != lost).expect("a third");
        let all = report(&mut cluster, other.0)?;
        assert_eq!(all.member(lost).expect("it is a member").state, "unhealthy", "seed {seed}");
        let (mut after, mut heard) = (0, Vec::new());
        loop {
            let mut next = engine(&cluster, leader.0).cluster_event(after);
            cluster.go_on(millis(50))?;
            let Some(Ok((number, event))) = poll(&mut next) else { break };
            (after, _) = (number, heard.push(event));
        }
        assert!(heard.contains(&ClusterEvent::Unhealthy(lost)), "seed {seed}: {heard:?}");
        // A lost packet can cost the two nodes their leader, and each leader counts the silence anew.
        let term = |cluster: &Cluster| {
            let probes = cluster.host(other).probes.borrow();
            probes.iter().find_map(|probe| Some(probe.cluster()?.watermarks().term))
        };
        let (mut before, mut silence) = (None, secs(25));
        while std::mem::replace(&mut before, term(&cluster)) != term(&cluster) {
            cluster.go_on(std::mem::replace(&mut silence, secs(33)))?;
        }
        assert_eq!(report(&mut cluster, other.0)?.member(lost).expect("a member").state, "dead");
        Ok(())
    });
}

#[test]
fn only_the_holder_of_the_lease_compacts_and_a_dead_one_is_replaced() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster = founded(seed)?;
        let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
        let reply = engine(&cluster, 1).admin().set_lease(LeaseKind::Compactor, rule, secs(5));
        assert_eq!(answer(&mut cluster, reply)?, Ok(()));
        let holder = |cluster: &Cluster| {
            let mut hosts = cluster.hosts.iter();
            hosts.find_map(|host| host.engine()?.active_compactor().map(|epoch| (host.node, epoch)))
        };
        let options = ChangeOptions { durability: Durability::Committed, timeout: secs(5) };
        let mut before = (NodeId(0), 0);
        for round in 0..2 {
            let is_held = |cluster: &mut Cluster| holder(cluster).is_some_and(|(_, epoch)| epoch > before.1);
            assert!(cluster.until(secs(10), is_held)?, "seed {seed}: somebody compacts");
            let now = holder(&cluster).expect("somebody");
            assert_ne!(now.0, before.0);
            let mut running = cluster.nodes();
            running.retain(|node| cluster.host(*node).engine().is_some());
            for node in running {
                let (old, new) = (format!("old-{round}-{node}"), format!("new-{round}-{node}"));
                for path in [&old, &new] {
                    let bytes = content(node.0 + 10 * round, 500 + path.len());
                    cluster.seal_bytes(node, SHARD, path.clone(), &bytes, false);
                }
                let shard = engine(&cluster, node.0).shard(SHARD).expect("it is there");
                // Without a writer lease, everybody registers.
                let registered = answer(&mut cluster, shard.register(NewSegment::at(&old), options))?;
                assert!(registered.is_ok(), "seed {seed}: {registered:?}");
                let done = shard.compact("7", vec![NewSegment::at(&new)], vec![old], options);
                match answer(&mut cluster, done)? {
                    Ok(done) => assert!(node == now.0 && done.segments.len() == 1),
                    Err(error) => {
                        assert_ne!(node, now.0);
                        assert!(matches!(error, ChangeError::NotHolder { .. }), "{error}");
                    }
                }
            }
            cluster.kill(now.0, secs(300));
            before = now;
        }
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_request_is_answered_here_or_by_the_node_whose_duty_it_is() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster = founded(seed)?;
        assert_eq!(plan(&mut cluster, 1, PlanChange::Duty(Duty::Reader))?, Ok(()));
        assert_eq!(plan(&mut cluster, 2, PlanChange::Duty(Duty::Reader))?, Ok(()));
        engine(&cluster, 3).tell_client_address("three:80");
        cluster.go_on(secs(1))?;
        let router = Router::new(&engine(&cluster, 1), Strategy::RoundRobin);
        assert_eq!(ended(&mut cluster, router.route(Capability::Query))?, Ok(Route::Here));
        let there = Route::There { node: NodeId(3), client_address: "three:80".to_owned() };
        assert_eq!(ended(&mut cluster, router.route(Capability::Ingest))?, Ok(there));
        let nobody_serves = ended(&mut cluster, router.send(Capability::Ingest, b"row".to_vec()))?;
        assert!(matches!(nobody_serves, Err(RouteError::Failed { .. })), "{nobody_serves:?}");
        let mut next = engine(&cluster, 3).next_request();
        cluster.go_on(millis(20))?;
        assert!(poll(&mut next).is_none());
        let sending = router.clone();
        let mut sent = Box::pin(async move { sending.send(Capability::Ingest, b"row".to_vec()).await });
        let mut answered = None;
        cluster.until(secs(10), |_| {
            if let Some(Ok(request)) = poll(&mut next) {
                assert_eq!((request.from, &request.bytes[..]), (NodeId(1), &b"row"[..]));
                request.answer(b"stored".to_vec());
            }
            if let Poll::Ready(value) = sent.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                answered = Some(value);
            }
            answered.is_some()
        })?;
        assert_eq!(answered, Some(Ok((NodeId(3), b"stored".to_vec()))), "seed {seed}");
        assert_eq!((router.stats().answered, router.stats().failed), (1, 1));
        // The connections end, and no dial has an answer. The request is certainly not sent.
        [Wall::Refuses, Wall::Drops]
            .into_iter()
            .for_each(|wall| cluster.sim.set_wall(NodeId(1), NodeId(3), wall));
        cluster.sim.block(NodeId(3), NodeId(1));
        cluster.go_on(millis(5))?;
        let unsent = ended(&mut cluster, router.send(Capability::Ingest, b"row".to_vec()))?;
        assert!(matches!(unsent, Err(RouteError::Failed { .. })), "{unsent:?}");
        Ok(())
    });
}
