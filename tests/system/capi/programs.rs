//! Runs programs in C and Python with the shared library of `examples/c/library.rs`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use crate::cluster::fleet::Fleet;
use crate::s3::store::Store;
use support::binary::{built, has_program};
use support::ports;
use support::wait::{PATIENCE, until};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const LIBRARY: &str = "examples/libringway_c.so";
const RELEASED: &str = "tests/system/capi/released";

fn told(output: &Output) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}: {}{}", output.status, text(&output.stdout), text(&output.stderr));
    text(&output.stdout)
}

/// Compiles a program with the header of this folder, runs it in an empty directory, and returns its output.
fn run_c(source: impl AsRef<Path>, include: &str, args: &[String]) -> String {
    let dir = tempfile::tempdir().expect("made");
    let program = compile(source.as_ref(), include, dir.path());
    told(&Command::new(program).args(args).current_dir(dir.path()).output().expect("it runs"))
}

fn compile(source: &Path, include: &str, dir: &Path) -> PathBuf {
    let program = dir.join("program");
    let mut cc = Command::new("cc");
    cc.current_dir(ROOT).args(["-std=c11", "-pthread", "-Wall", "-Wextra", "-Werror", "-I", include, "-o"]);
    told(&cc.arg(&program).arg(source).arg(built(LIBRARY)).output().expect("cc runs"));
    program
}

fn replicates(folder: &str, include: &str) {
    let dir = tempfile::tempdir().expect("made");
    let told =
        run_c(format!("{folder}/replicate.c"), include, &[dir.path().join("root").display().to_string()]);
    for line in [
        "event: registered 000017.seg",
        "segment: 000017.seg, 22 bytes",
        "content: content of the segment",
        "HEAD ends with: e 2\n",
        "ready: yes",
    ] {
        assert!(told.contains(line), "{line} is missing in {told}");
    }
}

fn replicates_in_python(folder: &str) {
    let (dir, script) = (tempfile::tempdir().expect("made"), format!("{ROOT}/{folder}/replicate.py"));
    let done =
        Command::new("python3").arg(script).arg(built(LIBRARY)).arg(dir.path().join("python")).output();
    let told = told(&done.expect("python3 runs"));
    assert!(told.contains("segment: points, 5 bytes") && told.contains("node 1"), "{told}");
    assert!(told.contains("HEAD ends with: e 1\n"), "{told}");
}

#[test]
fn the_examples_in_c_and_python_register_a_file_put_an_object_and_read_both() {
    if has_program("cc") {
        replicates("examples/c", "include");
    }
    if has_program("python3") {
        replicates_in_python("examples/python");
    }
}

/// The programs and the header are those of 0.1.19. They change only by an upgrade step of CHANGELOG.md.
#[test]
fn the_released_programs_work_with_this_library_and_with_either_header() {
    if has_program("cc") {
        replicates(RELEASED, RELEASED);
        replicates(RELEASED, "include");
    }
    if has_program("python3") {
        replicates_in_python(RELEASED);
    }
}

/// The compiler refuses a function that is declared again with other types, and the linker one that is missing.
#[test]
fn the_header_keeps_the_released_functions_values_and_offsets() {
    if !has_program("cc") {
        return;
    }
    agrees_with(RELEASED);
    // The library has to export the newer functions too.
    agrees_with("include");
}

