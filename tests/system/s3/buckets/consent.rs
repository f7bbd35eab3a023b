//! Tests that a command destroys no data without a terminal, unless it has `--yes`.

use crate::s3::store::Store;
use support::binary::{printed, refused, write};

/// Without a terminal nothing asked, and `--keep 1m`, which other programs read as a month, erased all older versions.
#[test]
fn a_command_names_what_would_go_and_needs_yes_only_then() {
    let store = Store::found(1, "1");
    store.told(1, "bucket create lake");
    store.told(1, "bucket set lake --keep 7d");
    for line in [
        "trash empty",
        "delete lake/absent",
        "members remove --node 9",
        "cluster remove-dead",
        "cluster replicas 1",
    ] {
        store.told(1, line);
    }
    for line in ["bucket forget lake", "bucket set lake --keep default", "bucket set lake --keep off"] {
        store.told(1, line);
    }
    assert!(printed(&store.run(1, "bucket set lake --keep 1m")).contains("for 1 minute"));
    store.told(1, "bucket set lake --keep 7d");
    let (before, at) = store.fill(1, "lake");
    store.spoil(1, "lake");
    write(&store.fleet.segments(1), "file", b"of no bucket");
    store.told(1, "register file");
    write(&store.fleet.segments(1), "file.new", b"its next version");
    std::fs::rename(store.fleet.segments(1).join("file.new"), store.fleet.segments(1).join("file"))
        .expect("it moves");
    store.told(1, "register --update file");
    store.fleet.wait("the trash has the file", |_| store.told(1, "status")["trash"]["files"] == 1);
    let spoiled = store.keys(1, "lake");
    let restore = format!("bucket restore lake --at {at}");
    for (line, loss) in [
        ("bucket set lake --keep 1m --quota 1GiB", "for 1 minute, and drops"),
        ("bucket set lake --keep off", "versions of"),
        ("bucket set lake --keep default", "ends the promise of bucket lake, so 4 versions of"),
        ("bucket forget lake", "erases the past of bucket lake for good: 4 versions of"),
        ("trash empty", "from the trash of node 1 for good"),
        ("trash empty --shard 0", "from the trash of node 1 for good"),
        ("delete lake/same absent", "deletes \"lake/same\" of shard 0"),
        ("members remove --node 1", "removes node 1"),
        ("cluster leave --accept-loss", "gives up the files"),
        (restore.as_str(), "replaces 2 keys and deletes 1"),
    ] {
        let output = store.run(1, line);
        refused(&output, 2, loss);
        refused(&output, 2, "--yes");
    }
    let row = store.row(1, "lake");
    assert!(row["keep_seconds"] == 7 * 86_400 && row["quota_bytes"].is_null(), "{row}");
    assert!(store.keys(1, "lake") == spoiled);

    store.told(1, "bucket set lake --keep 6d");
    store.told(1, &format!("{restore} --as copy"));
    store.told(1, &format!("{restore} --yes"));
    assert!(store.keys(1, "lake") == Some(before));
    store.told(1, "bucket forget lake --yes");
    assert!(store.told(1, "trash empty --yes")["files"].as_u64() >= Some(1));
}
