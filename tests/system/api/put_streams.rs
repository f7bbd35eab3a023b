//! Tests `PutStream` on the real kernel. `sim::nodes::streams::buffered` has most of its faults.

use std::fs;
use std::io::Write;

use ringway::admin::access::Certificates;
use ringway::admin::config::TlsMode;
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::testing::TestCluster;
use ringway::{Batch, ChangeError, PutStream, Shard};

use support::binary::{ringway, succeeded};
use support::wait::{PATIENCE, until, until_some};

const MIB: usize = 1 << 20;

/// Writes rows of 20 bytes. Returns the stream and its content.
fn table(shard: &Shard, bytes: usize) -> (PutStream, Vec<u8>) {
    let content = Vec::from_iter((0..bytes).map(|at| (at % 251) as u8));
    let mut stream = PutStream::new(&shard.within(PATIENCE));
    content.chunks(20).for_each(|row| stream.write_all(row).expect("a majority takes it"));
    stream.flush().expect("it does nothing");
    (stream, content)
}

fn read(shard: &Shard, path: &str) -> Vec<u8> {
    shard.within(PATIENCE).get(path).wait().expect("it exists").read(..).wait().expect("the bytes exist")
}

fn drafts(cluster: &TestCluster, node: usize) -> Vec<Vec<u8>> {
    let folder = fs::read_dir(cluster.shard(node).directory().with_file_name(".ringway/drafts"));
    folder.into_iter().flatten().filter_map(|entry| fs::read(entry.ok()?.path()).ok()).collect()
}

#[test]
fn the_peers_get_a_table_by_tls_while_it_is_written_and_drop_one_that_is_not_put() {
    let dir = tempfile::tempdir().expect("made");
    let made = ringway().args(["certs", "--node", "1", "--node", "2"]).arg(dir.path()).output();
    succeeded(&made.expect("it runs"));
    let pem = |name: &str| fs::read(dir.path().join(name)).expect("made");
    let mut cluster = TestCluster::unfounded(2, 1);
    for node in 1..=2 {
        let own = pem(&format!("node-{node}.pem"));
        let certificates = Certificates::from_pem(&pem("authority.pem"), &own, &own).expect("valid");
        cluster.open_as(node, |builder| builder.tls(TlsMode::Require, certificates));
    }
    cluster.found();
    let shard = cluster.shard(1).within(PATIENCE);
    let (mut stream, content) = table(&shard, 2 * MIB + 7);
    let (unused, _) = table(&shard, MIB + 1);

    let has =
        |bytes: usize| drafts(&cluster, 2).iter().filter(|it| it.starts_with(&content[..bytes])).count();
    until("node 2 has the full buffers of both", || has(2 * MIB) == 1 && has(MIB) == 2);
    let foreign = cluster.shard(2).put("table", &stream).wait();
    assert!(
        matches!(&foreign, Err(ChangeError::Refused { why, .. }) if why.contains("another shard or node"))
    );
    shard.put("table", &stream).wait().expect("both nodes run");
    assert!(stream.write_all(b"late").is_err_and(|error| error.to_string().contains("a put has ended")));
    assert!(read(&cluster.shard(2), "table") == content);
    drop((stream, unused));
    until("no draft is left", || (1..=2).all(|node| drafts(&cluster, node).is_empty()));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_only_the_compactor_lease_streams_a_compaction() {
    let cluster = TestCluster::new(2);
    let rule = LeaseRule { mode: LeaseMode::Automatic, silence_millis: 30_000, ..LeaseRule::default() };
    let admin = cluster.engine(1).admin();
    for kind in [LeaseKind::Writer, LeaseKind::Compactor] {
        until("the lease is on", || admin.set_lease(kind, rule, PATIENCE).wait().is_ok());
    }
    let writer = until_some("a node writes", || (1..=2).find(|node| cluster.shard(*node).writer().is_some()));
    let shard = cluster.shard(3 - writer).within(PATIENCE);
    until("the other one compacts", || {
        let to = ringway::NodeId(3 - writer as u64);
        let _asked_again = admin.hand_lease_over(LeaseKind::Compactor, Some(to), PATIENCE).wait();
        shard.admin().compactor().is_some()
    });
    let (stream, content) = table(&shard, MIB + 1);

    let refused = shard.put("merged", &stream).wait();
    assert!(matches!(refused, Err(ChangeError::NotHolder { .. })), "{refused:?}");
    shard.commit(Batch::new().put("merged", &stream).compaction()).wait().expect("it has that lease");
    assert!(read(&cluster.shard(writer), "merged") == content);
}

/// Each attempt of a log's commit makes a draft of the private file, which its failure removes.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_private_file_and_a_stream_stay_whole_through_the_failed_attempts_of_a_commit() {
    let cluster = TestCluster::new(2);
    let shard = cluster.shard(1).within(std::time::Duration::from_millis(300));
    let open = || shard.open_log("wal", ringway::LogOptions::default()).wait().ok();
    let log = until_some("the log is open", open);
    let obstacle = cluster.shard(2).directory().with_file_name(".ringway/drafts");
    fs::write(&obstacle, "a file in the place of the folder").expect("written");
    let (stream, content) = table(&shard, MIB + 1);
    let mut file = until_some("it is created", || shard.create().wait().ok());
    file.write_all(&content[..100_000]).expect("written");
    let committed = log.commit(Batch::new().put("file", file).put("stream", &stream));

    let mut names = std::collections::BTreeSet::new();
    until("node 1 has made the drafts of three attempts", || {
        let folder = fs::read_dir(shard.directory().with_file_name(".ringway/drafts"));
        names.extend(folder.into_iter().flatten().flatten().map(|entry| entry.file_name()));
        names.len() > 3
    });
    fs::remove_file(obstacle).expect("removed");
    committed.wait().expect("the commit goes on until a majority has the files");
    assert!(read(&cluster.shard(2), "file") == content[..100_000]);
    assert!(read(&cluster.shard(2), "stream") == content);
}
