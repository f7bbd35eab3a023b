//! Course of a rehearsal: the founding, the clients beside the steps, the last checks, and the summary.

use std::panic::{self, AssertUnwindSafe};
use std::process::ExitCode;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use support::chance::Chance;
use support::wait::SetOnDrop;

use super::backups::Backups;
use super::directories;
use super::nodes::{Done, Nodes};
use super::options::{Options, USAGE};
use super::restores::Restores;
use super::steps::Steps;
use super::teams::{self, Key};
use crate::balancer::Balancer;
use crate::endpoints::Endpoints;
use crate::history::{Evidence, Shared};
use crate::host;
use crate::s3::Client;

/// Number of clients of the shared keys. The next numbers belong to large objects, buckets, the driver and restores.
/// Backups borrow the number of the driver, which draws no ids.
const CLIENTS: u64 = 6;
/// Tools of the long form, with their Debian packages.
const TOOLS: [(&str, &str); 4] =
    [("ip", "iproute2"), ("tc", "iproute2"), ("setpriv", "util-linux"), ("unshare", "util-linux")];
/// Pause between two comparisons of the directories, each of which reads every file.
const COMPARISON_PAUSE: Duration = Duration::from_secs(2);

/// Runs the rehearsal. The first argument is the word `rehearse`.
pub fn main(args: &[String]) -> ExitCode {
    let options = Options::parse(&args[1..]).map_err(|why| format!("{why}\n{USAGE}"));
    let isolate = |options: &Options| if options.is_long { host::isolate(args, &TOOLS) } else { Ok(()) };
    match options.and_then(|options| isolate(&options).map(|()| options)) {
        Ok(options) => rehearse(&options),
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}

fn rehearse(options: &Options) -> ExitCode {
    let began = Instant::now();
    let dir = tempfile::Builder::new().prefix("ringway-rehearsal-").tempdir_in(&options.dir);
    let dir = dir.expect("--dir is writable").keep();
    println!("seed {}, in {}", options.seed, dir.display());
    let history = Shared::new(&dir);
    let mut nodes = Nodes::found(options, &dir, &history);
    let mut key = nodes.access_key();
    let mut removed = None;
    stage(&mut nodes, &history, |nodes| {
        teams::make_keys(nodes).map(|made| (key, removed) = (made.0, Some(made.1)))
    });
    let [id, secret] = &key;
    let addresses = options.nodes().into_iter().map(|node| nodes.endpoint(node)).collect();
    let endpoints = Endpoints::new(&history, addresses, (id, secret), options.buckets());
    history.lock().older_until = if options.older.is_some() { u64::MAX } else { 0 };
    let mut own = Client::new(&endpoints, CLIENTS + 2, options.seed);
    stage(&mut nodes, &history, |nodes| {
        nodes.until_healthy()?;
        for bucket in &endpoints.buckets {
            nodes.until("a bucket is made", || own.create_bucket(bucket))?;
            teams::limit(nodes, bucket, &key)?;
        }
        Ok(())
    });
    load(&mut nodes, options, &endpoints, removed.as_ref());
    stage(&mut nodes, &history, |nodes| check_end(nodes, options, &history, &mut own));
    let mut history = history.lock();
    for (node, panic) in options.nodes().into_iter().filter_map(|node| Some((node, nodes.panic(node)?))) {
        history.find(Evidence::Run, format!("node {node}: {panic}"));
    }
    history.check_registers();
    history.print();
    println!("{:>8}  seconds", began.elapsed().as_secs());
    if !history.findings.is_empty() {
        println!(
            "FAILED: seed {}; the logs, the roots and the history are in {}",
            options.seed,
            dir.display()
        );
        return ExitCode::FAILURE;
    }
    fs::remove_dir_all(&dir).expect("the directory of the run");
    println!("passed: seed {}", options.seed);
    ExitCode::SUCCESS
}

/// Does a part of the run, unless an earlier one has failed. A failure ends the nodes, and so the clients' calls.
fn stage(nodes: &mut Nodes<'_>, history: &Shared, work: impl FnOnce(&mut Nodes<'_>) -> Done) {
    if history.lock().findings.is_empty() {
        let done = panic::catch_unwind(AssertUnwindSafe(|| work(nodes)));
        match done.unwrap_or_else(|_| Err("the driver has failed; the reason is above".to_owned())) {
            Ok(()) => return,
            Err(why) => history.lock().find(Evidence::Run, why),
        }
    }
    nodes.kill_all();
}

/// Lets the clients work during all steps.
fn load(nodes: &mut Nodes<'_>, options: &Options, endpoints: &Endpoints<'_>, removed: Option<&Key>) {
    let history = endpoints.history;
    let balancer = &Balancer::default();
    let is_stopping = &AtomicBool::new(false);
    let have_stopped = &AtomicBool::new(false);
    let client = |number| Client::new(endpoints, number, options.seed).behind(balancer);
    thread::scope(|probes| {
        let _stop = SetOnDrop(have_stopped);
        for (node, address) in (1..).zip(&endpoints.addresses) {
            probes.spawn(move || {
                while !have_stopped.load(Relaxed) {
                    balancer.probe(node, *address);
                }
            });
            if let Some(key) = removed {
                probes.spawn(move || teams::try_removed(history, *address, key, have_stopped));
            }
        }
        thread::scope(|clients| {
            let _stop = SetOnDrop(is_stopping);
            let (large, orders) = mpsc::sync_channel(0);
            for number in 0..CLIENTS {
                clients.spawn(move || client(number).run(is_stopping));
            }
            clients.spawn(move || client(CLIENTS).write_large_objects(&orders));
            clients.spawn(move || client(CLIENTS + 1).keep_house(is_stopping));
            let chance = Chance(options.seed);
            stage(nodes, history, |nodes| {
                let restores = Restores::begin(nodes, client(CLIENTS + 3))?;
                let backups = Backups::begin(nodes, history, client(CLIENTS + 2))?;
                Steps { nodes, options, history, large, restores, backups, chance, began: Instant::now() }
                    .run()
            });
        });
    });
}

/// Reads every key at every node, compares the directories, and stops all nodes.
fn check_end(nodes: &mut Nodes<'_>, options: &Options, history: &Shared, own: &mut Client<'_>) -> Done {
    nodes.until_healthy()?;
    let all = options.nodes();
    let keys = Vec::from_iter(history.lock().registers.keys().copied());
    for (key, node) in keys.iter().flat_map(|key| all.iter().map(|node| (*key, *node))) {
        nodes.until(&format!("node {node} has answered for the key {key}"), || own.read_at(node, key))?;
    }
    history.lock().count("keys read at every node in the end", keys.len() as u64);
    let roots = Vec::from_iter(all.iter().map(|node| nodes.root(*node)));
    let mut compared = Ok(0);
    let waited = nodes.until("the directories are equal", || {
        own.abort_forgotten();
        let listed = own.list_everything().ok_or("a list has failed".to_owned());
        compared = listed.and_then(|listed| directories::compare(&roots, &listed).map(|()| listed.len()));
        compared.as_ref().inspect_err(|_| thread::sleep(COMPARISON_PAUSE)).is_ok()
    });
    let objects = compared?;
    waited?;
    history.lock().count("objects compared in the directories of their holders", objects as u64);
    nodes.end(&all, libc::SIGTERM)
}
