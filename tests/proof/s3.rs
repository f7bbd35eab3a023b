//! Clients of S3. They are threads of the driver, so they outlive every node and reach both sides of a partition.
//!
//! Each key is a register. Its value is in the content of its object, and a key without an object has the value 0.
//!
//! `attempts` sends and repeats the requests. `chores` and `past` have the calls that only the rehearsal makes.

mod attempts;
mod chores;
mod past;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use md5::{Digest, Md5};
use support::history::{Call, Op};
use support::s3::hex;

use crate::balancer::Balancer;
use crate::clients::KEY_NANOS;
use crate::endpoints::{DURING_FAULT, Endpoints, Message, Outcome, SUCCEEDED, UNKNOWN, unquoted};
use crate::history::{Evidence, History};
use crate::notes::{PART_BYTES, Swap, TWO_PARTS, file_bytes, now, object, object_path, sized};
use support::chance::Chance;

pub use chores::{CHORES, LARGE_CALLS};
pub use past::Contents;

/// Number of clients. Some stay at healthy nodes while the others wait for a node with a fault.
pub const CLIENTS: u64 = 9;
/// Distances of the keys that the clients share at a time from a multiple of 100. These keys are in one folder.
const KEYS: [u64; 3] = [0, 7, 14];
/// First shared key. All values are smaller.
const FIRST_KEY: u64 = 4_000_000_000_000_000_000;
/// Size above which an endpoint streams a body, and cannot repeat its request.
const STREAMED_BYTES: usize = 512 << 10;
/// Kind of call that only some clients make.
const BEGUN_WITH_CONDITION: &str = "upload begun with a condition";
/// Kinds of call that have to succeed in each run.
pub const KINDS: [&str; 11] = [
    "put",
    "put with If-Match",
    "put with If-None-Match",
    "get",
    "get above 512 KiB",
    "list",
    "delete",
    "delete with If-Match",
    "copy",
    "completion",
    BEGUN_WITH_CONDITION,
];

/// Content of a key. The default means that the key has no object.
#[derive(Clone, Default)]
struct Version {
    value: u64,
    tag: String,
}

/// Client with one call at a time.
pub struct Client<'a> {
    endpoints: &'a Endpoints<'a>,
    /// Balancer of the rehearsal. A client that has one acts as an SDK does.
    balancer: Option<&'a Balancer>,
    chance: Chance,
    /// Node that gets the next call.
    node: usize,
    /// Latest value or id that this client has drawn. Its last digit is the number of the client.
    id: u64,
    /// Times at which those attempts of the latest call began whose outcome is unknown.
    doubts: Vec<u64>,
    /// Whether the outcome of the latest call is `Outcome::Declined`.
    was_declined: bool,
}

impl Version {
    /// Returns the header that requires this version, its usual spelling, and its value.
    fn condition(&self) -> (&'static str, &'static str, String) {
        match self.value {
            0 => ("if-none-match", "If-None-Match", "*".to_owned()),
            _ => ("if-match", "If-Match", format!("\"{}\"", self.tag)),
        }
    }
}

/// Returns whether a request copies from another bucket, which may be in another shard.
fn copies_between_buckets(message: &Message) -> bool {
    let source = message.headers.iter().find(|(name, _)| *name == "x-amz-copy-source");
    source.is_some_and(|(_, source)| source.split('/').nth(1) != message.line.split('/').nth(1))
}

impl<'a> Client<'a> {
    /// Returns the client with a number below 10.
    pub fn new(endpoints: &'a Endpoints<'a>, number: u64, seed: u64) -> Self {
        let node = 1 + number as usize % endpoints.addresses.len();
        let chance = Chance(seed.wrapping_mul(10).wrapping_add(number));
        Self { endpoints, balancer: None, chance, node, id: number, doubts: Vec::new(), was_declined: false }
    }

    /// Returns a client that goes to ready nodes only, and repeats its calls.
    pub fn behind(self, balancer: &'a Balancer) -> Self {
        Self { balancer: Some(balancer), ..self }
    }

    /// Returns whether the bucket exists now.
    pub fn create_bucket(&mut self, bucket: &str) -> bool {
        matches!(self.send(&Message::new("bucket", format!("PUT /{bucket}"), Vec::new())), Outcome::Done(_))
    }

