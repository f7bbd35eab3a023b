//! Tests the example with RocksDB, and opens a replica's copy of its last checkpoint with RocksDB's own tool.

use std::path::Path;
use std::process::Command;

#[test]
fn rocksdb_opens_the_copy_of_a_checkpoint_that_a_replica_has() {
    let lacks = |what: &str| eprintln!("skipped: this machine lacks {what}");
    if !Path::new("/usr/include/rocksdb/db.h").exists() {
        return lacks("RocksDB (apt install librocksdb-dev)");
    }
    if Command::new("ldb").arg("--version").output().is_err() {
        return lacks("ldb (apt install rocksdb-tools)");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let database = dir.path().join("database");
    // With these features, the library is the one that the tests have built already.
    let package = ["run", "-q", "-p", "ringway-rocksdb-example", "--features", "ringway/sim,ringway/daemon"];
    let mut example = crate::cargo::command();
    example.args(package).arg("--").arg(&database).current_dir(env!("CARGO_MANIFEST_DIR"));
    let output = example.output().expect("cargo runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("node 3 opened its copy of the last checkpoint: 150000 keys"), "{text}");

    let mut ldb = Command::new("ldb");
    ldb.arg(format!("--db={}", database.join("copy").display())).args(["dump", "--count_only"]);
    let output = ldb.output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("Keys in range: 150000"), "{output:?}");
}
