//! Helpers for tests that run the built binary: processes that end with their test, and trees of files with known
//! content.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// Returns the path of a file that cargo has built with the profile of this test, such as `examples/wal`.
///
/// Cargo builds no examples for `--test NAME` or a filter, so a file that is older than its sources is refused.
#[track_caller]
pub fn built(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("this test");
    let path = test.ancestors().nth(2).expect("the folder of the profile").join(name);
    let modified = |path: &Path| fs::metadata(path).and_then(|facts| facts.modified()).ok();
    // The rule for make(1) that cargo writes beside the file: `FILE: SOURCE SOURCE`.
    let rule = fs::read_to_string(path.with_extension("d")).unwrap_or_default().replace("\\ ", "\0");
    let mut sources = rule.split_whitespace().skip(1).map(|source| source.replace('\0', " "));
    let built = modified(&path);
    let is_current = built.is_some() && sources.all(|source| modified(Path::new(&source)) <= built);
    let advice = "run `cargo test --no-run`, or `cargo optimised-examples`";
    assert!(is_current, "{} is missing or out of date: {advice}", path.display());
    path
}

/// Returns the path of the binary under test.
pub fn program() -> PathBuf {
    std::env::var_os("CARGO_BIN_EXE_ringway").map_or_else(|| built("ringway"), PathBuf::from)
}

/// Returns a command of the binary under test.
pub fn ringway() -> Command {
    let mut command = Command::new(program());
    command.env("NO_COLOR", "1");
    command
}

/// Runs a command until it ends.
pub fn run(args: &[&str]) -> Output {
    ringway().args(args).stdin(Stdio::null()).output().expect("the binary runs")
}

/// Returns a command's standard output as JSON.
pub fn json(output: &Output) -> serde_json::Value {
    let text = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(&text).unwrap_or_else(|error| {
        panic!("{error} in {text:?}; standard error: {}", String::from_utf8_lossy(&output.stderr))
    })
}

/// Returns a command's standard error.
pub fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Checks that a command failed with this code and these words, and did not panic.
#[track_caller]
pub fn refused(output: &Output, code: i32, words: &str) {
    assert_eq!(output.status.code(), Some(code), "{}", errors(output));
    assert!(errors(output).contains(words), "{words:?} is not in: {}", errors(output));
    assert!(!errors(output).contains("panicked"), "{}", errors(output));
}

/// Process that is killed when the test drops this value.
pub struct Running {
    child: Child,
}

impl Running {
    /// Starts a command with its standard output piped.
    pub fn start(mut command: Command) -> Self {
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("the binary starts");
        Self { child }
    }