    /// Makes calls until the flag is set.
    pub fn run(&mut self, is_stopping: &AtomicBool) {
        let mut known = KEYS.map(|_| (0, Version::default()));
        while !is_stopping.load(Relaxed) {
            self.chance.sleep(100);
            if self.chance.below(20) == 0 {
                self.change_node();
            }
            let index = self.chance.below(KEYS.len());
            let key = FIRST_KEY + now() / KEY_NANOS * 100 + KEYS[index];
            let last = if known[index].0 == key { known[index].1.clone() } else { Version::default() };
            let expected = (self.chance.below(3) > 0).then_some(&last);
            let seen = match self.chance.below(100) {
                0..4 => self.put_own().and_then(|source| self.copy(source, key, expected)),
                4..8 => {
                    let value =
                        if self.chance.below(12) == 0 { self.new_id() + TWO_PARTS } else { self.new_value() };
                    self.upload(key, expected, value)
                }
                8..33 => {
                    let value = self.new_value();
                    self.put(key, expected, value)
                }
                33..45 => {
                    let message =
                        Message::new("delete", format!("DELETE {}", self.endpoints.target(key)), Vec::new());
                    self.change(key, expected.filter(|last| last.value != 0), message, Version::default())
                }
                45..55 => self.list(key),
                55..57 if self.balancer.is_some() => self.put_empty(key),
                _ => self.get(key),
            };
            known[index] = (key, seen.unwrap_or(last));
        }
    }

    /// Gets a key at one node. Returns whether the node has answered.
    pub fn read_at(&mut self, node: usize, key: u64) -> bool {
        self.node = node;
        self.get(key).is_some()
    }
}