fn agrees_with(folder: &str) {
    let header = fs::read_to_string(format!("{ROOT}/{folder}/ringway.h")).expect("there");
    let functions =
        &header[header.find("#ifdef __cplusplus").expect("there")..header.rfind("#endif").expect("there")];
    let words = || header.split(|other: char| !other.is_ascii_alphanumeric() && other != '_');
    let values = words()
        .filter(|word| word.starts_with("RINGWAY_") && !["RINGWAY_H", "RINGWAY_INTERFACE"].contains(word));
    let mut facts: Vec<_> = values.chain(["sizeof(RingwaySegment)"]).map(str::to_owned).collect();
    facts.extend(["path", "bytes", "root"].map(|field| format!("offsetof(RingwaySegment, {field})")));
    facts.extend(["cursor", "kind", "path", "index"].map(|field| format!("offsetof(RingwayEvent, {field})")));
    let prints: String =
        facts.iter().map(|fact| format!("printf(\"{fact} %d\\n\", (int){fact});\n")).collect();
    let names = words().filter(|word| word.starts_with("ringway_")).collect::<Vec<_>>().join(", ");
    let source = tempfile::NamedTempFile::with_suffix(".c").expect("made");
    let text = format!(
        "#include <ringway.h>\n#include <stddef.h>\n#include <stdio.h>\nvoid *used[] = {{{names}}};\n\
         {functions}int main(void) {{ {prints} }}\n"
    );
    fs::write(&source, text).expect("written");
    let released = run_c(&source, folder, &[]);
    assert!(released.contains("RINGWAY_RESULT_PANICKED 8\n"), "{released}");
    assert_eq!(run_c(&source, "include", &[]), released);
}

/// Regression test: threads that shared a view or a batch raced, and no call could end the waits of other threads.
/// A call in a handler of `atexit` found the thread's variables destroyed.
#[test]
fn threads_share_handles_and_a_stop_ends_their_calls() {
    if has_program("cc") {
        let addresses: Vec<_> = ports::addresses(2).iter().map(ToString::to_string).collect();
        let told = run_c("tests/system/capi/threads.c", "include", &addresses);
        assert_eq!(told, format!("version {} has stopped\n", env!("CARGO_PKG_VERSION")));
    }
}

/// Returns for each thread of a process, the first one first, whether SIGPIPE would end the process there.
fn dies_of_broken_pipe(process: u32) -> Vec<bool> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).expect("it runs");
    let states = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("status")).ok());
    let has_signal =
        |mask: &str| u64::from_str_radix(mask, 16).expect("a mask") >> (libc::SIGPIPE - 1) & 1 == 1;
    let is_spared = |line: &str| {
        let (name, mask) = line.split_once(":\t").unwrap_or_default();
        ["SigBlk", "SigIgn", "SigCgt"].contains(&name) && has_signal(mask)
    };
    // A thread that is just ending has no signals, and counts no threads.
    let living = states.filter(|state| !state.contains("Threads:\t0"));
    living.map(|state| !state.lines().any(is_spared)).collect()
}

#[test]
fn a_node_from_its_file_answers_commands_and_leaves_the_process_as_it_was() {
    if !has_program("cc") {
        return;
    }
    let store = Store::prepare(Fleet::temporary(1), "1");
    let fleet = &store.fleet;
    // The admin endpoint is the last part to start.
    let obstacle = TcpListener::bind(fleet.admin[0]).expect("it is free");
    let mut command = Command::new(compile(Path::new("tests/system/capi/start.c"), "include", &fleet.root));
    command.arg(fleet.config(1)).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut next_line = || lines.next().expect("a line").expect("text");
    let mut input = child.stdin.take().expect("piped");
    let leaves_nothing = || {
        until("only the first thread is left", || dies_of_broken_pipe(child.id()) == [true]);
        [fleet.listen[0], store.addresses[0], fleet.admin[0]].into_iter().for_each(ports::until_free);
    };
    let refusal = next_line();
    assert!(refusal.contains("for the admin endpoint"), "{refusal}");
    drop(obstacle);
    leaves_nothing();

    writeln!(input).expect("it reads");
    assert_eq!(next_line(), "running");
    assert_eq!(fleet.run(1, &["fetch", "table"]).stdout, b"rows");
    store.done(1, "PUT /pail", b"");
    fleet.told(1, &["reload"]);
    let (_, log) = fleet.ask(1, "GET /v1/log", "", PATIENCE).expect("it answers");
    assert!(log.to_string().contains("the configuration was read again"), "{log}");
    let threads = dies_of_broken_pipe(child.id());
    assert!(threads[0] && threads.len() > 1 && !threads[1..].contains(&true), "{threads:?}");

    writeln!(input).expect("it reads");
    assert_eq!(next_line(), "stopped");
    leaves_nothing();
    drop(input);
    assert!(child.wait().expect("it ends").success());
}
