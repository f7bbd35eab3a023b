//! Tests that commands give a current and whole copy of an object, or fail.

use std::fs;

use crate::s3::store::Store;
use support::binary::{content, refused, succeeded};

fn with_bucket(nodes: u8) -> Store {
    let store = Store::found(nodes, "1");
    store.done(1, "PUT /data", b"");
    store
}

/// After an overwrite, `fetch --from` appended the new end to the old beginning.
#[test]
fn fetch_appends_only_to_the_beginning_of_the_present_content() {
    let store = with_bucket(1);
    let whole = content(1, 1_100_000);
    store.done(1, "PUT /data/a", &whole);
    let file = store.fleet.root.join("copy");
    let fetch = |from: usize| store.run(1, &format!("fetch data/a --from {from} --to {}", file.display()));
    for (from, wrong) in
        [(40, 39), (1 << 20, 0), (1_050_000, 7), (1_050_000, 1_049_999), (1_100_000, 1_099_999)]
    {
        let mut other = whole[..from].to_vec();
        other[wrong] ^= 1;
        fs::write(&file, &other).expect("written");
        refused(&fetch(from), 2, "is not the beginning");
        refused(&fetch(from - 1), 2, "give its size");
        assert!(fs::read(&file).expect("it stays") == other);
        fs::write(&file, &whole[..from]).expect("written");
        succeeded(&fetch(from));
        assert!(fs::read(&file).expect("fetched") == whole);
    }
}

/// `follow` went on at its old offset in another path, and in a new file of the same path.
#[test]
fn follow_goes_on_only_in_the_file_of_its_place() {
    let store = with_bucket(1);
    for (key, bytes) in [("a", &b"first"[..]), ("b", b"other and longer"), ("c", b"fir")] {
        store.done(1, &format!("PUT /data/{key}"), bytes);
    }
    let file = store.fleet.root.join("copy");
    let place = store.fleet.root.join("copy.place");
    let follow = |key: &str| store.run(1, &format!("follow data/{key} --to {}", file.display()));
    let copy = || fs::read_to_string(&file).expect("it exists");
    succeeded(&follow("a"));
    succeeded(&follow("a"));
    refused(&follow("b"), 2, "has the bytes of \"data/a\"");
    store.done(1, "DELETE /data/a", b"");
    store.done(1, "PUT /data/a", b"made anew");
    refused(&follow("a"), 2, "none of these bytes");
    assert_eq!(copy(), "first");

    // Version 0.1.19 wrote this place, and may have written bytes after it.
    fs::write(&place, "0.0.4\n").expect("written");
    refused(&follow("b"), 2, "other bytes");
    refused(&follow("c"), 2, "fewer bytes");
    refused(&store.run(1, &format!("follow data/b --state {}", place.display())), 2, "older version");
    assert_eq!(copy(), "first");
    store.done(1, "PUT /data/a", b"firs, and the rest");
    succeeded(&follow("a"));
    assert_eq!(copy(), "firs, and the rest");
    refused(&follow("b"), 2, "has the bytes of");
}

/// A node without a majority returned a replaced object and listed a deleted one, with exit code 0.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_without_a_majority_tells_its_old_state_only_on_request() {
    use support::binary::{errors, printed};

    let mut store = with_bucket(3);
    store.done(1, "PUT /data/a", b"old");
    assert_eq!(printed(&store.run(3, "fetch data/a")), "old");
    store.fleet.while_frozen(3, || drop(store.insist(1, "PUT /data/a", &[], b"new").succeeded()));
    assert_eq!(printed(&store.run(3, "fetch data/a")), "new");
    store.told(3, "bucket list");
    (1..=2).for_each(|node| store.fleet.kill(node));
    let store = &store;
    std::thread::scope(|threads| {
        for (line, part) in
            [("fetch data/a", "new"), ("follow data/a --attempts 1", "new"), ("segments", "data/a")]
        {
            threads.spawn(move || {
                let current = store.run(3, line);
                refused(&current, 6, "--allow-stale");
                assert_eq!(printed(&current), "", "{line}");
                let stale = store.run(3, &format!("{line} --allow-stale"));
                succeeded(&stale);
                assert!(printed(&stale).contains(part) && errors(&stale).contains("may lack"), "{stale:?}");
            });
        }
        for line in ["bucket list", "key list", "trash list"] {
            threads.spawn(move || {
                let listed = store.run(3, line);
                assert!(matches!(listed.status.code(), Some(6 | 9)), "{line}: {listed:?}");
            });
        }
    });
}

/// A node that was removed while it was down returned a replaced object and listed a deleted one, with exit code 0.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_node_gives_no_old_state() {
    use support::binary::printed;

    let mut store = with_bucket(3);
    for key in ["replaced", "deleted"] {
        store.done(1, &format!("PUT /data/{key}"), b"old");
        assert_eq!(printed(&store.run(3, &format!("fetch data/{key}"))), "old");
    }
    store.fleet.stop(3);
    store.fleet.retry("node 3 is removed", 1, &["members", "remove", "--node", "3", "--yes"]);
    store.insist(1, "PUT /data/replaced", &[], b"new").succeeded();
    store.insist(1, "DELETE /data/deleted", &[], b"").succeeded();
    store.fleet.start(3);
    store.fleet.wait("the node knows of its removal", |fleet| {
        fleet.status(3).is_some_and(|status| status["problems"].to_string().contains("not_a_member"))
    });
    let store = &store;
    std::thread::scope(|threads| {
        for line in ["fetch data/replaced", "fetch data/deleted", "segments"] {
            threads.spawn(move || {
                let done = store.run(3, line);
                assert!(!done.status.success() && printed(&done).is_empty(), "{line}: {done:?}");
            });
        }
    });
}
