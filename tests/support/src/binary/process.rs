//! Commands of the binary, checks of their outputs, and processes that end with their test.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use crate::wait::until_some;

/// Returns the path of a file that cargo has built with the profile of this test, such as `examples/kv`.
///
/// Cargo builds no examples for `--test NAME` or a filter, so a file that is older than its sources is refused.
#[track_caller]
pub fn built(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("this test");
    // A test program is in `PROFILE/build/PACKAGE/HASH/out`.
    let path = test.ancestors().nth(5).expect("the folder of the profile").join(name);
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

/// Returns a command's standard output.
pub fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns a command's standard output, followed by its standard error.
pub fn both_outputs(output: &Output) -> String {
    printed(output) + &errors(output)
}

/// Checks that a command ended with this code, and did not panic.
#[track_caller]
pub fn exited(output: &Output, code: i32) {
    assert_eq!(output.status.code(), Some(code), "{}", errors(output));
    assert!(!errors(output).contains("panicked"), "{}", errors(output));
}

/// Checks that a command succeeded.
#[track_caller]
pub fn succeeded(output: &Output) {
    exited(output, 0);
}

/// Checks that a command succeeded, and returns its standard output as JSON.
#[track_caller]
pub fn reported(output: &Output) -> serde_json::Value {
    succeeded(output);
    json(output)
}

/// Checks that a command succeeded with these words in its standard error.
#[track_caller]
pub fn warned(output: &Output, words: &str) {
    succeeded(output);
    has_said(output, words);
}

/// Checks that a command failed with this code and these words, and did not panic.
#[track_caller]
pub fn refused(output: &Output, code: i32, words: &str) {
    assert_ne!(code, 0, "a refusal is no success");
    exited(output, code);
    has_said(output, words);
}

#[track_caller]
fn has_said(output: &Output, words: &str) {
    assert!(errors(output).contains(words), "{words:?} is not in: {}", errors(output));
}

/// Runs a command, and returns whether it exists and succeeds.
pub fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// Returns whether a program exists on this machine. Skips the test, or its part, if it does not.
#[track_caller]
pub fn has_program(program: &str) -> bool {
    let found = succeeds(Command::new(program).arg("--version"));
    if !found {
        crate::skip(format!("{program} is missing"));
    }
    found
}

/// Process that is killed when the test drops this value.
pub struct Running {
    child: Child,
}

impl Running {
    /// Starts a command with its standard output piped.
    pub fn start(mut command: Command) -> Self {
        Self::spawn(command.stdout(Stdio::piped()))
    }

    /// Starts a command with the outputs that it has.
    pub fn spawn(command: &mut Command) -> Self {
        Self { child: command.stdin(Stdio::null()).spawn().expect("the binary starts") }
    }

    /// Kills the process with SIGKILL and waits until it has ended.
    pub fn kill(&mut self) {
        self.child.kill().expect("it can be killed");
        self.child.wait().expect("it can be waited for");
    }

    /// Sends a signal, and waits until the process has ended.
    #[track_caller]
    pub fn end(&mut self, signal: i32) -> ExitStatus {
        self.signal(signal);
        until_some("the process ends", || self.child.try_wait().expect("a child"))
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits until the process ends.
    pub fn wait(&mut self) -> ExitStatus {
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
    succeeded(&run(&["secret", "new", super::utf8(&path)]));
    assert_eq!(fs::metadata(&path).expect("it is there").permissions().mode() & 0o777, 0o600);
    path
}
