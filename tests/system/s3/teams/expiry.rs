//! Tests of the rules of expiry. libfaketime gives each node a clock of its own.

use std::thread::sleep;
use std::time::{Duration, SystemTime};

use serde_json::json;

use crate::cluster::fleet::Fleet;
use crate::s3::store::Store;
use support::binary::has_program;
use support::s3::Request;

const DAY: Duration = Duration::from_hours(24);
/// Time in which each node looks at the rules twice.
const TWO_LOOKS: Duration = Duration::from_secs(22);

/// Returns a configuration that ends the keys and the uploads of each prefix after its days.
pub(super) fn rules(days: &[(&str, u32)]) -> Vec<u8> {
    let rule = |(prefix, days): &(&str, u32)| {
        format!(
            "<Rule><Filter><Prefix>{prefix}</Prefix></Filter><Status>Enabled</Status>\
             <Expiration><Days>{days}</Days></Expiration><AbortIncompleteMultipartUpload>\
             <DaysAfterInitiation>{days}</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>"
        )
    };
    format!("<LifecycleConfiguration>{}</LifecycleConfiguration>", String::from_iter(days.iter().map(rule)))
        .into()
}

#[test]
fn rules_are_stored_replaced_and_deleted_and_end_with_their_bucket() {
    let store = Store::found(1, "1");
    let get = || store.request(1, "GET /data?lifecycle=").send(b"");
    let put = |document: &[u8]| store.request(1, "PUT /data?lifecycle=").send(document);
    assert_eq!(put(&rules(&[("", 1)])).error(), "404 NoSuchBucket");
    store.done(1, "PUT /data", b"");
    assert_eq!(get().error(), "404 NoSuchLifecycleConfiguration");
    put(&rules(&[("logs/", 30), ("tmp/", 1)])).succeeded();
    let tagged = String::from_utf8(rules(&[("x", 1)])).expect("text").replace("Prefix>", "Tag>");
    assert_eq!(put(tagged.as_bytes()).error(), "501 NotImplemented");
    assert_eq!(get().all("Prefix"), ["logs/", "tmp/"]);
    assert_eq!(store.row(1, "data")["expiry_rules"], 2);
    let prefixes = Vec::from_iter((0..1000).map(|number| format!("{number:01000}")));
    put(&rules(&Vec::from_iter(prefixes.iter().map(|prefix| (prefix.as_str(), 1))))).succeeded();
    assert_eq!(get().all("Prefix"), prefixes);
    store.done(1, "DELETE /data?lifecycle=", b"");
    assert_eq!(get().error(), "404 NoSuchLifecycleConfiguration");
    put(&rules(&[("", 1)])).succeeded();
    store.put(1, "data/a", 1, 10);
    store.remove(1, "data");
    store.fleet.retry_line(1, "trash restore data/a");
    assert_eq!(get().error(), "404 NoSuchLifecycleConfiguration");
}

/// Starts a node again, with a clock that is some days ahead.
#[cfg(feature = "all-tests")]
fn restart(store: &mut Store, node: u64, days: u32) {
    store.fleet.kill(node);
    let root = store.fleet.root.join(format!("node-{node}"));
    support::binary::write(&root, "clock", format!("+{days}d").as_bytes());
    store.fleet.start_with(node, |command| _ = crate::cluster::clock_jumps::with_clock(command, &root));
    store.fleet.wait("the node is back", |fleet| fleet.is_ready(node));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_old_keys_go_by_the_clocks_of_a_majority_and_one_wrong_clock_only_takes_its_node_out() {
    if !has_program("faketime") {
        return support::skip("faketime, for a clock that jumps");
    }
    let mut store = Store::prepare(Fleet::temporary(3), "1");
    store.fleet.found();
    for bucket in ["data", "other"] {
        store.done(1, &format!("PUT /{bucket}"), b"");
    }
    store.told(1, "bucket set data --keep 30d");
    let kept = ["data/log", "data/slow/a", "data/logs/again", "other/logs/a"];
    let old = (0..450).map(|number| format!("data/logs/{number}"));
    kept.map(str::to_owned).into_iter().chain(old).for_each(|path| store.put(1, &path, 1, 10));
    for key in ["logs/upload", "slow/upload"] {
        store.done(1, &format!("POST /data/{key}?uploads="), b"");
    }
    store.done(2, "PUT /data?lifecycle=", &rules(&[("logs/", 1), ("slow/", 5)]));
    let counts = |store: &Store, node| {
        let row = store.row(node, "data");
        json!([row["objects"], row["uploads"]])
    };

    restart(&mut store, 3, 3);
    let is_in_balancer =
        |at: usize| support::http::request(&store.fleet.admin[at].to_string(), "GET /-/ready").status == 200;
    store.fleet.wait("only the node with the wrong clock takes no clients", |_| {
        [0, 1, 2].map(is_in_balancer) == [true, true, false]
    });
    store.fleet.wait("the healthy cluster warns of that clock", |fleet| {
        let checked = fleet.run(1, &["cluster", "--check"]);
        let warning = "warning on node 3: the clock is about 3 days ahead";
        checked.status.success() && support::binary::printed(&checked).contains(warning)
    });
    sleep(TWO_LOOKS);
    assert_eq!(counts(&store, 3), json!([453, 2]), "one clock is no majority");
    let later = |store: &Store, line: &str| {
        let request = || Request { time: SystemTime::now() + 3 * DAY, ..store.request(3, line) };
        store.fleet.wait_some(line, |_| Some(request().send(b"")).filter(|reply| reply.status < 500))
    };
    // This key gets the time of the other two clocks, and goes with the old ones.
    later(&store, "PUT /data/logs/again").succeeded();
    restart(&mut store, 2, 3);
    store.fleet.wait("the old keys and the upload go", |_| counts(&store, 3) == json!([2, 1]));
    later(&store, "PUT /data/logs/again").succeeded();
    assert_eq!(later(&store, "GET /data?list-type=2").all("Key"), ["log", "logs/again", "slow/a"]);
    assert_eq!(store.row(3, "other")["objects"], 1);

    store.fleet.retry_line(3, "trash restore data/logs/7");
    (2..=3).for_each(|node| restart(&mut store, node, 3));
    sleep(TWO_LOOKS);
    assert_eq!(later(&store, "GET /data/logs/7").status, 200, "a restored key has its days again");
}

/// Regression test: a sole node took a jump of its clock for the age of its keys.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_keys_of_a_sole_node_expire_by_its_running_time_and_not_by_a_jump() {
    if !has_program("faketime") {
        return support::skip("faketime, for a clock that jumps");
    }
    let mut store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    store.put(1, "data/a", 1, 10);
    store.done(1, "PUT /data?lifecycle=", &rules(&[("", 1)]));
    restart(&mut store, 1, 400);
    sleep(TWO_LOOKS);
    assert_eq!(store.row(1, "data")["objects"], 1);
    assert!(store.fleet.segments(1).join("data/a").exists());

    // From here on, a change of the clock counts as running time.
    store.fleet.kill(1);
    let root = store.fleet.root.join("node-1");
    store.fleet.start_with(1, |command| {
        crate::cluster::clock_jumps::with_clock(command, &root).env("DONT_FAKE_MONOTONIC", "0");
    });
    store.fleet.all_ready();
    support::binary::write(&root, "clock.new", b"+403d");
    std::fs::rename(root.join("clock.new"), root.join("clock")).expect("renamed");
    // A command's token would end with the jump.
    store.fleet.wait("the key has expired", |fleet| !fleet.segments(1).join("data/a").exists());
}
