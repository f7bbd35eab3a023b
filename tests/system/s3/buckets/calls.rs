//! Calls with which the tests fill, read and restore buckets.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Output;
use std::thread::sleep;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::s3::store::Store;
use support::binary::content;
use support::http::Reply;
use support::wait::PATIENCE;

/// Keys of a bucket, each with its content and its content type.
pub type Keys = BTreeMap<String, (Vec<u8>, String)>;

/// Returns a second that follows all earlier calls, and precedes all later ones.
pub fn moment() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    let next = Duration::from_secs(now.as_secs() + 1);
    sleep(next - now + Duration::from_millis(5));
    text_of(UNIX_EPOCH + next)
}

pub fn text_of(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

impl Store {
    /// Repeats a request until a node takes it, as an SDK does.
    #[track_caller]
    pub fn insist(&self, node: u64, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Reply {
        self.fleet.wait_some(line, |_| {
            let request =
                headers.iter().fold(self.request(node, line), |all, (name, value)| all.with(name, value));
            request.try_send(body, PATIENCE).ok().filter(|reply| ![409, 500, 503].contains(&reply.status))
        })
    }

    /// Puts a key whose content and content type are made from a seed.
    #[track_caller]
    pub fn put(&self, node: u64, path: &str, seed: u64, bytes: usize) {
        let kind = format!("type/{seed}");
        self.insist(node, &format!("PUT /{path}"), &[("content-type", &kind)], &content(seed, bytes))
            .succeeded();
    }

    /// Returns the keys of a bucket, or `None` if it does not exist.
    #[track_caller]
    pub fn keys(&self, node: u64, bucket: &str) -> Option<Keys> {
        let listed = self.insist(node, &format!("GET /{bucket}?list-type=2"), &[], b"");
        if listed.error() == "404 NoSuchBucket" {
            return None;
        }
        let read = |key: String| {
            let reply = self.insist(node, &format!("GET /{bucket}/{key}"), &[], b"").succeeded();
            let kind = reply.header("content-type").unwrap_or_default().to_owned();
            (key, (reply.body, kind))
        };
        Some(listed.succeeded().all("Key").into_iter().map(read).collect())
    }

    /// Runs a command whose words are separated by spaces.
    pub fn run(&self, node: u64, line: &str) -> Output {
        self.fleet.run(node, &Vec::from_iter(line.split(' ')))
    }

    /// Runs such a command, which has to succeed, and returns its report.
    #[track_caller]
    pub fn told(&self, node: u64, line: &str) -> Value {
        self.fleet.told(node, &Vec::from_iter(line.split(' ')))
    }

    /// Returns the row of a bucket in `bucket list`.
    #[track_caller]
    pub fn row(&self, node: u64, bucket: &str) -> Value {
        self.told(node, &format!("bucket list {bucket}"))["buckets"][0].take()
    }

    /// Makes a bucket with keys of each way of storing, and returns them with their time.
    #[track_caller]
    pub fn fill(&self, node: u64, bucket: &str) -> (Keys, String) {
        self.insist(node, &format!("PUT /{bucket}"), &[], b"").succeeded();
        let sizes = [("empty", 0), ("small", 100), ("t/middle", 70_000), ("t/large", 1_200_000), ("same", 9)];
        for ((key, bytes), seed) in sizes.into_iter().zip(1..) {
            self.put(node, &format!("{bucket}/{key}"), seed, bytes);
        }
        (self.keys(node, bucket).expect("it was made"), moment())
    }

    /// Overwrites two keys of such a bucket, deletes two, and adds one.
    #[track_caller]
    pub fn spoil(&self, node: u64, bucket: &str) {
        for (key, seed) in [("small", 11), ("t/large", 12), ("t/new", 13)] {
            self.put(node, &format!("{bucket}/{key}"), seed, 20_000);
        }
        for key in ["empty", "t/middle"] {
            self.insist(node, &format!("DELETE /{bucket}/{key}"), &[], b"").succeeded();
        }
    }

    /// Returns the file of the kept version with this size on a node, once that has it.
    #[track_caller]
    pub fn kept_file(&self, node: u64, bytes: u64) -> PathBuf {
        self.fleet.wait_some("the node has the kept version", |fleet| {
            let entries = fs::read_dir(fleet.segments(node).join(".ringway-puts/versions")).ok()?;
            let mut files = entries.flatten().map(|entry| entry.path());
            files.find(|file| file.metadata().is_ok_and(|facts| facts.len() == bytes))
        })
    }

    /// Lets node 1 plan a restore of `lake` into a target, as the command does. Returns the plan.
    #[track_caller]
    pub fn plan(&self, at: &str, target: &str) -> Value {
        let time = humantime::parse_rfc3339(at).expect("a time").duration_since(UNIX_EPOCH);
        let seconds = time.expect("after 1970").as_secs();
        let order = json!({"bucket": "lake", "target": target, "at": seconds, "words": "10m"});
        let planned =
            self.step_until_past(&["planning"], &json!({"job": format!("{target}-{at}"), "order": order}));
        assert_eq!(planned["phase"], "planned", "{planned}");
        planned
    }

    /// Confirms or declines such a plan, and returns the result.
    #[track_caller]
    pub fn decide(&self, planned: &Value, target: &str, confirmed: bool) -> Value {
        let at = text_of(UNIX_EPOCH + Duration::from_secs(planned["at"].as_u64().expect("a number")));
        let step = json!({"job": format!("{target}-{at}"), "node": planned["node"], "confirmed": confirmed});
        self.step_until_past(&["planned", "restoring"], &step)
    }

    fn step_until_past(&self, phases: &[&str], step: &Value) -> Value {
        self.fleet.wait_some("the restore is in its next phase", |fleet| {
            let (status, answer) =
                fleet.ask(1, "POST /v1/buckets/restore", &step.to_string(), PATIENCE).expect("it runs");
            assert_eq!(status, 200, "{answer}");
            phases.iter().all(|phase| answer["phase"] != *phase).then_some(answer)
        })
    }

    /// Deletes a bucket with its keys.
    #[track_caller]
    pub fn remove(&self, node: u64, bucket: &str) {
        for key in self.keys(node, bucket).expect("it exists").keys() {
            self.done(node, &format!("DELETE /{bucket}/{key}"), b"");
        }
        self.done(node, &format!("DELETE /{bucket}"), b"");
    }
}
