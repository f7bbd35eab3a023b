//! Tests `ringway reload --config`, which the unit of the package runs.

use std::fs;

use super::pair::silent;
use crate::cluster::fleet::Fleet;
use support::binary::{json, refused, ringway, run, secret, succeeded};
use support::wait::until;

/// Regression test: the unit only sent a signal, so its reload succeeded before the node's, and also if that failed.
#[test]
fn a_reload_by_the_configuration_waits_for_the_result_also_with_a_new_secret() {
    let mut pair = Fleet::temporary(2);
    let config = pair.config(2);
    let first = fs::read_to_string(&config).expect("there");
    let reload = |text: &str| {
        fs::write(&config, text).expect("written");
        ringway().args(["reload", "-o", "json", "--config"]).arg(&config).output().expect("it runs")
    };
    refused(&run(&["reload"]), 2, "--endpoint");
    refused(&reload(&first), 6, "does the node run?");
    pair.start_by(2, &mut silent());
    until("the node answers", || pair.run_json(2, &["status"]).status.success());
    refused(&reload(&format!("colour = 1\n{first}")), 3, "colour");
    secret(&pair.root, "new");
    let done = reload(&first.replace("secret_file", "secret_file = '../new'\nprevious_secret_file"));
    succeeded(&done);
    assert_eq!(json(&done)["changed"], serde_json::json!(["previous_secret_file", "secret_file"]));
}
