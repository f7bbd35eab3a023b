//! Tests the signals, the terminal and the token of `ringway run`.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::fleet::{Fleet, loopback};
use super::runner::{run_as, start_as, text, until_said, with_markers};
use crate::processes::{Place, add_config, admin};
use support::binary::{errors, printed, program, ringway, secret, send_signal, write};
use support::wait::{until, until_or_tell};

/// Engine that notes each signal, and ends at SIGTERM and SIGINT.
const NOTING: &str = r#"
    for name in HUP QUIT USR1 USR2; do trap "echo $name >> $ROOT/got" $name; done
    for name in TERM INT; do trap "echo $name >> $ROOT/got; exit 0" $name; done
    echo $PPID > $ROOT/runner; echo up >> $ROOT/got; while :; do sleep 0.05; done"#;

#[track_caller]
fn until_got(root: &Path, lines: &str) {
    let tell = || text(root, "got") + &text(root, "said");
    until_or_tell(lines, || text(root, "got").replace('\n', " ").trim() == lines, tell);
}

/// SIGHUP, by which servers reload, stopped the engine for good. SIGTERM made PostgreSQL wait for its clients.
#[test]
fn the_engine_gets_the_signals_of_its_runner_and_the_stop_signal_of_its_preset() {
    let Place { root, .. } = &Place::new();
    let mut fleet = Fleet::new(root, &loopback(1));
    add_config(root, 1, "[register.0]\nengine = 'postgres-archive'\n");
    fleet.found();
    write(&fleet.segments(1), "00000001.history", b"1");
    // A shell cannot trap a signal that it has inherited as ignored, as under nohup(1).
    let mut first = Command::new("env");
    first.arg("--default-signal=HUP").arg(program());
    let mut first = start_as(run_as(first, root, 1, &["--", "sh", "-c", NOTING]), root);
    until_got(root, "up");
    let mut standby =
        start_as(run_as(ringway(), root, 1, &["--stop-signal", "sigterm", "--", "sh", "-c", NOTING]), root);
    until_said(root, "another engine runs");
    standby.signal(libc::SIGHUP);
    let mut got = "up".to_owned();
    for (signal, name) in
        [(libc::SIGHUP, "HUP"), (libc::SIGUSR1, "USR1"), (libc::SIGUSR2, "USR2"), (libc::SIGQUIT, "QUIT")]
    {
        first.signal(signal);
        got = format!("{got} {name}");
        until_got(root, &got);
    }
    assert_eq!(first.end(libc::SIGTERM).code(), Some(0), "{}", text(root, "said"));
    until_got(root, &format!("{got} INT up"));
    assert_eq!(standby.end(libc::SIGINT).code(), Some(0), "{}", text(root, "said"));
    until_got(root, &format!("{got} INT up TERM"));
}

/// Terminal of script(1), which hangs up when the value is dropped.
struct Terminal(Child);

impl Terminal {
    /// Runs a line of the shell, in which `$RUN sh -c "$ENGINE"` starts the engine.
    fn open(root: &Path, line: &str, engine: &str) -> Option<Self> {
        let mut command = Command::new("script");
        command.args(["-qec", &format!("exec 2>> $ROOT/said; {line}"), "/dev/null"]).env("SHELL", "/bin/sh");
        command.env("RUN", format!("{} run --endpoint {} --", program().display(), admin(root, 1)));
        command.env("RINGWAY_SECRET_FILE", root.join("secret")).env("ROOT", root).env("ENGINE", engine);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().ok().map(Self)
    }

    fn press(&mut self, keys: &str) {
        self.0.stdin.as_mut().expect("a pipe").write_all(keys.as_bytes()).expect("typed");
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _has_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// On a terminal, the engine got /dev/null as its input, and ended at once.
#[test]
fn the_engine_has_the_terminal_and_gives_it_back() {
    let Place { root, .. } = &Place::new();
    let _fleet = with_markers(root, 1);
    let line = r#"$RUN sh -c "$ENGINE"; code=$?; read line; echo "$code $line" >> $ROOT/got"#;
    let Some(mut terminal) =
        Terminal::open(root, line, r#"while read line; do echo "$line" >> $ROOT/got; done"#)
    else {
        return support::skip("script, for a terminal");
    };
    terminal.press("one\n");
    until_got(root, "one");
    // Ctrl-Z, and then Ctrl-C.
    terminal.press("\x1atwo\n");
    until_got(root, "one two");
    terminal.press("\x03");
    until_said(root, "the engine has ended");
    terminal.press("back\n");
    until_got(root, "one two 130 back");

    fs::remove_file(root.join("got")).expect("there");
    let terminal = Terminal::open(root, r#"exec env --default-signal=HUP $RUN sh -c "$ENGINE""#, NOTING);
    until_got(root, "up");
    send_signal(text(root, "runner").trim().parse().expect("a number"), libc::SIGHUP);
    until_got(root, "up HUP");
    drop(terminal);
    until_got(root, "up HUP TERM");
}

/// After a change of the secret, each runner ended at the next restart of its node, and nothing had warned.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_runner_warns_of_a_refused_token_and_takes_a_new_one() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 1);
    let (token, old) = (root.join("token"), root.join("old"));
    fs::copy(root.join("secret"), &token).expect("copied");
    let with_token = |script| {
        let mut command = run_as(ringway(), root, 1, &["--", "sh", "-c", script]);
        command.env("RINGWAY_SECRET_FILE", &token);
        start_as(command, root)
    };
    let mut runner = with_token(NOTING);
    until_got(root, "up");
    fs::rename(secret(root, "other"), &old).expect("renamed");
    fs::copy(&old, &token).expect("copied");
    until_said(root, "the engine will not start after a restart of the node");
    let status = |fleet: &super::asked::Asked| {
        let output = fleet.run(1, &["status"]);
        printed(&output) + &errors(&output)
    };
    until("the node names the file", || status(&fleet).contains("/token\" is refused"));
    fleet.stop(1);
    fleet.start(1);
    until("the engine is missed", || status(&fleet).contains("no engine runs"));
    until_got(root, "up TERM");
    fs::copy(root.join("secret"), &token).expect("copied");
    until_got(root, "up TERM up");
    until("the problems end", || {
        !status(&fleet).contains("engine runs:") && !status(&fleet).contains("/token\" is refused")
    });

    fs::copy(&old, &token).expect("copied");
    assert_eq!(
        runner.end(libc::SIGTERM).code(),
        Some(0),
        "the last cut needs no token: {}",
        text(root, "said")
    );
    assert_eq!(with_token("true").wait().code(), Some(4));
}
