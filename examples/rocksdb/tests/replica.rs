//! Tests the example with RocksDB, and opens a replica's copy of its last checkpoint with RocksDB's own tool.

use std::process::Command;

#[test]
fn rocksdb_opens_the_copy_of_a_checkpoint_that_a_replica_has() {
    if Command::new("ldb").arg("--version").output().is_err() {
        return eprintln!("skipped: this machine lacks ldb (apt install rocksdb-tools)");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let database = dir.path().join("database");
    let mut example = Command::new(env!("CARGO_BIN_EXE_ringway-rocksdb-example"));
    let output = example.arg(&database).output().expect("the example runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("node 3 opened its copy of the last checkpoint: 150000 keys"), "{text}");

    let mut ldb = Command::new("ldb");
    ldb.arg(format!("--db={}", database.join("copy").display())).args(["dump", "--count_only"]);
    let output = ldb.output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("Keys in range: 150000"), "{output:?}");
}
