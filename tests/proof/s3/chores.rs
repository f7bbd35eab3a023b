//! Calls beside those on the registers: on empty and large objects, on buckets, and on forgotten uploads.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Receiver;

use md5::{Digest, Md5};
use support::http::Reply;
use support::s3::hex;

use super::{Client, Version};
use crate::endpoints::{Message, Outcome, unquoted};
use crate::notes::{EMPTY, object, sized};

const LARGEST_BYTES: usize = 32 << 20;
const EMPTY_PUT: &str = "objects of 0 bytes put";
const BUCKET_USED: &str = "buckets made, used and deleted";
const BUCKET_USED_AGAIN: &str = "buckets made, used and deleted: under a former name";
/// Rows of the table that no rehearsal may lack.
pub const CHORES: [&str; 3] = [EMPTY_PUT, BUCKET_USED, BUCKET_USED_AGAIN];
pub const LARGE_CALLS: [&str; 2] = ["objects of 32 MiB put and read", "objects of 32 MiB uploaded and read"];

impl Client<'_> {
    /// Writes and reads a large object for each order, in one piece and in parts by turns. The last object stays.
    pub fn write_large_objects(&mut self, orders: &Receiver<()>) {
        let mut last = None;
        for ((), row) in orders.iter().zip(LARGE_CALLS.into_iter().cycle()) {
            let key = self.new_id();
            let value = sized(key, LARGEST_BYTES);
            let written = if row == LARGE_CALLS[0] {
                self.put(key, None, value)
            } else {
                self.upload(key, None, value)
            };
            if written.and_then(|_| self.get(key)).is_some() {
                self.endpoints.history.lock().count(row, 1);
            }
            if let Some(key) = last.replace(key) {
                let line = format!("DELETE {}", self.endpoints.target(key));
                self.change(key, None, Message::new("delete", line, Vec::new()), Version::default());
            }
        }
    }

    /// Makes and deletes buckets, and aborts forgotten uploads, until the flag is set.
    pub fn keep_house(&mut self, is_stopping: &AtomicBool) {
        let mut former = None;
        while !is_stopping.load(Relaxed) {
            let id = former.unwrap_or_else(|| self.new_id());
            let is_deleted = self.use_bucket(&format!("temporary-{id}"));
            let mut history = self.endpoints.history.lock();
            history.count(BUCKET_USED, u64::from(is_deleted));
            history.count(BUCKET_USED_AGAIN, u64::from(is_deleted && former.is_some()));
            drop(history);
            former = (is_deleted && former.is_none()).then_some(id);
            self.abort_forgotten();
            self.chance.sleep(2000);
        }
    }

    /// Returns the values of all objects by `BUCKET/KEY`, or `None` if a call fails.
    pub fn list_everything(&mut self) -> Option<BTreeMap<String, u64>> {
        let mut objects = BTreeMap::new();
        for bucket in self.ask("list of buckets", "GET /".to_owned())?.all("Name") {
            let mut after = String::new();
            loop {
                let page = self.ask("list", format!("GET /{bucket}?list-type=2&max-keys=100{after}"))?;
                for (key, tag) in page.all("Key").iter().zip(page.all("ETag")) {
                    // No file has the value 0, so an ETag that no client has computed shows as a difference.
                    objects.insert(
                        format!("{bucket}/{key}"),
                        self.endpoints.value_of(&unquoted(&tag)).unwrap_or(0),
                    );
                    after = format!("&start-after={}", key.replace('/', "%2F"));
                }
                if page.all("IsTruncated") != ["true"] {
                    break;
                }
            }
        }
        Some(objects)
    }

    /// Puts an empty object. The put has no condition, because the checker needs a new value for each swap.
    pub(super) fn put_empty(&mut self, key: u64) -> Option<Version> {
        self.put(key, None, EMPTY).inspect(|_| self.endpoints.history.lock().count(EMPTY_PUT, 1))
    }

    /// Takes a bucket from its creation to its deletion. Returns false after an attempt that may still take effect.
    fn use_bucket(&mut self, bucket: &str) -> bool {
        let value = self.new_value();
        let content = object(value);
        self.announce(value, hex(&Md5::digest(&content)));
        let calls = [
            ("bucket", "PUT", "", "success"),
            ("get", "GET", "/key", "NoSuchKey"),
            ("put", "PUT", "/key", "success"),
            ("bucket deleted", "DELETE", "", "BucketNotEmpty"),
            ("get", "GET", "/key", "success"),
            ("delete", "DELETE", "/key", "success"),
            ("bucket deleted", "DELETE", "", "success"),
            ("put", "PUT", "/key", "NoSuchBucket"),
        ];
        calls.into_iter().all(|(kind, method, key, expected)| {
            let body = if kind == "put" { content.clone() } else { Vec::new() };
            let mut message = Message::new(kind, format!("{method} /{bucket}{key}"), body);
            message.is_bucket_temporary = true;
            let outcome = self.send(&message);
            let answer = match &outcome {
                _ if kind != "get" && !self.has_ended_attempts(&outcome) => return false,
                Outcome::Nothing | Outcome::Unknown => return false,
                Outcome::Done(reply) if kind == "get" && reply.body != content => "other bytes",
                Outcome::Done(_) => "success",
                Outcome::Absent => "NoSuchKey",
                Outcome::Refused => "PreconditionFailed",
                Outcome::Declined(code) => code,
            };
            if answer != expected {
                self.wrong(&message, &format!("its answer is {answer}, and not {expected}"));
            }
            answer == expected
        })
    }

    /// Aborts the uploads at which no client works, such as those whose ids have reached none.
    pub fn abort_forgotten(&mut self) {
        self.endpoints.buckets.iter().for_each(|bucket| self.abort_forgotten_in(bucket));
    }

    fn abort_forgotten_in(&mut self, bucket: &str) {
        let Some(list) = self.ask("list of uploads", format!("GET /{bucket}?uploads=")) else { return };
        let in_use = self.endpoints.uploads.lock().expect("no client panics with the lock").clone();
        for (key, id) in list.all("Key").iter().zip(list.all("UploadId")) {
            let target = format!("/{bucket}/{key}");
            if !in_use.values().any(|used| *used == target) {
                self.abort(&target, &id);
            }
        }
    }

    fn ask(&mut self, kind: &str, line: String) -> Option<Reply> {
        let Outcome::Done(reply) = self.send(&Message::new(kind, line, Vec::new())) else { return None };
        Some(reply)
    }
}
