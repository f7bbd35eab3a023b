//! Opens a thousand silent connections, and others that send random bytes, during real work. Memory and descriptors
//! have to stay bounded, and real peers have to be served.

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use crate::bad_input::tools::{cluster, terminated};
use crate::processes::{Place, finish, run_at, setting};
use crate::pull::rig::Rig;
use support::binary::{content, errors, pull, same, succeeded, write};
use support::wait::{PATIENCE, until};
use support::without::raise_descriptor_limit;

const CONNECTIONS: usize = 1000;
/// Maximum number of open descriptors. A process needs fewer for itself and its peers, but each silent connection could
/// add one.
const DESCRIPTORS_MAX: usize = 250;
/// Maxima with a thousand more connections to the admin port, which keeps 64 of them with a thread for each.
const DESCRIPTORS_WITH_ASKERS_MAX: usize = 400;
const THREADS_MAX: u64 = 120;
const GROWTH_KIB_MAX: u64 = 64 << 10;

/// Whether this process may hold the connections of both tests, beside the files of all other tests.
fn has_descriptors() -> bool {
    let (allowed, needed) = (raise_descriptor_limit(), 8 * CONNECTIONS as u64);
    if allowed < needed {
        support::skip(format!("{needed} open files, where the limit is {allowed}"));
    }
    allowed >= needed
}

fn connect(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let one = || TcpStream::connect_timeout(&address, PATIENCE).expect("it is accepted");
    (0..count).map(|_| one()).collect()
}

/// Sends random bytes, or only the first few of them.
fn rubbish(address: SocketAddr) {
    for seed in 0..100 {
        for mut stream in connect(address, 1) {
            let bytes = content(seed, 1 + (seed as usize * 97) % 5000);
            // The other side may have closed the connection already, as it should.
            let _refused = stream.write_all(&bytes);
        }
    }
}

fn descriptors(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).expect("it runs").count()
}

fn status(pid: u32, key: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let line = text.lines().find_map(|line| line.strip_prefix(key)).expect("Linux tells it");
    line.trim_start_matches(':').trim().trim_end_matches(" kB").parse().expect("a number")
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_thousand_silent_connections_neither_stop_a_pull_nor_exceed_their_limit() {
    if !has_descriptors() {
        return;
    }

    let rig = Rig::new();
    for index in 0..64 {
        write(&rig.source, &format!("{index}"), &content(index, 1 << 20));
    }
    let (server, address) = rig.serve();
    assert!(finish(&mut rig.command(address, &[])).status.success());
    let before = status(server.id(), "VmRSS");
    let silent = connect(address, CONNECTIONS);
    rubbish(address);
    let again = rig.dir.path().join("again");
    succeeded(&finish(&mut pull(address, &again, &rig.secret, &[])));
    let (open, now) = (descriptors(server.id()), status(server.id(), "VmRSS"));
    println!(
        "{open} descriptors, {} threads, {before} KiB before and {now} KiB now",
        status(server.id(), "Threads")
    );
    assert!(open < DESCRIPTORS_MAX, "{open} descriptors");
    assert!(now < before + GROWTH_KIB_MAX, "{before} KiB before, {now} KiB now");
    same(&rig.source, &again);
    drop(silent);
    until("all are gone", || descriptors(server.id()) < 40);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_thousand_silent_connections_to_each_port_of_a_node_do_not_keep_a_cluster_from_its_work() {
    if !has_descriptors() {
        return;
    }

    let Place { source, root, .. } = &Place::new();
    write(source, "first", b"of them");
    let mut cluster = cluster(root, source, &[]);
    cluster.running.first_line();
    let pid = crate::processes::pids_of(&root.join("node-1/node.toml"))[0];
    let before = status(pid, "VmRSS");
    let address = |key: &str| setting(root, 1, key).parse::<SocketAddr>().expect("an address");
    let silent = connect(address("listen"), CONNECTIONS);
    rubbish(address("listen"));
    rubbish(address("admin"));
    let (open, threads) = (descriptors(pid), status(pid, "Threads"));
    println!("{open} descriptors, {threads} threads beside {CONNECTIONS} silent peers");
    assert!(open < DESCRIPTORS_MAX, "{open} descriptors");
    let mut asking = connect(address("admin"), CONNECTIONS);
    for stream in &mut asking {
        // The server has closed the oldest connections to accept the newer ones.
        let _shut_already = stream.write_all(b"POST /v1/change HTTP/1.1\r\nHost: 127");
    }
    let (open, threads) = (descriptors(pid), status(pid, "Threads"));
    println!("{open} descriptors, {threads} threads beside {CONNECTIONS} silent askers too");
    assert!(open < DESCRIPTORS_WITH_ASKERS_MAX, "{open} descriptors");
    assert!(threads < THREADS_MAX, "{threads} threads");
    let segments = root.join("node-1/shard-0000/segments");
    let names: Vec<_> = (0..32).map(|index| format!("segment-{index}")).collect();
    for (seed, name) in (50..).zip(&names) {
        write(&segments, name, &content(seed, 1 << 20));
    }
    let output = register(root, 2, &names);
    assert_eq!(output.status.code(), Some(1), "node 2 does not have them: {}", errors(&output));
    succeeded(&register(root, 1, &names));
    for name in &names {
        let copy = fs::read(root.join("node-3/shard-0000/segments").join(name));
        assert!(copy.expect("landed") == fs::read(segments.join(name)).expect("there"), "{name}");
    }
    let (open, now, threads) = (descriptors(pid), status(pid, "VmRSS"), status(pid, "Threads"));
    println!("{open} descriptors, {threads} threads, {before} KiB before and {now} KiB now");
    assert!(now < before + GROWTH_KIB_MAX, "{before} KiB before, {now} KiB now");
    assert!(open < DESCRIPTORS_WITH_ASKERS_MAX, "{open} descriptors");
    assert!(threads < THREADS_MAX, "{threads} threads");
    asking.extend(connect(address("admin"), CONNECTIONS));
    terminated(pid);
    drop((silent, asking));
    cluster.stop();
}

fn register(root: &Path, node: u64, names: &[String]) -> std::process::Output {
    let mut all = vec!["register", "--durability", "all", "-o", "json"];
    all.extend(names.iter().map(String::as_str));
    run_at(root, node, &all)
}
