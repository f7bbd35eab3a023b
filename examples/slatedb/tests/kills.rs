//! Runs the example, which checks the keys and the fencing after each kill.

use std::process::Command;

#[test]
#[ignore = "long tier"]
fn long_no_acknowledged_key_is_lost_in_50_kills_and_each_old_writer_is_fenced() {
    let status = Command::new(env!("CARGO_BIN_EXE_ringway-slatedb-example")).args(["kills", "50"]).status();
    assert!(status.unwrap().success());
}
