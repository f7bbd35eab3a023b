//! Sends requests to the nodes of a cluster, over HTTP or with a command of the binary, from the network of each node.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use ringway::admin::access::admin_token;
use serde_json::{Value, json};

use crate::cluster::space::Space;
use crate::processes::{config, segments};
use support::binary::{both_outputs, json, ringway};
use support::http::{NoReply, try_exchange};
use support::wait::{PATIENCE, until_or_tell};

/// Time for the answer to a change after its time-out. A writer then gives up a node that is frozen.
const ANSWER_TIME: Duration = Duration::from_secs(30);

/// Addresses and credentials for requests to the nodes of one cluster.
pub struct Asked {
    pub root: PathBuf,
    pub secret: PathBuf,
    token: String,
    pub admin: Vec<SocketAddr>,
    /// Network namespaces: none, or one for each node.
    spaces: Vec<Space>,
}

/// Reason why a change was not acknowledged: the status of the answer (0 without an answer) and its text.
#[derive(Debug)]
pub struct Unacknowledged {
    pub status: u16,
    pub why: String,
}

impl Unacknowledged {
    /// Whether the answer tells the caller how to continue: the change never happened, or a retry is safe.
    pub fn says_what_to_do(&self) -> bool {
        says_what_to_do(&self.why)
    }
}

/// Whether the text is one of the two answers of a node that has reached no leader in time.
pub fn says_what_to_do(why: &str) -> bool {
    why.contains("no leader was reached in time") || why.contains("asking again is safe")
}

pub fn index(number: u64) -> usize {
    usize::try_from(number).expect("few") - 1
}

impl Asked {
    pub fn new(root: &Path, secret: PathBuf, admin: Vec<SocketAddr>, spaces: Vec<Space>) -> Self {
        let token = admin_token(&fs::read_to_string(&secret).expect("made")).expect("a secret");
        Self { root: root.to_owned(), secret, token, admin, spaces }
    }

    pub fn numbers(&self) -> RangeInclusive<u64> {
        1..=self.admin.len() as u64
    }

    /// Returns the numbers of all nodes except one.
    pub fn others(&self, one: u64) -> impl Iterator<Item = u64> + use<> {
        self.numbers().filter(move |other| *other != one)
    }

    /// Returns the folder of a node's segments.
    pub fn segments(&self, number: u64) -> PathBuf {
        segments(&self.root, number)
    }

    /// Returns the path of a node's configuration file.
    pub fn config(&self, number: u64) -> PathBuf {
        config(&self.root, number)
    }

    /// Returns the standard error of a node, from all of its starts.
    pub fn log(&self, number: u64) -> String {
        fs::read_to_string(self.root.join(format!("node-{number}/log"))).unwrap_or_default()
    }

    /// Returns a command of the binary that runs in the node's network.
    pub fn command(&self, number: u64) -> Command {
        self.spaces.get(index(number)).map_or_else(ringway, |space| space.command(&ringway()))
    }

    /// Sends one request. Returns the status and the document of the answer.
    pub fn ask(&self, number: u64, request: &str, body: &str, within: Duration) -> io::Result<(u16, Value)> {
        let at = self.admin[index(number)];
        let whole = format!(
            "{request} HTTP/1.1\r\nHost: {at}\r\nAuthorization: Bearer {}\r\nContent-Length: {}\r\n\r\n{body}",
            self.token,
            body.len()
        );
        match self.spaces.get(index(number)) {
            None => converse(at, &whole, within),
            Some(space) => space.inside(|| converse(at, &whole, within)),
        }
    }

    /// Returns a node's status, if it answers.
    pub fn status(&self, number: u64) -> Option<Value> {
        let (status, document) = self.ask(number, "GET /v1/status", "", PATIENCE).ok()?;
        (status == 200).then_some(document)
    }

    /// Returns the state of a node's Raft group for the shard, if it answers.
    pub fn group(&self, number: u64) -> Option<Value> {
        let status = self.status(number)?;
        status["groups"].as_array()?.iter().find(|group| group["group"] == 1).cloned()
    }

    pub fn is_ready(&self, number: u64) -> bool {
        self.ask(number, "GET /readyz", "", PATIENCE).is_ok_and(|(status, _)| status == 200)
    }

    /// Returns the node that reports to lead the shard. If several do, the one in the highest term counts.
    pub fn leader(&self) -> Option<u64> {
        let groups = self.numbers().filter_map(|number| Some((number, self.group(number)?)));
        let leading =
            groups.filter(|(number, group)| group["role"] == "leader" && group["leader"] == *number);
        leading.max_by_key(|(_, group)| group["term"].as_u64()).map(|(number, _)| number)
    }

    /// Waits for a leader.
    #[track_caller]
    pub fn wait_leader(&self) -> u64 {
        self.wait_some("somebody leads", Self::leader)
    }

    /// Registers a file that exists at a node. Waits for the commit for at most `within`.
    pub fn register(&self, number: u64, path: &str, within: Duration) -> Result<(), Unacknowledged> {
        self.register_to(number, path, "committed", within)
    }

