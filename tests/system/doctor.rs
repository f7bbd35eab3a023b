//! Tests of `ringway doctor` from outside.

use std::fs;
use std::process::Command;

use support::binary::{errors, json, ringway, succeeded, succeeds};

#[test]
fn a_host_is_checked_and_nothing_is_left_in_the_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let done =
        ringway().arg("doctor").arg(dir.path()).args(["-o", "json"]).output().expect("the binary runs");
    succeeded(&done);
    let report = json(&done);
    assert_eq!(report["version"], 1);
    let checks = report["checks"].as_array().expect("a list");
    for name in
        ["kernel", "sha-256", "disk space", "direct I/O", "durable write", "congestion control", "open files"]
    {
        let check = checks
            .iter()
            .find(|check| check["name"] == name)
            .unwrap_or_else(|| panic!("no {name} in {report}"));
        assert!(check["found"].as_str().is_some_and(|found| !found.is_empty()), "{check}");
    }
    let sharing = checks.iter().find(|check| check["name"] == "copy on write").expect("it is checked");
    let has_sharing = sharing["found"] == "blocks are shared (FICLONE)";
    assert_eq!(sharing["change"].as_str().map(|change| change.contains("use XFS")), Some(!has_sharing));
    // These two advise a change that only some loads need.
    for check in checks.iter().filter(|check| check["name"] != "power cuts" && *check != sharing) {
        let is_good = check["standing"] != "slower";
        assert_eq!(
            check["change"].as_str().map(str::is_empty),
            Some(is_good),
            "what to change where something is: {check}"
        );
    }
    assert_eq!(fs::read_dir(dir.path()).expect("readable").count(), 0, "the trial is gone");
}

#[test]
fn the_cores_of_a_new_configuration_are_compared_with_the_processors() {
    let dir = tempfile::tempdir().expect("a directory");
    let init = ["config", "init", ".", "--member", "127.0.0.1:7400", "--cores", "256"];
    succeeded(&ringway().current_dir(dir.path()).args(init).output().expect("the binary runs"));
    let doctor = ["doctor", "--config", "node-1.toml", "-o", "json"];
    let report = json(&ringway().current_dir(dir.path()).args(doctor).output().expect("the binary runs"));
    let cores = report["checks"].as_array().and_then(|checks| checks.last()).expect("a list");
    assert!(cores["found"].as_str().is_some_and(|found| found.contains("has 256 cores")), "{cores}");
    let processors = std::thread::available_parallelism().expect("Linux tells it").get();
    assert_eq!(cores["standing"], if processors < 128 { "slower" } else { "good" });
}

#[test]
fn a_path_that_is_no_directory_is_an_error_that_names_it() {
    let done = ringway().args(["doctor", "/nowhere/at/all"]).output().expect("the binary runs");
    assert_eq!(done.status.code(), Some(1));
    assert!(errors(&done).contains("/nowhere/at/all: no file can be tried there"), "{}", errors(&done));
}

/// A file system may accept O_DIRECT and still copy through the page cache.
#[test]
fn direct_io_that_is_accepted_but_ignored_is_reported() {
    for (make, options) in [("mkfs.ext4", "loop,data=journal"), ("mkfs.btrfs", "loop")] {
        match check_on("direct I/O", &[make], options) {
            Some(check) => {
                let found = check["found"].as_str().unwrap_or_default();
                assert!(check["standing"] == "slower" && found.contains("accepted and not done"), "{check}");
            }
            None => support::skip(format!("{make} is missing, or its image cannot be mounted here")),
        }
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_ext4_without_a_journal_is_reported() {
    for (feature, standing) in [("has_journal", "good"), ("^has_journal", "unknown")] {
        match check_on("power cuts", &["mkfs.ext4", "-O", feature], "loop") {
            Some(check) => {
                assert_eq!(check["standing"], standing, "{check}");
                assert_eq!(check["change"] == "", standing == "good", "{check}");
            }
            None => support::skip("mkfs.ext4 is missing, or its image cannot be mounted here"),
        }
    }
}

/// Returns a check of `doctor` on a new file system, or none if that cannot be created here.
fn check_on(name: &str, make: &[&str], options: &str) -> Option<serde_json::Value> {
    let dir = tempfile::tempdir().expect("a directory");
    let (image, mount) = (dir.path().join("image"), dir.path().join("mount"));
    fs::create_dir(&mount).expect("made");
    fs::File::create(&image).and_then(|file| file.set_len(512 << 20)).expect("made");
    let is_mounted = succeeds(Command::new(make[0]).args(&make[1..]).arg("-q").arg(&image))
        && succeeds(Command::new("mount").args(["-o", options]).arg(&image).arg(&mount));
    is_mounted.then(|| {
        let done =
            ringway().arg("doctor").arg(&mount).args(["-o", "json"]).output().expect("the binary runs");
        assert!(succeeds(Command::new("umount").arg(&mount)));
        let report = json(&done);
        let checks = report["checks"].as_array().expect("a list");
        checks.iter().find(|check| check["name"] == name).expect("it is tried").clone()
    })
}
