//! Runs the examples in C and Python with the shared library of `examples/c/library.rs`.

use std::path::Path;
use std::process::{Command, Output};

use support::binary::built;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn told(output: &Output) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}{}", text(&output.stdout), text(&output.stderr));
    text(&output.stdout)
}

/// Returns whether a program exists on this machine.
fn has(program: &str) -> bool {
    let found = Command::new(program).arg("--version").output().is_ok_and(|done| done.status.success());
    if !found {
        println!("skipped: {program} is missing");
    }
    found
}

#[test]
fn x5_the_examples_in_c_and_python_register_a_file_and_read_it() {
    let (library, dir) = (built("examples/libringway_c.so"), tempfile::tempdir().expect("made"));
    if has("cc") {
        let program = dir.path().join("replicate");
        let include = Path::new(ROOT).join("include");
        let compiled = Command::new("cc")
            .args(["-std=c11", "-Wall", "-Wextra", "-Werror", "-o"])
            .arg(&program)
            .arg(Path::new(ROOT).join("examples/c/replicate.c"))
            .arg("-I")
            .arg(include)
            .arg(&library)
            .output();
        told(&compiled.expect("cc runs"));
        let done = Command::new(program).arg(dir.path().join("c")).output().expect("it runs");
        let told = told(&done);
        for line in [
            "event: registered 000017.seg",
            "segment: 000017.seg, 22 bytes",
            "content: content of the segment",
        ] {
            assert!(told.contains(line), "{line} is missing in {told}");
        }
        assert!(told.contains("ready: yes"), "{told}");
    }
    if has("python3") {
        let script = Path::new(ROOT).join("examples/python/replicate.py");
        let done = Command::new("python3").arg(script).arg(library).arg(dir.path().join("python")).output();
        let told = told(&done.expect("python3 runs"));
        assert!(told.contains("segment: points, 5 bytes") && told.contains("node 1"), "{told}");
    }
}
