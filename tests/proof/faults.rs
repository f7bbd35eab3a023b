//! Course of a run: the faults, the upgrade and the backups between them, and the checks at the end.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::Duration;

use support::wait::SetOnDrop;

use crate::cluster::Cluster;
use crate::endpoints::{ACCESS_KEY, BUCKET, Endpoints, endpoint};
use crate::history::{Evidence, Shared};
use crate::notes::{NODES, Note, Order, now};
use crate::s3::{CLIENTS, Client};
use crate::{Options, Part, copies, journal};
use support::chance::Chance;

/// Number of faults between two backups.
const BACKUP_FAULTS: u64 = 10;
/// Longest time for which a fault lasts. An election takes about half of that.
const FAULT_MILLIS_MAX: usize = 1600;
/// Further time of one fault in eight under S3. An endpoint repeats a request for 8 s before it answers 500 or 503.
const LONG_FAULT: Duration = Duration::from_secs(11);
/// Number of calls of the library for each call of S3 that a run needs.
const CALLS_PER_S3_CALL: u64 = 4;

/// Driver of the cluster.
struct Run<'a> {
    cluster: Cluster<'a>,
    options: &'a Options,
    dir: &'a Path,
    history: &'a Shared,
    chance: &'a mut Chance,
    /// Least number of answered calls.
    calls_min: u64,
    faults: u64,
    power_cuts: u64,
}

/// Runs a cluster of embedders through its faults. The faults end early at a finding in the history or the files.
pub fn run(options: &Options, dir: &Path, history: &Shared, chance: &mut Chance) {
    let (cluster, calls_min) = (Cluster::found(Part::Library, options, dir, history), options.calls);
    let mut run = Run { cluster, options, dir, history, chance, calls_min, faults: 0, power_cuts: 0 };
    let (mut upgrades, mut backups) = (0, 0);
    while run.faults < options.faults && !history.lock().shows_fault() {
        // The upgrade has a step for each node and one for the level, within the first fifth of the faults.
        while upgrades <= NODES.len() && run.faults >= upgrades as u64 * options.faults / 15 {
            run.upgrade(upgrades);
            upgrades += 1;
        }
        // Some faults hit nodes that are still starting or catching up.
        if run.faults == 0 || run.chance.below(4) > 0 {
            run.work();
        }
        let node = run.any_node();
        if run.faults >= (backups + 1) * BACKUP_FAULTS && run.cluster.has_clients(node) {
            run.cluster.order(node, Order::Backup);
            history.lock().event("backups begun", &[node]);
            backups += 1;
        }
        run.fault_and_heal();
    }
    (upgrades..=NODES.len()).for_each(|step| run.upgrade(step));
    run.work();
    run.end();
}

/// Runs a cluster of the program `ringway` through the same kinds of fault, under clients of S3.
pub fn run_s3(options: &Options, dir: &Path, history: &Shared, chance: &mut Chance) {
    let mut cluster = Cluster::found(Part::S3, options, dir, history);
    // The rehearsal upgrades nodes under clients of S3. Here the whole upgrade comes first.
    for node in NODES.into_iter().rev() {
        cluster.upgrade(node);
        cluster.wait_for_daemon(node);
        history.lock().event("nodes upgraded", &[node]);
    }
    cluster.raise_level();
    let endpoints =
        Endpoints::new(history, NODES.map(endpoint).to_vec(), ACCESS_KEY, vec![BUCKET.to_owned()]);
    let is_stopping = AtomicBool::new(false);
    let mut own = Client::new(&endpoints, CLIENTS, options.seed);
    cluster.until("the bucket is created", || own.create_bucket(BUCKET));
    let calls_min = options.calls / CALLS_PER_S3_CALL;
    let mut run = Run { cluster, options, dir, history, chance, calls_min, faults: 0, power_cuts: 0 };
    thread::scope(|scope| {
        let (_stop, is_stopping) = (SetOnDrop(&is_stopping), &is_stopping);
        for mut client in (0..CLIENTS).map(|number| Client::new(&endpoints, number, options.seed)) {
            scope.spawn(move || client.run(is_stopping));
        }
        while run.faults < options.faults && !history.lock().shows_fault() {
            if run.faults == 0 || run.chance.below(4) > 0 {
                run.work();
            }
            run.fault_and_heal();
        }
        run.work();
    });
    history.lock().event("last power cuts of all nodes, after the clients have stopped", &NODES);
    run.cluster.cut_power(&NODES, false);
    run.cluster.heal();
    NODES.into_iter().for_each(|node| run.cluster.wait_for_daemon(node));
    let keys = Vec::from_iter(history.lock().registers.keys().copied());
    for (key, node) in keys.iter().flat_map(|key| NODES.map(|node| (*key, node))) {
        let is_read = || own.read_at(node, key) || history.lock().shows_fault();
        run.cluster.until(&format!("node {node} has answered for the key {key}"), is_read);
    }
    history.lock().count("keys read at every node after that cut", keys.len() as u64);
    run.cluster.until("no draft and no part is left", || {
        own.abort_forgotten();
        NODES.iter().all(|node| copies::leftover(&copies::segments(dir, *node)).is_none())
            || history.lock().shows_fault()
    });
}

