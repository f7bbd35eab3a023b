//! Tests `ringway cluster recover`, and `ringway recover` in a cluster whose shards are placed.

use std::fs;
use std::process::Output;
use std::time::Duration;

use serde_json::json;

use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{BYTES, filled, segments};
use support::binary::{content, errors, json, run, succeeded, utf8, write};

fn recover(fleet: &Fleet, node: u64, shard: u64, more: &[&str]) -> Output {
    fleet.run(node, &[&["cluster", "recover", "-o", "json", "--shard", &shard.to_string()], more].concat())
}

fn recover_cluster(fleet: &Fleet, node: u64, more: &[&str]) -> serde_json::Value {
    let done =
        run(&[&["recover", "--yes", "-o", "json", "--config", utf8(&fleet.config(node))], more].concat());
    succeeded(&done);
    json(&done)
}

#[track_caller]
fn has_file(fleet: &Fleet, node: u64, shard: u64) {
    fleet.wait("the file of the shard can be read", |fleet| {
        let fetched = fleet.run(node, &["fetch", "--shard", &shard.to_string(), &format!("file-{shard}")]);
        fetched.stdout == content(shard, BYTES)
    });
}

#[track_caller]
fn takes_write(fleet: &Fleet, node: u64, shard: u64, path: &str) {
    write(&segments(fleet, node, shard), path, path.as_bytes());
    let within = Duration::from_secs(5);
    fleet.wait("the shard takes a write", |fleet| {
        fleet.register_in(node, shard, path, "committed", within).is_ok()
    });
}

/// No shard is placed. Two of three nodes lose the log of the shard, and keep the cluster group.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_whose_log_is_lost_on_a_majority_goes_on_from_the_last_one() {
    let mut fleet = Fleet::founded(3);
    write(&segments(&fleet, 2, 0), "file-0", &content(0, BYTES));
    assert!(fleet.run(2, &["register", "--durability", "all", "file-0"]).status.success());
    fleet.wait("the node refuses the recovery", |_| {
        errors(&recover(&fleet, 1, 0, &["--yes"])).contains("needs no recovery")
    });
    assert!(errors(&recover(&fleet, 1, 1, &[])).contains("there is no shard 1"));
    for node in [1, 2] {
        fleet.kill(node);
    }
    for node in [1, 2] {
        fs::remove_dir_all(fleet.root.join(format!("node-{node}/shard-0000/raft"))).expect("it exists");
        fleet.start(node);
    }
    fleet.wait("the command reports", |_| {
        let told = recover(&fleet, 3, 0, &[]);
        told.status.success() && json(&told)["without_log"] == json!([1, 2])
    });
    let done = recover(&fleet, 3, 0, &["--yes"]);
    succeeded(&done);
    assert_eq!((&json(&done)["node"], &json(&done)["done"]), (&json!(3), &json!(true)));
    takes_write(&fleet, 1, 0, "after");
    fleet.all_ready();
    fleet.numbers().for_each(|node| has_file(&fleet, node, 0));
}

/// The recovered node holds some shards only. A shard with a survivor goes on from it, and one without goes on empty.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_shards_that_a_recovered_node_lacks_wait_for_their_holders() {
    let (mut fleet, placed) = filled();
    (1..=3).for_each(|node| fleet.kill(node));
    let waiting: Vec<u64> =
        placed.iter().filter(|(_, nodes)| !nodes.contains(&1)).map(|(shard, _)| *shard).collect();
    assert_eq!(recover_cluster(&fleet, 1, &[])["waiting"], json!(waiting));
    fleet.start(1);
    let (empty, others) = waiting.split_first().expect("node 1 lacks shards");
    let refusal = || errors(&recover(&fleet, 1, *empty, &["--yes"]));
    fleet.wait("the shard has no survivor", |_| refusal().contains("--accept-loss"));
    succeeded(&recover(&fleet, 1, *empty, &["--yes", "--accept-loss"]));
    takes_write(&fleet, 1, *empty, "anew");

    fleet.start(2);
    for shard in others {
        fleet.wait("node 2 has joined with its log", |_| {
            let told = recover(&fleet, 1, *shard, &[]);
            told.status.success() && json(&told)["node"] == 2
        });
        succeeded(&recover(&fleet, 1, *shard, &["--yes"]));
    }
    placed.keys().filter(|shard| *shard != empty).for_each(|shard| has_file(&fleet, 1, *shard));
    let list = fleet.root.join(format!("node-2/only-here.shard-{empty:04}"));
    fleet.wait("node 2 lists its file", |_| {
        fs::read_to_string(&list).is_ok_and(|list| list == format!("file-{empty}\n"))
    });
    let kept = segments(&fleet, 2, *empty).join(format!("file-{empty}"));
    assert!(fs::read(kept).expect("it is kept") == content(*empty, BYTES));
}

/// A small file is acknowledged while node 1 is down. Only the log in a copy of another root has its content.
#[test]
fn a_recovery_lands_the_small_files_of_the_log_that_it_takes_over() {
    let mut fleet = Fleet::founded(3);
    fleet.kill(1);
    takes_write(&fleet, 2, 0, "small");
    (2..=3).for_each(|node| fleet.kill(node));
    let other = fleet.root.join("node-2");
    fs::remove_dir_all(other.join("shard-0000/segments")).expect("it exists");
    recover_cluster(&fleet, 1, &["--root", other.to_str().expect("utf-8")]);
    assert_eq!(fs::read(segments(&fleet, 1, 0).join("small")).expect("it has landed"), b"small");
}