    /// Kills the process with SIGKILL and waits until it has ended.
    pub fn kill(&mut self) {
        self.child.kill().expect("it can be killed");
        self.child.wait().expect("it can be waited for");
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits until the process ends.
    pub fn wait(&mut self) -> std::process::ExitStatus {
        self.child.wait().expect("it can be waited for")
    }

    /// Sends a signal.
    pub fn signal(&self, signal: i32) {
        send_signal(self.id(), signal);
    }

    /// Returns the first line of standard output.
    pub fn first_line(&mut self) -> String {
        let mut line = String::new();
        let out = self.child.stdout.as_mut().expect("it is piped");
        BufReader::new(out).read_line(&mut line).expect("it can be read");
        line
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// Sends a signal to a process. The program `kill` is missing on small systems.
#[expect(unsafe_code, reason = "the standard library sends only SIGKILL")]
#[track_caller]
pub fn send_signal(process: u32, signal: i32) {
    // SAFETY: the call takes no memory.
    let result = unsafe { libc::kill(process.cast_signed(), signal) };
    assert_eq!(result, 0, "process {process}: {}", std::io::Error::last_os_error());
}

/// Starts `ringway serve` on a port of its own and waits until it is ready.
pub fn serve(dir: &Path, secret: &Path, cache: &Path) -> (Running, SocketAddr) {
    let mut command = ringway();
    command
        .arg("serve")
        .arg(dir)
        .args(["--listen", &crate::ports::address().to_string(), "-o", "json", "-q", "--secret-file"])
        .arg(secret);
    command.arg("--cache").arg(cache);
    let mut running = Running::start(command);
    let line = running.first_line();
    let ready: serde_json::Value =
        serde_json::from_str(&line).unwrap_or_else(|_| panic!("not ready: {line:?}"));
    let address = ready["listening"].as_str().expect("an address").parse().expect("an address");
    (running, address)
}

/// Returns the command of a `ringway pull` that reports in JSON.
pub fn pull(address: SocketAddr, dest: &Path, secret: &Path, more: &[&str]) -> Command {
    let mut command = ringway();
    command.arg("pull").arg(address.to_string()).arg(dest).arg("--secret-file").arg(secret);
    command.args(["-o", "json"]).args(more).stdin(Stdio::null());
    command
}

/// Creates a secret file and checks its mode.
pub fn secret(dir: &Path, name: &str) -> PathBuf {
    let path = dir.join(name);
    let made = run(&["secret", "new", path.to_str().expect("utf-8")]);
    assert!(made.status.success(), "{}", errors(&made));
    assert_eq!(fs::metadata(&path).expect("it is there").permissions().mode() & 0o777, 0o600);
    path
}

/// Returns pseudo-random bytes that differ for every seed.
pub fn content(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut out = Vec::with_capacity(bytes + 8);
    while out.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        out.extend_from_slice(&state.to_le_bytes());
    }
    out.truncate(bytes);
    out
}

/// Writes a file below `dir` and creates its parent directories.
pub fn write(dir: &Path, path: &str, bytes: &[u8]) {
    let path = dir.join(path);
    fs::create_dir_all(path.parent().expect("a parent")).expect("made");
    fs::File::create(&path).and_then(|mut file| file.write_all(bytes)).expect("written");
}

/// Copies a directory with its hard links, modes and times.
#[track_caller]
pub fn copy_tree(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success());
}

/// Creates a tree with the sizes and names that most often cause errors.
pub fn awkward_tree(dir: &Path, small_files: usize) {
    const MIB: usize = 1 << 20;
    let sizes = [0, 1, 4095, 4096, 4097, MIB - 1, MIB, MIB + 1, 3 * MIB + 12345];
    for (seed, bytes) in sizes.into_iter().enumerate() {
        write(dir, &format!("size-{bytes}"), &content(seed as u64 + 1, bytes));
    }
    let deep: String = (0..20).map(|level| format!("level {level}/")).collect();
    write(dir, &format!("{deep}file"), &content(100, 70_000));
    write(dir, "with space/ü ñ 漢字.seg", &content(101, 5000));
    for index in 0..small_files {
        write(
            dir,
            &format!("small/{:02}/{index}", index % 100),
            &content(1000 + index as u64, 10 + index % 3000),
        );
    }
}

/// Returns all regular files below `dir` except `.ringway`, by relative path.
pub fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut open = vec![dir.to_owned()];
    while let Some(next) = open.pop() {
        for entry in fs::read_dir(&next).expect("readable").map(|entry| entry.expect("readable")) {
            let path = entry.path();
            if path == dir.join(".ringway") {
                continue;
            }
            let kind = entry.file_type().expect("known");
            if kind.is_dir() {
                open.push(path);
            } else if kind.is_file() {
                let relative = path.strip_prefix(dir).expect("below").to_str().expect("utf-8").to_owned();
                found.insert(relative, fs::read(&path).expect("readable"));
            }
        }
    }
    found
}

/// Asserts that two directories hold the same files with the same content.
pub fn same(one: &Path, other: &Path) {
    let (one, other) = (files(one), files(other));
    let names = |files: &BTreeMap<String, Vec<u8>>| files.keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(&one), names(&other));
    for (path, bytes) in &one {
        assert!(other[path] == *bytes, "{path} differs");
    }
}
