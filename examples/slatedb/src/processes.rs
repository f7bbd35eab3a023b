//! Three processes of this program on the loopback interface.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};

use support::ports;
use support::wait::PATIENCE;
use tempfile::TempDir;

use crate::Result;

/// The processes. A drop kills them and removes their data.
pub struct Cluster {
    pub nodes: Vec<Process>,
    addresses: Vec<SocketAddr>,
    secret: String,
    folder: TempDir,
}

impl Cluster {
    pub fn start() -> Result<Self> {
        let mut random = [0; 32];
        File::open("/dev/urandom")?.read_exact(&mut random)?;
        let secret = random.map(|byte| format!("{byte:02x}")).concat();
        let mut cluster =
            Self { nodes: Vec::new(), addresses: ports::addresses(3), secret, folder: TempDir::new()? };
        cluster.nodes = (0..3).map(|index| cluster.spawn(index)).collect::<Result<_>>()?;
        for node in &cluster.nodes {
            node.lines_until("done")?;
        }
        Ok(cluster)
    }

    /// Starts a killed process again, with its data.
    pub fn restart(&mut self, index: usize) -> Result {
        ports::until_free(self.addresses[index]);
        self.nodes[index] = self.spawn(index)?;
        self.nodes[index].lines_until("done").map(drop)
    }

    fn spawn(&self, index: usize) -> Result<Process> {
        let id = (index + 1).to_string();
        let mut child = Command::new(std::env::current_exe()?)
            .args(["node", &id])
            .arg(self.folder.path().join(&id))
            .args(self.addresses.iter().map(SocketAddr::to_string))
            .env("SECRET", &self.secret)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let (output, (sender, lines)) =
            (BufReader::new(child.stdout.take().expect("a pipe")), mpsc::channel());
        std::thread::spawn(move || {
            output.lines().map_while(std::io::Result::ok).try_for_each(|line| sender.send(line))
        });
        Ok(Process { id, child, lines })
    }
}

/// Process that runs `node::run`.
pub struct Process {
    id: String,
    child: Child,
    lines: Receiver<String>,
}

impl Process {
    /// Sends SIGKILL, and returns the lines that were not read yet.
    pub fn kill(&mut self) -> Result<Vec<String>> {
        if let Some(status) = self.child.try_wait()? {
            return Err(format!("node {} has ended by itself: {status}", self.id).into());
        }
        self.child.kill()?;
        self.child.wait()?;
        Ok(self.lines.iter().collect())
    }

    pub fn send(&self, command: &str) -> Result {
        Ok(writeln!(self.child.stdin.as_ref().expect("a pipe"), "{command}")?)
    }

    /// Runs a command that has to succeed, and returns its lines.
    pub fn ask(&self, command: &str) -> Result<Vec<String>> {
        self.send(command)?;
        self.lines_until("done").map_err(|error| format!("{command}: {error}").into())
    }

    pub fn line(&self) -> Result<String> {
        self.lines
            .recv_timeout(PATIENCE)
            .map_err(|error| format!("node {} does not answer: {error}", self.id).into())
    }

    /// Returns the lines before the end of an answer, which has to be `end`.
    pub fn lines_until(&self, end: &str) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        loop {
            match self.line()?.as_str() {
                line if line == end => return Ok(lines),
                line @ ("done" | "fenced") => {
                    return Err(format!("node {} is {line}, not {end}", self.id).into());
                }
                line => lines.push(line.to_owned()),
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}