impl Run<'_> {
    fn upgrade(&mut self, step: usize) {
        if step > 0 {
            self.work();
        }
        // The founder comes last, because it raises the level of the new cluster to that of the older build.
        match NODES.iter().rev().nth(step) {
            Some(&node) => {
                self.cluster.upgrade(node);
                self.history.lock().event("nodes upgraded", &[node]);
            }
            None => self.cluster.obey(1, Order::RaiseLevel),
        }
    }

    /// Waits until a new swap of every node is applied, the journal works, and the calls have kept up with the faults.
    /// A majority of the devices must have had a flush meanwhile.
    fn work(&mut self) {
        let (history, before, began) = (self.history, self.cluster.flushes(), now());
        for node in NODES {
            if self.cluster.has_clients(node) {
                let is_applied = || history.lock().applied_at.get(&node) > Some(&began);
                self.cluster.until(&format!("a swap of node {node} is applied"), is_applied);
            }
        }
        if history.lock().counted("journal: writers") > 0 {
            self.until_journal_works(began);
        }
        let after = self.cluster.flushes();
        let flushes = NODES.map(|node| after[node - 1] - before[node - 1]);
        if 2 * flushes.iter().filter(|count| **count > 0).count() < NODES.len() {
            let finding = format!("swaps were acknowledged after {began}, with the flushes {flushes:?}");
            history.lock().find(Evidence::Flushes, finding);
        }
        history.lock().count("flushes: checks of the devices' counters", 1);
        let calls = history.lock().calls;
        let due = calls + self.calls_min.saturating_sub(calls) / (self.options.faults - self.faults + 1);
        // The calls are left for later while older programs run.
        while self.cluster.has_clients(1) {
            let calls = history.lock().calls;
            if calls >= due {
                break;
            }
            self.cluster.until("more calls are answered", || history.lock().calls >= due.min(calls + 100));
        }
    }

    /// Waits until the journal has answered an append and a read that began after this time.
    fn until_journal_works(&mut self, since: u64) {
        let history = self.history;
        self.cluster.until("the journal answers an append and a read", || {
            let history = history.lock();
            let calls = &history.journal;
            let is_appended = calls.appends.0.values().any(|one| one.began > since && one.answer.is_some());
            history.shows_fault() || (is_appended && calls.reads.iter().any(|read| read.began > since))
        });
    }

    /// Begins one fault or two, and ends them after a while.
    fn fault_and_heal(&mut self) {
        self.history.lock().healed_at = u64::MAX;
        for _ in 0..if self.chance.below(4) == 0 { 2 } else { 1 } {
            if self.faults < self.options.faults && NODES.iter().any(|node| self.cluster.is_running(*node)) {
                self.fault();
                self.chance.sleep(FAULT_MILLIS_MAX);
                if self.cluster.part == Part::S3 && self.chance.below(8) == 0 {
                    self.history.lock().event("faults that last 11 s longer", &[]);
                    thread::sleep(LONG_FAULT);
                }
            }
        }
        self.cluster.heal();
        let mut history = self.history.lock();
        history.healed_at = now();
        history.event("heals, each after one fault or two", &[]);
    }

    fn fault(&mut self) {
        let node = self.any_node();
        let others: Vec<usize> = NODES.into_iter().filter(|other| *other != node).collect();
        let (other, network) = (others[self.chance.below(others.len())], &mut self.cluster.network);
        let (faults_left, cuts_left) =
            (self.options.faults - self.faults, self.options.power_cuts - self.power_cuts);
        let is_cut = self.chance.below(faults_left as usize) < cuts_left as usize;
        let kind = self.chance.below(10);
        let (what, nodes) = match (is_cut, kind) {
            // Every run has a cut of all nodes.
            (true, _) if self.power_cuts == 0 || kind < 3 => ("power cuts of all nodes", NODES.to_vec()),
            (true, 3..5) => ("power cuts of two nodes", others),
            (true, _) => ("power cuts of one node", vec![node]),
            (false, 0..3) => {
                self.cluster.kill(node);
                ("kills", vec![node])
            }
            (false, 3..5) => {
                self.cluster.pause(node);
                ("pauses", vec![node])
            }
            (false, 5..8) => {
                for &other in if kind == 5 { std::slice::from_ref(&other) } else { &others } {
                    network.drop_packets(node, other);
                    network.drop_packets(other, node);
                }
                if kind == 5 {
                    ("partitions of one link", vec![node, other])
                } else {
                    ("partitions of one node", vec![node])
                }
            }
            (false, 8) => {
                others.iter().for_each(|other| network.drop_packets(*other, node));
                ("one-way partitions of packets", vec![node])
            }
            (false, _) => {
                others.iter().for_each(|other| network.drop_dials(*other, node));
                ("one-way partitions of connections", vec![node])
            }
        };
        self.history.lock().event(&format!("faults: {what}"), &nodes);
        self.history.lock().count("faults", 1);
        if is_cut {
            self.cluster.cut_power(&nodes, self.chance.below(3) == 0);
        }
        (self.faults, self.power_cuts) = (self.faults + 1, self.power_cuts + u64::from(is_cut));
        if self.faults.is_multiple_of(20) {
            println!("{} faults, {} calls", self.faults, self.history.lock().calls);
        }
    }

    /// Makes a last backup while the clients work, and checks all backups and all nodes.
    fn end(&mut self) {
        let (history, dir) = (self.history, self.dir);
        let has_committed = || history.lock().counted("journal: commits") > 0 || history.lock().shows_fault();
        self.cluster.until("the journal has made a commit", has_committed);
        self.until_journal_works(now());
        let made = history.lock().copies.len();
        self.cluster.order(1, Order::Backup);
        history.lock().event("backups begun", &[1]);
        NODES.iter().for_each(|node| self.cluster.obey(*node, Order::StopClients));
        assert!(history.lock().copies.len() > made, "a backup without faults has failed: see node-1.log");
        self.cluster.obey(1, Order::SealLog);
        for node in NODES {
            self.cluster.obey(node, Order::List);
            let mut history = history.lock();
            for copy in std::mem::take(&mut history.copies) {
                if let Note::Backup { name, began, ended } = copy {
                    copies::check_backup(&mut history, dir, &name, began, ended);
                } else if let Note::Listing { paths, records, journal: list } = copy {
                    copies::check_node(&mut history, dir, node, &paths, &records);
                    if let Err(why) = journal::check::node(&history, &list) {
                        history.find(Evidence::History, format!("the journal of node {node}: {why}"));
                    }
                }
            }
        }
    }

    /// Returns a node that has a process.
    fn any_node(&mut self) -> usize {
        let running: Vec<usize> = NODES.into_iter().filter(|node| self.cluster.is_running(*node)).collect();
        running[self.chance.below(running.len())]
    }
}
