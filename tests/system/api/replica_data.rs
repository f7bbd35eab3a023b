//! An engine's own data is brought up to date on a node that was away, and on both sides of a conflict.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use ringway::admin::repair::{DataError, FetchedData, ReplicaData, SyncManager, VersionVector};
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::testing::TestCluster;
use ringway::{NodeId, ShardId};

use support::wait::{PATIENCE, until};

const SHARD: ShardId = ShardId(0);

/// Keys and values of one engine, with their version.
#[derive(Default)]
struct Keys {
    values: BTreeMap<String, String>,
    version: VersionVector,
}

/// Engines of all nodes. In a process of its own, each would ask the others over a connection.
#[derive(Clone, Default)]
struct Engines(Arc<Mutex<BTreeMap<u64, Keys>>>);

impl Engines {
    fn write(&self, node: u64, key: &str, value: &str) {
        let mut all = self.0.lock().expect("no panic");
        let keys = all.entry(node).or_default();
        keys.values.insert(key.to_owned(), value.to_owned());
        keys.version = std::mem::take(&mut keys.version).changed_by(NodeId(node));
    }

    fn read(&self, node: u64, key: &str) -> Option<String> {
        self.0.lock().expect("no panic").get(&node)?.values.get(key).cloned()
    }
}

struct OfNode(u64, Engines);

impl ReplicaData for OfNode {
    fn version(&self, _shard: ShardId) -> VersionVector {
        let all = self.1.0.lock().expect("no panic");
        all.get(&self.0).map(|keys| keys.version.clone()).unwrap_or_default()
    }

    fn fetch(&self, from: NodeId, _shard: ShardId) -> Result<FetchedData, DataError> {
        let all = self.1.0.lock().expect("no panic");
        let keys = all.get(&from.0).ok_or("the node does not run")?;
        let lines = keys.values.iter().map(|(key, value)| format!("{key}={value}\n"));
        Ok(FetchedData { version: keys.version.clone(), bytes: lines.collect::<String>().into_bytes() })
    }

    /// Keeps the greater of two values for one key.
    fn merge(&self, _shard: ShardId, fetched: FetchedData) -> Result<(), DataError> {
        let mut all = self.1.0.lock().expect("no panic");
        let keys = all.entry(self.0).or_default();
        for line in String::from_utf8(fetched.bytes)?.lines() {
            let (key, value) = line.split_once('=').ok_or("no value")?;
            let own = keys.values.entry(key.to_owned()).or_default();
            *own = value.to_owned().max(std::mem::take(own));
        }
        keys.version = std::mem::take(&mut keys.version).merged(&fetched.version);
        Ok(())
    }
}

fn open(nodes: &mut TestCluster, node: usize, engines: &Engines) -> SyncManager {
    let sync = SyncManager::new(OfNode(node as u64, engines.clone()));
    let own = sync.own_data();
    nodes.open_as(node, |builder| builder.own_data(own));
    sync
}

#[test]
fn a_node_that_was_away_gets_what_its_engine_lacks_and_gives_what_only_it_has() {
    let (mut nodes, engines) = (TestCluster::unfounded(3, 1), Engines::default());
    (1..=100).for_each(|key| (1..=3).for_each(|node| engines.write(node, &format!("key {key}"), "old")));
    // All three have written the same, so each version has changes of its own.
    let syncs: Vec<SyncManager> = (1..=3).map(|node| open(&mut nodes, node, &engines)).collect();
    assert_eq!(nodes.engine(1).admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait(), Ok(()));
    until("all have merged", || syncs.iter().all(|sync| sync.status(SHARD).merged > 0));

    nodes.stop(3);
    (101..=150).for_each(|key| (1..=2).for_each(|node| engines.write(node, &format!("key {key}"), "new")));
    engines.write(3, "only here", "kept");
    assert_eq!(engines.read(3, "key 125"), None);
    let back = open(&mut nodes, 3, &engines);
    until("node 3 has what was written without it", || engines.read(3, "key 125").as_deref() == Some("new"));
    assert!(back.sync(SHARD, PATIENCE) && back.status(SHARD).ahead.is_empty());
    until("the others have what only node 3 had", || {
        (1..=2).all(|node| engines.read(node, "only here").as_deref() == Some("kept"))
    });
}
