//! Calls on the buckets that the rehearsal restores: to an earlier second, or from a backup.

use std::collections::BTreeMap;

use md5::{Digest, Md5};
use support::s3::hex;

use super::Client;
use crate::endpoints::{Message, Outcome};
use crate::notes::{EMPTY, object, sized};

const KEYS: [&str; 4] = ["a", "b", "folder/c", "folder/d"];
/// Sizes of an empty object, of one that travels in the log, of one that does not, and of one that a restore streams.
const SIZES: [usize; KEYS.len()] = [0, 100, 100_000, (4 << 20) + 100_000];

/// Contents of a bucket's objects by their keys.
pub type Contents = BTreeMap<&'static str, Vec<u8>>;

// Each function returns `None` if a call fails.
impl Client<'_> {
    /// Deletes one key of a bucket, and overwrites the others. Returns their contents.
    pub fn overwrite_all(&mut self, bucket: &str) -> Option<Contents> {
        let deleted = self.chance.one_of(&KEYS);
        let mut contents = Contents::new();
        for key in KEYS {
            if key == deleted {
                self.delete_key(bucket, key)?;
            } else {
                let value = self.new_value();
                contents.insert(key, self.put_key(bucket, key, value)?);
            }
        }
        Some(contents)
    }

    /// Overwrites the keys of a bucket with one object of each size. Returns their contents.
    pub fn put_each_size(&mut self, bucket: &str) -> Option<Contents> {
        let mut contents = Contents::new();
        for (key, bytes) in KEYS.into_iter().zip(SIZES) {
            let value = if bytes == 0 { EMPTY } else { sized(self.new_id(), bytes) };
            contents.insert(key, self.put_key(bucket, key, value)?);
        }
        Some(contents)
    }

    pub fn delete_all(&mut self, bucket: &str) -> Option<()> {
        KEYS.into_iter().try_for_each(|key| self.delete_key(bucket, key))
    }

    /// Returns the contents of these keys.
    pub fn read_all(&mut self, bucket: &str) -> Option<Contents> {
        let mut contents = Contents::new();
        for key in KEYS {
            match self.send(&Message::new("get", format!("GET /{bucket}/{key}"), Vec::new())) {
                Outcome::Done(reply) => contents.insert(key, reply.body),
                Outcome::Absent => None,
                Outcome::Refused | Outcome::Declined(_) | Outcome::Nothing | Outcome::Unknown => return None,
            };
        }
        Some(contents)
    }

    fn put_key(&mut self, bucket: &str, key: &str, value: u64) -> Option<Vec<u8>> {
        let message = Message::new("put", format!("PUT /{bucket}/{key}"), object(value));
        self.announce(value, hex(&Md5::digest(&message.body)));
        matches!(self.send(&message), Outcome::Done(_)).then_some(message.body)
    }

    fn delete_key(&mut self, bucket: &str, key: &str) -> Option<()> {
        let message = Message::new("delete", format!("DELETE /{bucket}/{key}"), Vec::new());
        matches!(self.send(&message), Outcome::Done(_)).then_some(())
    }
}
