//! Tests the permit with which a sole first member founds its cluster once.

use std::fs;
use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use crate::cluster::asked::{Asked, index};
use crate::cluster::fleet::Fleet;
use crate::processes::edit_config;
use support::binary::{refused, run, succeeded, utf8, write};
use support::wait::PATIENCE;

fn permit_file(fleet: &Fleet) -> PathBuf {
    fleet.config(1).with_extension("toml.permit")
}

fn make_permit(fleet: &Fleet) -> Output {
    run(&["config", "permit", "--config", utf8(&fleet.config(1))])
}

fn is_spent(fleet: &Fleet) -> bool {
    fs::read(permit_file(fleet)).expect("the file stays").is_empty()
}

/// Starts node 1 with `--bootstrap`, and waits until it has given this reason for not founding.
#[track_caller]
fn start_refused(fleet: &mut Fleet, why: &str) {
    fleet.launch_first(1, true);
    fleet.wait("the node tells why it does not found", |fleet| fleet.log(1).contains(why));
    assert!(fleet.log(1).contains("ringway config permit"), "{}", fleet.log(1));
    let status = fleet.wait_some("the node answers", |fleet| fleet.status(1));
    assert_eq!(status["members"][0]["role"], "");
    assert!(status["not_ready"].to_string().contains("config permit"), "{status}");
}

/// An empty permit beside a root without a cluster is what a crash between the spending and the founding leaves.
#[test]
fn a_node_founds_only_by_emptying_a_permit_and_keeps_none_once_it_has_a_cluster() {
    let mut fleet = Fleet::temporary(1);
    fs::write(permit_file(&fleet), "").expect("emptied");
    start_refused(&mut fleet, "no unspent permit");
    fleet.stop(1);

    // Not even root can empty a folder as it would a file.
    fs::remove_file(permit_file(&fleet)).expect("removed");
    write(&permit_file(&fleet), "entry", b"");
    start_refused(&mut fleet, "cannot empty its permit");
    fs::remove_dir_all(permit_file(&fleet)).expect("removed");
    succeeded(&make_permit(&fleet));
    fleet.all_ready();
    assert!(is_spent(&fleet));
    refused(&make_permit(&fleet), 3, "has a cluster already");

    fleet.stop(1);
    fs::write(permit_file(&fleet), "a copy from before the founding").expect("written");
    fleet.start(1);
    fleet.wait("the permit is void", |_| is_spent(&fleet));
}

/// Node 1 started first after a power cut, with a new disk and its usual flags. It founded a second cluster, and
/// acknowledged files that the first one never got.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_first_node_with_a_new_disk_waits_for_the_cluster_that_grew_from_it() {
    let mut fleet = Fleet::temporary(3);
    refused(&make_permit(&fleet), 3, "several first members need no permit");
    edit_config(&fleet.root, 1, "root = \".\"", "root = \"disk\"");
    for (node, at) in (1..).zip(&fleet.listen).skip(1) {
        edit_config(&fleet.root, 1, &format!("{node} = \"{at}\"\n"), "");
    }
    succeeded(&make_permit(&fleet));
    fleet.start(1);
    fleet.wait("node 1 answers", |fleet| fleet.status(1).is_some());
    fleet.stop(1);
    assert!(!is_spent(&fleet), "a start without the flag keeps the permit");
    fleet.launch_first(1, true);
    fleet.wait("node 1 is ready", |fleet| fleet.is_ready(1));
    for node in [2, 3] {
        fleet.start(node);
        let address = fleet.listen[index(node)];
        fleet.retry_line(1, &format!("members add --node {node} --address {address}"));
    }
    let votes = |fleet: &Asked, node| {
        let groups = fleet.status(node).and_then(|status| status["groups"].as_array().cloned());
        groups.is_some_and(|all| all.iter().all(|group| group["voters"] == serde_json::json!([1, 2, 3])))
    };
    fleet.wait("all vote", |fleet| (1..=3).all(|node| votes(fleet, node)));
    write(&fleet.segments(2), "before", b"before");
    fleet.register_to(2, "before", "all", PATIENCE).expect("registered");
    (1..=3).for_each(|node| fleet.kill(node));
    let disk = fleet.root.join("node-1/disk");
    fs::remove_dir_all(&disk).expect("removed");

    start_refused(&mut fleet, "no unspent permit");
    write(&disk.join("shard-0000/segments"), "after", b"after");
    assert!(fleet.register(1, "after", Duration::from_millis(300)).is_err());
    [2, 3].into_iter().for_each(|node| fleet.start(node));
    let has_file = |fleet: &Asked| fleet.run(1, &["fetch", "before"]).stdout == b"before";
    fleet.wait("node 1 has the file again", has_file);

    // After a recovery the others refused the node, which knew no member that it could ask for the generation.
    fleet.wait("all vote again", |fleet| (1..=3).all(|node| votes(fleet, node)));
    (1..=3).for_each(|node| fleet.stop(node));
    fs::remove_dir_all(&disk).expect("removed");
    succeeded(&run(&["recover", "--config", utf8(&fleet.config(2)), "--yes"]));
    (1..=3).for_each(|node| fleet.start(node));
    fleet.wait("node 1 has the file after the recovery", has_file);
}