    /// Registers a file, and waits for at most `within` until it has the durability.
    pub fn register_to(
        &self,
        number: u64,
        path: &str,
        durability: &str,
        within: Duration,
    ) -> Result<(), Unacknowledged> {
        self.register_in(number, 0, path, durability, within)
    }

    /// Registers a file of any shard, as `register_to` does.
    pub fn register_in(
        &self,
        number: u64,
        shard: u64,
        path: &str,
        durability: &str,
        within: Duration,
    ) -> Result<(), Unacknowledged> {
        let body = json!({
            "shard": shard, "kind": "register", "paths": [path], "durability": durability,
            "timeout_millis": u64::try_from(within.as_millis()).expect("short"),
        });
        let none = |error: io::Error| Unacknowledged { status: 0, why: error.to_string() };
        let answered = self.ask(number, "POST /v1/change", &body.to_string(), within + ANSWER_TIME);
        match answered.map_err(none)? {
            (200, document) if document["reached"] == true => Ok(()),
            (status, document) => Err(Unacknowledged { status, why: document["error"].to_string() }),
        }
    }

    /// Runs a command of the binary that asks a node or changes it.
    pub fn run(&self, number: u64, args: &[&str]) -> Output {
        let mut command = self.command(number);
        command.args(args).arg("--endpoint").arg(self.admin[index(number)].to_string());
        command.arg("--secret-file").arg(&self.secret).output().expect("it runs")
    }

    /// Runs `ringway register` for a file that exists at a node.
    pub fn register_by_command(&self, number: u64, path: &str, seconds: u32) -> Output {
        self.run(number, &["register", "--timeout", &seconds.to_string(), path])
    }

    /// Runs a command as `run` does, with its output in JSON.
    pub fn run_json(&self, number: u64, args: &[&str]) -> Output {
        self.run(number, &[args, &["-o", "json"]].concat())
    }

    /// Runs a command that has to succeed, and returns its report.
    #[track_caller]
    pub fn told(&self, number: u64, args: &[&str]) -> Value {
        let output = self.run_json(number, args);
        assert!(output.status.success(), "{args:?}: {}\n{}", both_outputs(&output), self.log(number));
        json(&output)
    }

    /// Repeats a command until it succeeds.
    #[track_caller]
    pub fn retry(&self, what: &str, number: u64, args: &[&str]) {
        self.wait(what, |fleet| fleet.run(number, args).status.success());
    }

    /// Repeats a command, whose words are separated by spaces, until it succeeds.
    #[track_caller]
    pub fn retry_line(&self, number: u64, line: &str) {
        self.retry(line, number, &Vec::from_iter(line.split(' ')));
    }

    /// Waits until another node leads.
    #[track_caller]
    pub fn wait_other_leader(&self, before: u64) {
        self.wait("another one leads", |fleet| fleet.leader().is_some_and(|now| now != before));
    }

    /// Waits for a condition. Fails with the state of all nodes if the time is over.
    #[track_caller]
    pub fn wait(&self, what: &str, mut done: impl FnMut(&Self) -> bool) {
        let tell = |number| {
            let log = self.log(number);
            let last: Vec<_> = log.lines().rev().take(20).collect();
            let last: String = last.into_iter().rev().map(|line| format!("{line}\n")).collect();
            let stands = self
                .status(number)
                .map(|status| format!("{}\n{}\n{}", status["not_ready"], status["groups"], status["shards"]));
            format!("node {number}: {}\n{last}", stands.as_deref().unwrap_or("no answer"))
        };
        until_or_tell(what, || done(self), || self.numbers().map(tell).collect());
    }

    /// Waits as `wait` does until `look` returns a value, and returns it.
    #[track_caller]
    pub fn wait_some<T>(&self, what: &str, mut look: impl FnMut(&Self) -> Option<T>) -> T {
        let mut found = None;
        self.wait(what, |fleet| {
            found = look(fleet);
            found.is_some()
        });
        found.expect("the wait ends with a value")
    }

    /// Waits until every node is ready.
    #[track_caller]
    pub fn all_ready(&self) {
        self.wait("all are ready", |fleet| fleet.numbers().all(|number| fleet.is_ready(number)));
    }

    /// Waits until every node has installed all entries that any node knows to be committed.
    #[track_caller]
    pub fn at_rest(&self) {
        self.all_ready();
        self.wait("all have installed the same", |fleet| {
            let of = |number| Some(fleet.status(number)?["shards"][0].clone());
            let all: Option<Vec<Value>> = fleet.numbers().map(of).collect();
            let Some(all) = all else { return false };
            let most = all.iter().filter_map(|shard| shard["committed"].as_u64()).max();
            all.iter().all(|shard| shard["installed"].as_u64() == most && shard["missing"] == 0)
        });
    }
}

fn converse(at: SocketAddr, request: &str, within: Duration) -> io::Result<(u16, Value)> {
    let reply = try_exchange(at, request.as_bytes(), within)
        .map_err(|(NoReply::NotSent(error) | NoReply::Lost(error))| error)?;
    let unparsed = |_| io::Error::other(format!("not an answer: {}\n{}", reply.head, reply.text()));
    Ok((reply.status, serde_json::from_slice(&reply.body).map_err(unparsed)?))
}
