//! Runs the commands of docs/first-cluster.md in their order, except for the installation.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use crate::processes::Place;
use support::binary::{errors, json, ringway, run, succeeded};
use support::ports;

#[test]
#[ignore = "CI tier"]
fn slow_the_commands_of_the_first_cluster_do_what_the_page_says() {
    let page = include_str!("../../../docs/first-cluster.md");
    let blocks =
        page.split("```sh\n").skip(1).filter_map(|rest| rest.split_once("```")).map(|(block, _)| block);
    let blocks: Vec<&str> = blocks.filter(|block| !block.starts_with("dpkg")).collect();
    let commands = blocks.iter().flat_map(|block| block.lines()).count();
    assert!((10..=25).contains(&commands), "{commands} commands");
    let place = Place::new();
    fs::create_dir_all(&place.root).expect("made");
    let program = support::binary::program();
    let program = program.parent().expect("a folder");
    // The ports of the page may be in use on this machine.
    let script = format!(
        "ip link set lo up || exit 99; set -em; trap 'kill $(jobs -p) || true; wait' EXIT\nPATH={}:$PATH\n{}",
        program.display(),
        blocks.concat()
    );
    let mut command = Command::new("unshare");
    // Without the right to make a network namespace, one in a user namespace may be allowed.
    let user: &[&str] = if fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
        &[]
    } else {
        &["--user", "--map-root-user"]
    };
    command.args(user).args(["--net", "bash", "-c", &script]).current_dir(&place.root);
    let done = command.output();
    let Ok(done) = done.map(|done| (done.status.code(), done)) else {
        return support::skip("unshare is missing");
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (code, told) = (done.0, text(&done.1.stdout) + &text(&done.1.stderr));
    if code == Some(99) || told.contains("unshare failed") {
        return support::skip(format!("network namespaces ({told})"));
    }
    assert_eq!(code, Some(0), "{told}");
    assert!(told.contains(" healthy ") && told.contains("table-5"), "{told}");
}

/// In Kubernetes all nodes share one configuration, and each one's number comes from its pod.
#[test]
fn the_environment_names_the_node_and_the_endpoint() {
    let place = Place::new();
    let dir = place.root.join("made");
    let dir = dir.to_str().expect("utf-8");
    succeeded(&run(&["config", "init", dir, "--member", "10.0.0.1:7400", "--member", "10.0.0.2:7400"]));
    let check = |node: &str| {
        let mut command = ringway();
        command.args(["config", "check", "--config", &format!("{dir}/node-1.toml"), "-o", "json"]);
        command.env("RINGWAY_NODE", node).output().expect("it runs")
    };
    assert_eq!(json(&check("2"))["node"], 2);
    assert!(errors(&check("two")).contains("RINGWAY_NODE"), "{}", errors(&check("two")));
    let (mut asked, nobody) = (ringway(), ports::address().to_string());
    let asked = asked.arg("status").env("RINGWAY_ENDPOINT", &nobody).output().expect("it runs");
    assert!(errors(&asked).contains(&nobody), "{}", errors(&asked));
}
