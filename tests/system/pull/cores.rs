//! Tests pulls that use several cores.

use std::fs;
use std::thread;
use std::time::Duration;

use super::rig::Rig;
use super::{pulled, staged};
use support::binary::{Running, content, exited, json, pull, same, succeeded, write};
use support::wait::until;

/// Size of a large file. It exceeds the 64 MiB above which a pull uses several cores.
const LARGE: usize = (96 << 20) - 777;

/// Returns a source with this number of large files, and some small ones.
fn with_large(large: u64) -> Rig {
    let rig = Rig::new();
    (0..large).for_each(|file| write(&rig.source, &format!("large-{file}"), &content(file, LARGE)));
    (0..40).for_each(|file| write(&rig.source, &format!("folder/{file}"), &content(file, 70_000)));
    rig
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_other_cores_of_a_pull_fetch_parts_of_large_files() {
    let rig = with_large(3);
    let (_server, address) = rig.serve();
    let done = rig.pull(address, &["--cores", "3"]);
    succeeded(&done);
    same(&rig.source, &rig.dest);
    let report = json(&done);
    let bytes = |name: &str| report[name].as_u64().expect("a count");
    println!("{} of {} bytes came through other cores", bytes("bytes_lent"), bytes("bytes_fetched"));
    assert!(bytes("bytes_lent") > 0 && bytes("bytes_lent") <= bytes("bytes_fetched"), "{report}");
    // If this machine delays a core for seconds, the pull does not wait for it, and its part may be fetched twice.
    assert!(bytes("bytes_fetched") >= bytes("bytes"), "{report}");
    let again = json(&rig.pull(address, &["--cores", "2"]));
    assert_eq!((&again["bytes_fetched"], &again["bytes_lent"]), (&0.into(), &0.into()), "it is believed");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pull_with_one_core_or_little_data_uses_no_other_core() {
    let rig = with_large(1);
    let (_server, address) = rig.serve();
    let lent = |dest: &str, cores: &str| {
        let dest = rig.dir.path().join(dest);
        let done = pulled(address, &dest, &rig.secret, &["--cores", cores]);
        succeeded(&done);
        same(&rig.source, &dest);
        json(&done)["bytes_lent"].as_u64().expect("a count")
    };
    assert_eq!(lent("one", "1"), 0);
    assert!(lent("many", "65535") > 0);
    fs::remove_file(rig.source.join("large-0")).expect("it was there");
    write(&rig.source, "not large", &content(7, 40 << 20));
    let (_server, address) = rig.serve();
    let dest = rig.dir.path().join("little");
    let little = json(&pulled(address, &dest, &rig.secret, &["--cores", "3"]));
    assert_eq!((&little["bytes_lent"], &little["bytes_fetched"]), (&0.into(), &little["bytes"]));
    exited(&pulled(address, &dest, &rig.secret, &["--cores", "0"]), 2);
}

/// An interrupted pull has complete chunks on disk, written by any of its cores. The next pull finds them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pull_of_several_cores_that_was_interrupted_ends_and_goes_on() {
    let rig = with_large(2);
    let (_server, address) = rig.serve();
    let mut pauses = [30, 60, 120, 10].into_iter().cycle();
    until("a pull is interrupted in the middle", || {
        let dest = rig.dir.path().join("interrupted");
        let _none_at_first = fs::remove_dir_all(&dest);
        let mut running = Running::start(pull(address, &dest, &rig.secret, &["-q", "--cores", "3"]));
        until("the pull has begun", || staged(&dest) > 0 || dest.join("large-0").exists());
        thread::sleep(Duration::from_millis(pauses.next().expect("they repeat")));
        let status = running.end(libc::SIGINT);
        let done = pulled(address, &dest, &rig.secret, &["--cores", "3"]);
        succeeded(&done);
        same(&rig.source, &dest);
        status.code() == Some(130) && json(&done)["bytes_reused"] != 0
    });
}