// Each call returns the version that it has learned.
impl Client<'_> {
    fn put(&mut self, key: u64, expected: Option<&Version>, value: u64) -> Option<Version> {
        let body = object(value);
        let version = self.announce(value, hex(&Md5::digest(&body)));
        self.change(
            key,
            expected,
            Message::new("put", format!("PUT {}", self.endpoints.target(key)), body),
            version,
        )
    }

    /// Puts an object that stays, under its value as the key. Each later power cut checks its files.
    fn put_own(&mut self) -> Option<Version> {
        let (to, began) = (self.new_value(), now());
        let version = self.put(to, None, to)?;
        let (ended, is_applied) = (now(), Some(true));
        let swap =
            Swap { key: to, from: 0, to, began, ended, is_applied, is_on_majority: true, is_object: true };
        self.endpoints.history.lock().swaps.insert(to, swap);
        Some(version)
    }

    /// Copies an object that stays. It is copied once, so its value is new for the key.
    fn copy(&mut self, source: Version, key: u64, expected: Option<&Version>) -> Option<Version> {
        let mut message = Message::new("copy", format!("PUT {}", self.endpoints.target(key)), Vec::new());
        message.headers.push(("x-amz-copy-source", self.endpoints.target(source.value)));
        self.change(key, expected, message, source)
    }

    /// Uploads a value in parts. Each step goes to a node of its own choice.
    fn upload(&mut self, key: u64, expected: Option<&Version>, value: u64) -> Option<Version> {
        let target = self.endpoints.target(key);
        let uploads = &self.endpoints.uploads;
        uploads.lock().expect("no client panics with the lock").insert(self.id % 10, target.clone());
        let mut begin = Message::new("upload begun", format!("POST {target}?uploads="), Vec::new());
        // minio-go sends its condition only with the beginning.
        let early = expected.filter(|_| self.chance.below(2) == 0).map(Version::condition);
        let has_condition = early.is_some();
        if let Some((header, _, text)) = early {
            begin.headers.push((header, text));
            BEGUN_WITH_CONDITION.clone_into(&mut begin.kind);
        }
        let mut done = None;
        if let Outcome::Done(begun) = self.send(&begin) {
            let id = begun.all("UploadId").concat();
            done = self.complete(key, expected, value, &id, has_condition);
            if done.is_none() && self.was_declined {
                self.wrong(&begin, &format!("the upload {id} is gone"));
            } else if done.is_none() {
                self.abort(&target, &id);
            }
        }
        uploads.lock().expect("no client panics with the lock").remove(&(self.id % 10));
        done
    }

    fn abort(&mut self, target: &str, id: &str) {
        self.send(&Message::new("upload aborted", format!("DELETE {target}?uploadId={id}"), Vec::new()));
    }

    fn complete(
        &mut self,
        key: u64,
        expected: Option<&Version>,
        value: u64,
        id: &str,
        has_condition: bool,
    ) -> Option<Version> {
        let (body, mut digests, mut listed) = (object(value), Vec::new(), String::new());
        for (part, number) in body.chunks(PART_BYTES).zip(1..) {
            self.change_node();
            let line = format!("PUT {}?partNumber={number}&uploadId={id}", self.endpoints.target(key));
            let kind = if number == 1 { "first part" } else { "further part" };
            let Outcome::Done(_) = self.send(&Message::new(kind, line, part.to_vec())) else { return None };
            let digest = Md5::digest(part);
            listed += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", hex(&digest));
            digests.extend_from_slice(&digest);
        }
        self.change_node();
        let tag = format!("{}-{}", hex(&Md5::digest(&digests)), body.len().div_ceil(PART_BYTES));
        let (version, line) =
            (self.announce(value, tag), format!("POST {}?uploadId={id}", self.endpoints.target(key)));
        let body = format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>");
        let message = Message { has_condition, ..Message::new("completion", line, body.into()) };
        self.change(key, expected, message, version)
    }

    /// Sends a request that gives a key a new version, if it has the expected one.
    fn change(
        &mut self,
        key: u64,
        expected: Option<&Version>,
        mut message: Message,
        new: Version,
    ) -> Option<Version> {
        let has_token = expected.is_some() || message.kind == "completion";
        if let Some((header, name, text)) = expected.map(Version::condition) {
            message.headers.extend((!message.has_condition).then_some((header, text)));
            message.kind += &format!(" with {name}");
        }
        let began = now();
        let outcome = self.send_change(&mut message, has_token);
        let was_repeated = !self.doubts.is_empty();
        let (from, to) = (expected.map(|version| version.value), new.value);
        // Each attempt is a write of its own, but the attempts with one token take effect once.
        if has_token {
            self.doubts.truncate(usize::from(!matches!(outcome, Outcome::Done(_))));
        }
        if self.has_ended_attempts(&outcome) {
            // An attempt without an effect cannot be told from one that commits just before the successful one.
            for _ in std::mem::take(&mut self.doubts) {
                self.note(key, began, Op::Write { to, is_certain: true });
            }
        }
        let doubt =
            from.map_or(Op::Write { to, is_certain: false }, |from| Op::Swap { from, to, is_applied: None });
        self.doubts.iter().for_each(|began| self.note(key, *began, doubt));
        let op = match (&outcome, from) {
            (Outcome::Done(_), None) => Op::Write { to, is_certain: true },
            // The last release also lets the conditional deletion of an absent key succeed.
            (Outcome::Done(_), Some(_)) if to == 0 && began < self.endpoints.history.lock().older_until => {
                doubt
            }
            (Outcome::Done(_), Some(from)) => Op::Swap { from, to, is_applied: Some(true) },
            (Outcome::Refused, Some(from)) => Op::Swap { from, to, is_applied: Some(false) },
            (Outcome::Absent, Some(1..)) => Op::Read(0),
            (Outcome::Refused | Outcome::Absent, _) => {
                return self.wrong(&message, "no condition explains its refusal");
            }
            (Outcome::Nothing | Outcome::Unknown | Outcome::Declined(_), _) => {
                // The last reads have to cover this key too.
                self.endpoints.history.lock().registers.entry(key).or_default();
                return None;
            }
        };
        self.note(key, began, op);
        let Outcome::Done(reply) = outcome else { return None };
        let in_body = reply.all("ETag").concat();
        let tag = unquoted(reply.header("etag").unwrap_or(&in_body));
        // A repetition cannot know the tag of a replaced copy from another shard (docs/reference/s3.md).
        let may_lack_tag = was_repeated && copies_between_buckets(&message);
        if tag != new.tag && !(tag.is_empty() && may_lack_tag) {
            return self.wrong(&message, &format!("its answer has the ETag {tag:?}, and not {:?}", new.tag));
        }
        if to != 0 {
            self.endpoints.history.lock().applied_at.insert(self.node, began);
        }
        Some(new)
    }

    fn get(&mut self, key: u64) -> Option<Version> {
        let (message, began) =
            (Message::new("get", format!("GET {}", self.endpoints.target(key)), Vec::new()), now());
        let version = match self.send(&message) {
            Outcome::Done(reply) => {
                let tag = unquoted(reply.header("etag").unwrap_or_default());
                let value = self.endpoints.value_of(&tag).filter(|value| object(*value) == reply.body);
                let Some(value) = value else {
                    return self.wrong(&message, "its bytes or its ETag are wrong");
                };
                if reply.body.len() > STREAMED_BYTES {
                    self.endpoints.history.lock().count(&format!("{SUCCEEDED}: get above 512 KiB"), 1);
                }
                Version { value, tag }
            }
            Outcome::Absent => Version::default(),
            Outcome::Refused | Outcome::Declined(_) => {
                return self.wrong(&message, "no condition explains its refusal");
            }
            Outcome::Nothing | Outcome::Unknown => return None,
        };
        self.note(key, began, Op::Read(version.value));
        Some(version)
    }

    /// Lists the keys that the clients share together with this one. The list is a read of each.
    fn list(&mut self, key: u64) -> Option<Version> {
        let line =
            format!("GET /{}?list-type=2&prefix={}%2F{}", self.endpoints.bucket(key), key % 7, key / 100);
        let (message, began) = (Message::new("list", line, Vec::new()), now());
        let reply = match self.send(&message) {
            Outcome::Done(reply) => reply,
            Outcome::Refused | Outcome::Absent | Outcome::Declined(_) => {
                return self.wrong(&message, "no condition explains its refusal");
            }
            Outcome::Nothing | Outcome::Unknown => return None,
        };
        let (paths, tags, mut own) = (reply.all("Key"), reply.all("ETag"), None);
        for listed in KEYS.map(|distance| key / 100 * 100 + distance) {
            let mut version = Version::default();
            if let Some(index) = paths.iter().position(|path| *path == object_path(listed)) {
                let tag = unquoted(&tags[index]);
                let Some(value) = self.endpoints.value_of(&tag) else {
                    return self.wrong(&message, "no client has sent one of its objects");
                };
                version = Version { value, tag };
            }
            self.note(listed, began, Op::Read(version.value));
            own = own.or((listed == key).then_some(version));
        }
        own
    }

    fn new_id(&mut self) -> u64 {
        self.id += 10;
        self.id
    }

    /// Returns a new value. One in 25 has a body that an endpoint streams.
    fn new_value(&mut self) -> u64 {
        if self.balancer.is_some() && self.chance.below(8) == 0 {
            // These sizes, from 32 KiB to 1 MiB, fill the gap between the others.
            let least = (32 << 10) << self.chance.below(5);
            return sized(self.new_id(), least + self.chance.below(least));
        }
        let is_large = self.chance.below(25) == 0;
        let mut ids = std::iter::repeat_with(|| self.new_id());
        ids.find(|id| (file_bytes(*id) > STREAMED_BYTES) == is_large).expect("the ids have no end")
    }

    /// Tells the other clients the ETag of a value, before any node has it.
    fn announce(&self, value: u64, tag: String) -> Version {
        self.endpoints.values.lock().expect("no client panics with the lock").insert(tag.clone(), value);
        Version { value, tag }
    }

    fn note(&self, key: u64, began: u64, op: Op) {
        let call = Call { began, ended: now(), op };
        let mut history = self.endpoints.history.lock();
        history.write(&serde_json::json!([self.node, key, format!("{call:?}")]).to_string());
        history.registers.entry(key).or_default().push(call);
    }

    fn wrong(&self, message: &Message, why: &str) -> Option<Version> {
        let finding = format!("node {}, at {}: {}: {why}", self.node, now(), message.line);
        self.endpoints.history.lock().find(Evidence::History, finding);
        None
    }
}

/// Checks the calls for linearizability, and that enough of them have succeeded and have met a fault.
pub fn check(history: &mut History) {
    history.check_registers();
    if !history.findings.is_empty() {
        return;
    }
    let (faults, kinds) = (history.counted("faults"), KINDS.map(|kind| (format!("{SUCCEEDED}: {kind}"), 1)));
    let totals = [(SUCCEEDED, history.calls / 2), (DURING_FAULT, faults), (UNKNOWN, faults.div_ceil(4))];
    for (row, least) in totals.map(|(row, least)| (row.to_owned(), least)).into_iter().chain(kinds) {
        if history.counted(&row) < least {
            history.find(Evidence::Run, format!("fewer than {least} {row}; give more --calls and --faults"));
        }
    }
}
