//! Runs the key-value engine on three nodes, and stops the one that leads. It needs no particular runtime.

#[path = "store.rs"]
mod store;

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select, try_join_all};
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::{Engine, Error, Journal, LogOptions, ShardId};
use store::Store;

const KEYS: u64 = 1000;
const PATIENCE: Duration = Duration::from_secs(120);

pub async fn play(engines: &[Engine]) -> Result<(), Error> {
    // With so long a lease, no busy machine loses it, and only the hand-over of a stop moves it.
    let rule = LeaseRule { mode: LeaseMode::Automatic, silence_millis: 600_000, ..LeaseRule::default() };
    engines[0].admin().set_lease(LeaseKind::Writer, rule, PATIENCE).await?;
    let options = LogOptions::default().within(PATIENCE).calls_within(PATIENCE);
    let journals = engines.iter().map(|engine| Journal::open(engine, ShardId(0), "kv", options));
    let journals = try_join_all(journals).await?;
    let stores = Vec::from_iter(journals.iter().map(Store::new));
    // A program would give each of these loops a task or a thread.
    let following = try_join_all(stores.iter().zip(journals).map(|(store, journal)| store.follow(journal)));
    match select(following, pin!(use_stores(engines, &stores))).await {
        Either::Left((ended, _)) => ended.map(drop),
        Either::Right((used, _)) => used,
    }
}

async fn use_stores(engines: &[Engine], stores: &[Store]) -> Result<(), Error> {
    let mut running = Vec::from_iter(engines.iter().zip(stores));
    let first = leader(&running).await?;
    let (engine, store) = running.remove(first);
    for round in 1..=5 {
        store.flush().await?;
        // Puts that wait at the same time share a flush of the disks.
        try_join_all((0..KEYS).map(|key| store.put(key + round, round))).await?;
    }
    println!("wrote {} values on node {}", 5 * KEYS, engine.config().node);
    engine.clone().shut_down();

    let next = leader(&running).await?;
    let (engine, store) = running.remove(next);
    store.flush().await?;
    store.put(1, 6).await?;
    println!("node {} has taken over", engine.config().node);

    let (engine, store) = running[0];
    let values = try_join_all((0..=6).map(|key| store.get(key))).await?;
    assert_eq!(values, [None, Some(6), Some(2), Some(3), Some(4), Some(5), Some(5)]);
    println!("read the latest values on node {}", engine.config().node);
    Ok(())
}

/// Returns the position of the node that leads. A service would let each node answer its own clients.
async fn leader(nodes: &[(&Engine, &Store)]) -> Result<usize, Error> {
    loop {
        if let Some(position) = nodes.iter().position(|(_, store)| store.writer().is_ok()) {
            return Ok(position);
        }
        // The read takes a round trip, in which the journals go on.
        nodes[0].1.get(0).await?;
    }
}
