//! Calls on the bucket that the rehearsal restores after each step.

use std::collections::BTreeMap;

use md5::{Digest, Md5};
use support::s3::hex;

use super::Client;
use crate::endpoints::{Message, Outcome};
use crate::notes::object;

const KEYS: [&str; 4] = ["a", "b", "folder/c", "folder/d"];

impl Client<'_> {
    /// Deletes one key of a bucket, and overwrites the others. Returns their contents, or `None` if a call fails.
    pub fn overwrite_all(&mut self, bucket: &str) -> Option<BTreeMap<&'static str, Vec<u8>>> {
        let deleted = self.chance.one_of(&KEYS);
        let mut contents = BTreeMap::new();
        for key in KEYS {
            let message = if key == deleted {
                Message::new("delete", format!("DELETE /{bucket}/{key}"), Vec::new())
            } else {
                let value = self.new_value();
                let content = object(value);
                self.announce(value, hex(&Md5::digest(&content)));
                contents.insert(key, content.clone());
                Message::new("put", format!("PUT /{bucket}/{key}"), content)
            };
            let Outcome::Done(_) = self.send(&message) else { return None };
        }
        Some(contents)
    }

    /// Returns the contents of these keys, or `None` if a call fails.
    pub fn read_all(&mut self, bucket: &str) -> Option<BTreeMap<&'static str, Vec<u8>>> {
        let mut contents = BTreeMap::new();
        for key in KEYS {
            match self.send(&Message::new("get", format!("GET /{bucket}/{key}"), Vec::new())) {
                Outcome::Done(reply) => contents.insert(key, reply.body),
                Outcome::Absent => None,
                Outcome::Refused | Outcome::Declined(_) | Outcome::Nothing | Outcome::Unknown => return None,
            };
        }
        Some(contents)
    }
}
