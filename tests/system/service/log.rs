//! Tests a node whose output nobody reads.

use std::fs;
use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::process::Command;
use std::thread;

use rustix::fs::{OFlags, fcntl_setfl};

use super::pair::{replicate, silent};
use crate::cluster::fleet::Fleet;
use support::binary::{appending, program, ringway};
use support::wait::until;

fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = io::pipe().expect("a pipe");
    fcntl_setfl(&writer, OFlags::NONBLOCK).expect("ours");
    while writer.write(&[b'\n'; 4096]).is_ok() {}
    fcntl_setfl(&writer, OFlags::empty()).expect("ours");
    (reader, writer)
}

/// Returns the program with both outputs in one pipe.
fn writing_to(pipe: PipeWriter) -> Command {
    let mut command = ringway();
    command.arg("-v").stdout(pipe.try_clone().expect("a second handle")).stderr(pipe);
    command
}

fn is_stalled(pair: &Fleet) -> bool {
    let status = pair.told(1, &["status"]);
    status["problems"].as_array().expect("a list").iter().any(|problem| problem["kind"] == "log_stalled")
}

/// Regression test: the node hung at its first line after the pipe was full, and its cluster with it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_output_is_not_read_works_and_says_so_and_its_lines_come_later() {
    let (mut pair, (mut reader, writer)) = (Fleet::temporary(2), full_pipe());
    pair.start_by(1, &mut writing_to(writer));
    pair.start_by(2, &mut silent());
    pair.all_ready();
    fs::write(pair.segments(1).join("file"), "content").expect("written");
    replicate(&pair, "file", b"content");
    until("the log is a problem", || is_stalled(&pair));
    let reading = thread::spawn(move || {
        let mut text = String::new();
        reader.read_to_string(&mut text).map(|_| text)
    });
    until("the problem ends", || !is_stalled(&pair));
    pair.stop(1);
    let text = reading.join().expect("it ends").expect("text");
    assert!(text.contains("node 1 listens on") && text.contains("the cluster is founded"), "{}", text.trim());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_output_is_never_read_stops() {
    let (mut pair, (_reader, writer)) = (Fleet::temporary(2), full_pipe());
    pair.start_by(1, &mut writing_to(writer));
    pair.start_by(2, &mut silent());
    pair.all_ready();
    pair.stop(1);
}

/// Regression test: a full disk under the log ended the node at its first line, and `ulimit -f` killed it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_whose_log_has_no_space_works() {
    let mut pair = Fleet::temporary(2);
    let full = || fs::File::options().write(true).open("/dev/full").expect("Linux");
    let long = appending(pair.root.join("log"));
    long.set_len(1 << 30).expect("a hole");
    let limited = ["-c", r#"ulimit -f 1000000 && exec "$0" -v "$@""#];
    pair.start_by(1, Command::new("sh").args(limited).arg(program()).stdout(full()).stderr(long));
    pair.start_by(2, ringway().arg("-v").stdout(full()).stderr(full()));
    pair.all_ready();
    until("the log is a problem", || is_stalled(&pair));
    (1..=2).for_each(|node| pair.stop(node));
}

#[test]
fn the_reason_of_a_failure_reaches_a_reader_that_is_late() {
    // A short command waits longer than a node does.
    for (command, late_millis) in [(&["node"][..], 300), (&["config", "check"], 3500)] {
        let (mut reader, writer) = full_pipe();
        let mut child =
            writing_to(writer).args(command).args(["--config", "/no/such.toml"]).spawn().expect("it starts");
        thread::sleep(std::time::Duration::from_millis(late_millis));
        let mut text = String::new();
        reader.read_to_string(&mut text).expect("text");
        assert_eq!(child.wait().expect("it ends").code(), Some(3));
        assert!(text.contains("/no/such.toml"), "{command:?}: {}", text.trim());
    }
}
