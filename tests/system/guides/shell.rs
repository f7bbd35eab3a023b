//! A shell that runs the commands of one page.
//!
//! The shell has namespaces of its own. So the ports of the page are free, its mounts are private, and its processes
//! end with it.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use support::binary::program;
use support::wait::{PATIENCE, until_some};
use tempfile::TempDir;

use super::output::Output;
use super::page::{Run, Step};

/// Gives the loopback device the addresses that the pages use for three hosts.
const NETWORK: &str = "ip link set lo up && ip address add 10.0.0.1/24 dev lo";
/// Gives the working directory a file system of its own. The pages show nodes whose disk has room, and the host's disk
/// may be so full that the nodes report it.
const DISK: &str = r#"mount -t tmpfs -o size=8g,mode=755 tmpfs "$HOME" && cd "$HOME""#;
/// Pause before a command is repeated. The nodes need the cores of a busy machine.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Shell {
    bash: Child,
    /// Folder with the working directory, and with the files of each command.
    dir: TempDir,
    commands_count: u32,
}

impl Shell {
    /// Starts a shell in an empty folder. Returns what the machine lacks, if that or one of the programs is missing.
    pub(super) fn start(programs: &[&str]) -> Result<Self, String> {
        let dir = tempfile::tempdir().expect("a directory");
        let work = dir.path().join("work");
        fs::create_dir(&work).expect("made");
        let bash = |script: &str| {
            let mut command = Command::new("unshare");
            // Without the right to make the other namespaces, those in a user namespace may be allowed.
            if !fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
                command.args(["--user", "--map-root-user"]);
            }
            command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "bash", "-c", script]);
            let (program, path) = (program(), env::var("PATH").unwrap_or_default());
            let path = format!("{}:{path}:/usr/sbin:/sbin", program.parent().expect("a folder").display());
            command.current_dir(&work).env_clear().env("PATH", path).env("HOME", &work);
            command.env("AWS_EC2_METADATA_DISABLED", "true");
            command
        };
        let tried = bash(&format!("{NETWORK} && {DISK} && hash bash {}", programs.join(" "))).output();
        let tried = tried.map_err(|error| format!("unshare ({error})"))?;
        if !tried.status.success() {
            return Err(format!(
                "namespaces or programs ({})",
                String::from_utf8_lossy(&tried.stderr).trim()
            ));
        }
        let mut command = bash(&format!("{NETWORK} && {DISK} && exec bash"));
        let bash = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it has just run");
        Ok(Self { bash, dir, commands_count: 0 })
    }

    /// Runs a command, and returns how its result differs from the page.
    pub(super) fn follow(&mut self, step: &Step) -> Result<(), String> {
        let Step { command, run, shown, .. } = step;
        let begun = Instant::now();
        let mut code =
            self.run(&if *run == Run::InBackground { format!("{command} &") } else { command.clone() });
        loop {
            let output = Output { standard: self.read("output"), errors: self.read("errors") };
            let is_right = code == step.code && output.is(shown);
            if is_right || *run == Run::Once || begun.elapsed() > PATIENCE {
                let told = format!("$ {command}\n{}{}", output.standard, output.errors);
                println!("{}", told.trim_end());
                if is_right {
                    return Ok(());
                }
                let (wanted, shown) = (step.code, shown.join("\n"));
                return Err(format!("{told}\nThe exit code is {code}. The page has {wanted}, and:\n{shown}"));
            }
            thread::sleep(PAUSE);
            if *run == Run::Repeated {
                code = self.run(command);
            }
        }
    }

    /// Returns the exit code of a command. Each command has its own files, as its processes may go on writing to them.
    fn run(&mut self, command: &str) -> i32 {
        self.commands_count += 1;
        fs::write(self.path("command"), command).expect("written");
        let [script, output, errors, code] =
            ["command", "output", "errors", "code"].map(|kind| self.path(kind));
        let line = format!(". {script:?} </dev/null >{output:?} 2>{errors:?}; echo $? >{code:?}\n");
        self.bash.stdin.as_mut().expect("a pipe").write_all(line.as_bytes()).expect("the shell runs");
        until_some(command, || self.read("code").strip_suffix('\n')?.parse().ok())
    }

    /// Returns the path of a file of the last command.
    fn path(&self, kind: &str) -> PathBuf {
        self.dir.path().join(format!("{}.{kind}", self.commands_count))
    }

    fn read(&self, kind: &str) -> String {
        fs::read_to_string(self.path(kind)).unwrap_or_default()
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // A shell that hangs does not notice the end of its input.
        if thread::panicking() {
            let _ = self.bash.kill();
        }
        let _ = self.bash.wait();
    }
}
