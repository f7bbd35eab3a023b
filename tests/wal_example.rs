//! Runs the example of a write-ahead log: three processes, of which the writing one fails again and again.
#![cfg(feature = "sim")]

use std::path::PathBuf;
use std::process::Command;

#[test]
fn w4_every_node_has_every_acknowledged_record_although_writers_are_killed_and_frozen() {
    let test = std::env::current_exe().expect("this test");
    let built = test.parent().and_then(|deps| deps.parent()).expect("the folder of the profile");
    let example: PathBuf = built.join("examples").join("wal");
    let done = Command::new(&example).args(["4", "1"]).output();
    let done = done.unwrap_or_else(|error| panic!("{}: {error}; cargo test builds it", example.display()));
    let (told, errors) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    assert!(done.status.success(), "{told}{errors}");
    let numbers: Vec<u64> = told.split([' ', ',', '\n']).filter_map(|word| word.parse().ok()).collect();
    let [4, 1, _, _, acknowledged] = numbers[..] else { panic!("{told}{errors}") };
    assert!(acknowledged > 100, "{told}{errors}");
    println!("{told}");
}
