//! Tests with a real storage engine: cuts of a fjall database under load are complete, on the source and after a pull.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::wait_for_batches;
use ringway_fjall_example::cut::{copy_to_open, cut_closed, remove, take_cut};
use ringway_fjall_example::load::{Load, Model, difference, read_all};
use support::binary::{Running, errors, json, ringway, secret, serve};
use support::wait::until;

const CUTS: usize = 20;

/// Returns the names of the cut's table and blob files.
fn tables(cut: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for kind in ["1/tables", "2/tables", "2/blobs"] {
        for entry in fs::read_dir(cut.join("keyspaces").join(kind)).expect("the cut has it") {
            let name = entry.expect("readable").file_name();
            found.push(format!("{kind}/{}", name.to_string_lossy()));
        }
    }
    found
}

#[test]
fn each_of_twenty_cuts_under_load_opens_and_is_the_database_as_it_was() {
    let dir = tempfile::tempdir().expect("a directory");
    let live = dir.path().join("live");
    let load = Load::new(&live).expect("a database");
    let at = |number: usize| dir.path().join(format!("cuts/cut-{number:04}"));
    let take = |number| {
        wait_for_batches(&load, 100);
        load.paused(|model| {
            let taken = take_cut(load.db(), load.keyspaces(), &live, &at(number)).expect("a cut");
            assert!(taken.linked > 0 && taken.copied > 0, "{taken:?}");
            model.clone()
        })
    };
    let models: Vec<Model> = load
        .while_writing(|| {
            let models = (0..CUTS).map(take).collect();
            until("the load makes compactions", || load.db().compactions_completed() > CUTS);
            models
        })
        .expect("it wrote");
    load.close();
    let last = tables(&at(CUTS - 1));
    let gone = tables(&at(0)).into_iter().filter(|table| !last.contains(table)).count();
    assert!(gone > 0, "compactions removed tables of the first cut, which its links keep");
    for (number, model) in models.iter().enumerate() {
        let copy = dir.path().join(format!("copies/{number}"));
        assert!(same(&at(number), model, &copy) > 500);
    }
}

#[test]
fn a_cut_that_lost_a_table_does_not_pass_for_the_database() {
    let dir = tempfile::tempdir().expect("a directory");
    let (live, cut) = (dir.path().join("live"), dir.path().join("cut"));
    let load = Load::new(&live).expect("a database");
    load.while_writing(|| {
        wait_for_batches(&load, 50);
        load.paused(|_| take_cut(load.db(), load.keyspaces(), &live, &cut)).expect("a cut");
        wait_for_batches(&load, 1);
    })
    .expect("it wrote");
    let copy = |name: &str| {
        let to = dir.path().join(name);
        copy_to_open(&cut, &to).expect("copied");
        to
    };
    let found = read_all(&copy("whole")).expect("fjall opens it");
    assert!(difference(&load.close(), &found).is_some(), "what was written after the cut is not in it");
    let lossy = copy("lossy");
    fs::remove_file(lossy.join("keyspaces").join(&tables(&lossy)[0])).expect("removed");
    assert!(read_all(&lossy).is_err(), "fjall misses the table");
}

/// Compares a copy of a cut with the content that the database had. Returns the number of keys.
fn same(copy: &Path, model: &Model, scratch: &Path) -> usize {
    copy_to_open(copy, scratch).expect("copied");
    let found = read_all(scratch).expect("fjall opens it");
    assert_eq!(difference(model, &found), None, "{}", copy.display());
    found.values().map(BTreeMap::len).sum()
}

/// Serves a directory and pulls it. The first pulls are killed, the last one runs to its end. Returns its report.
fn pull_with_kills(source: &Path, dest: &Path, secret: &Path) -> serde_json::Value {
    let (_server, address) = serve(source, secret, &dest.with_extension("cache"));
    let pull = || {
        let mut command = ringway();
        command.arg("pull").arg(address.to_string()).arg(dest).arg("--secret-file").arg(secret);
        command.args(["--delete", "-o", "json", "-q"]);
        command
    };
    for millis in [5, 20, 40, 80] {
        let mut running = Running::start(pull());
        thread::sleep(Duration::from_millis(millis));
        running.kill();
    }
    let output = pull().output().expect("it runs");
    assert!(output.status.success(), "{}", errors(&output));
    json(&output)
}

#[test]
fn cuts_pulled_with_kills_open_and_are_the_database_as_it_was() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = |name: &str| dir.path().join(name);
    let (live, cuts, replica) = (at("live"), at("cuts"), at("replica"));
    let secret = secret(dir.path(), "secret");
    let load = Load::new(&live).expect("a database");
    load.while_writing(|| {
        for number in 0..4 {
            wait_for_batches(&load, 150);
            let name = format!("cut-{number}");
            let take = |model: &mut Model| {
                take_cut(load.db(), load.keyspaces(), &live, &cuts.join(&name)).expect("a cut");
                model.clone()
            };
            let model = load.paused(take);
            // During the pull the database compacts and unlinks tables. The cut's links keep them.
            let report = pull_with_kills(&cuts, &replica, &secret);
            assert_eq!(report["chunks_refetched"], 0, "{report}");
            assert!(same(&replica.join(&name), &model, &at(&format!("scratch-{number}"))) > 500);
            if number > 0 {
                let old = format!("cut-{}/version", number - 1);
                assert!(!replica.join(old).exists(), "a cut that the source removed is gone");
            }
            remove(&cuts.join(&name)).expect("removed");
        }
    })
    .expect("it wrote");
    let model = load.close();
    cut_closed(&live, &cuts.join("closed")).expect("a cut");
    pull_with_kills(&cuts, &replica, &secret);
    assert!(same(&replica.join("closed"), &model, &at("scratch-closed")) > 500);
}
