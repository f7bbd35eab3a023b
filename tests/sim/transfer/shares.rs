//! Fetches of one segment from several nodes: the share that each node is asked for, and the rating of nodes that do
//! not send theirs.

use std::cell::RefCell;
use std::rc::Rc;

use ringway::admin::config::{Spread, Work};
use ringway::limits::{CHUNK_BYTES, SPREAD_PATIENCE};
use ringway::segment::{self, RelativePath, Store};
use ringway::stats::TransferStats;
use ringway::transfer::{Announced, Driver, Failure, Fetcher, Part, Route, Share, Told};
use ringway::transport::Peer;
use ringway::uring::{Core, Priority};
use ringway::{LogIndex, Nanos, NodeId, SegmentId};

use super::{GROUP, LONG, Rig, SOURCE, Target, dest_options, start_source, transport};

/// A fetch of the first sample from several nodes, and all reports about it.
pub struct Fetched {
    pub store: Rc<Store>,
    pub stats: Rc<TransferStats>,
    pub told: Rc<RefCell<Vec<(NodeId, Told)>>>,
    pub done: Rc<RefCell<Option<Result<(), Failure>>>>,
}

/// Returns the segment that the rig's target wants.
pub fn want(rig: &Rig, index: usize) -> segment::Want {
    let want = rig.want(index);
    let path = RelativePath::parse(&want.path).expect("a path");
    segment::Want { id: want.id, path, len: want.bytes, root: want.root }
}

pub fn share(peer: Peer, chunks: std::ops::Range<u32>) -> Share {
    Share { part: Part { node: peer.node.expect("a node"), chunks }, peer }
}

/// Fetches the first sample from the nodes of these shares until the fetch has ended. The first node is the source.
pub fn fetch(rig: &mut Rig, shares: Vec<Share>) -> Fetched {
    let core = rig.sim.core(rig.target, 0);
    let (transport, want) = (transport(&core, rig.target), want(rig, 0));
    let (told, done) = (Rc::<RefCell<Vec<_>>>::default(), Rc::<RefCell<Option<_>>>::default());
    let (tells, ends) = (Rc::clone(&told), Rc::clone(&done));
    let (store, stats) = rig.sim.block_on(&core, async move {
        let (store, _) = Store::open(dest_options()).await.expect("it recovers");
        let (store, stats) = (Rc::new(store), Rc::new(TransferStats::default()));
        let fetcher = Fetcher::new(transport, Rc::clone(&store), GROUP, Rc::clone(&stats));
        let fetching = async move {
            let tell = |node, how| tells.borrow_mut().push((node, how));
            let route = Route { source: shares[0].part.node, peer: shares[0].peer, work: Work::Live };
            let ended = fetcher.fetch(want, route, &shares, &tell).await;
            *ends.borrow_mut() = Some(ended.map(drop));
        };
        drop(Core::current().spawn(Priority::Bulk, fetching));
        (store, stats)
    });
    let ended = Rc::clone(&done);
    rig.sim.run_until(move || ended.borrow().is_some(), LONG);
    Fetched { store, stats, told, done }
}

/// Starts a target that spreads its fetches. `told` are the nodes that it knows to hold the segment, `known` those
/// whose address it knows.
fn spreading(rig: &mut Rig, known: Vec<Peer>, told: &[NodeId]) -> Target {
    let core = rig.sim.core(rig.target, 0);
    let (transport, me, want) = (transport(&core, rig.target), rig.target, rig.want(0));
    let told = told.to_vec();
    let peers = move |node| known.iter().find(|peer| peer.node == Some(node)).copied();
    rig.sim.block_on(&core, async move {
        let (store, _) = Store::open(dest_options()).await.expect("it recovers");
        let (store, stats) = (Rc::new(store), Rc::new(TransferStats::default()));
        let fetcher = Fetcher::new(transport, Rc::clone(&store), GROUP, Rc::clone(&stats));
        let driver = Driver::new(fetcher, Box::new(peers), Box::new(|_, _| {}), Rc::clone(&stats));
        driver.spread(me, Spread::Always);
        driver.set_sources(told.iter().copied());
        for node in told {
            driver.announce(node, Announced { held_to: LogIndex(9), ..Announced::default() });
        }
        drop(Core::current().spawn(Priority::Bulk, Rc::clone(&driver).run()));
        assert!(driver.want(want), "there is room");
        Target { store, driver, stats }
    })
}

/// Regression test: the fetch assumed that the other nodes' shares had been requested. The segment landed without them,
/// again and again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_whose_other_nodes_cannot_be_found_comes_from_its_source_alone() {
    let mut rig = Rig::new(1, &[6 * CHUNK_BYTES]);
    let source = rig.source_address();
    let target = spreading(&mut rig, vec![source], &[SOURCE, NodeId(3)]);
    rig.finish(&target);
    assert_eq!(target.stats.failed.get(), 0);
}

/// Regression test: a node that was asked for a share still counted as the least loaded, and a failed share was held
/// against no node.
#[test]
fn a_share_counts_as_load_while_it_is_asked_for_and_one_that_does_not_come_backs_off() {
    let mut rig = Rig::new(1, &[6 * CHUNK_BYTES]);
    let source = rig.source_address();
    // The node accepts requests and never answers.
    let address = start_source(&mut rig, NodeId(3), |stream| async move {
        let _stream = stream;
        std::future::pending::<()>().await;
    });
    let silent = Peer { node: Some(NodeId(3)), address };
    let target = spreading(&mut rig, vec![source, silent], &[SOURCE, NodeId(3)]);
    rig.sim.run_for(Nanos::SECOND);
    let (now, other) = (rig.sim.now(), SegmentId { index: LogIndex(7), ordinal: 0 });
    let chosen = |tried: &[NodeId], now| {
        target.driver.with_sources(|sources| sources.choose(other, SOURCE, tried, now))
    };
    assert_eq!(target.store.inventory.held().count(), 0, "the share is waited for");
    assert_eq!(chosen(&[], now), Some(SOURCE), "each has one fetch");
    let begun = rig.sim.now();
    rig.finish(&target);
    assert!(rig.sim.now().since(begun) <= SPREAD_PATIENCE, "it was waited for no longer");
    let now = rig.sim.now();
    let holders = target.driver.with_sources(|sources| sources.holders(other, SOURCE, now));
    assert_eq!(holders, [], "it is asked for no share");
    assert_eq!(chosen(&[SOURCE], now), Some(NodeId(3)), "and stays a source");
    assert_eq!(target.stats.failed.get(), 0);
}
