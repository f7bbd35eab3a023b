//! Client of objects, inside of a node. Its registers keep their paths, and their values are in the content.
//!
//! A swap is a conditional put, or a put at a spare path and a conditional rename or copy.

use std::fs::File;
use std::io::{Read, Write};
use std::sync::atomic::Ordering::Relaxed;

use ringway::{
    Batch, ChangeError, Committed, Condition, Content, LocateError, SegmentId, SegmentInfo, Shard,
};

use crate::clients::{ATTEMPTS, KEY_NANOS, TIMEOUT};
use crate::node::{Node, count, tell};
use crate::notes::{Note, Swap, now, object, object_path, spare_path};
use support::chance::Chance;

/// Number of registers that the clients share at a time.
const KEYS: usize = 2;
/// First key of a shared register. The keys of the other clients, and all ids, are smaller.
const FIRST_KEY: u64 = 1 << 62;
/// Label with the value of an object.
const LABEL: &str = "value";

/// Value of a register, and the id of its object. A register without an object has the value 0.
type Seen = (u64, Option<SegmentId>);

struct Client {
    shard: Shard,
    chance: Chance,
}

/// Calls objects until the node stops.
pub fn use_objects(node: &Node) {
    let mut client = Client { shard: node.shard.within(TIMEOUT), chance: Chance(node.new_id()) };
    let mut known = [(0, Seen::default()); KEYS];
    while !node.is_stopping.load(Relaxed) {
        client.chance.sleep(30);
        let index = client.chance.below(KEYS);
        let key = FIRST_KEY + now() / KEY_NANOS * KEYS as u64 + index as u64;
        let last = if known[index].0 == key { known[index].1 } else { Seen::default() };
        let seen = match client.chance.below(100) {
            // An object that no client replaces is a register of its own.
            0..6 => {
                let own = node.new_id();
                client.swap(own, Seen::default(), own);
                None
            }
            6..40 => client.swap(key, last, node.new_id()),
            40..55 => client.list(key),
            _ => client.get(key),
        };
        known[index] = (key, seen.unwrap_or(last));
    }
}

/// Tells the driver of a read that has found this object.
fn saw(key: u64, began: u64, info: Option<&SegmentInfo>) -> Seen {
    let value = info.map_or(0, |info| {
        let label = info.labels.iter().find(|(name, _)| name == LABEL);
        label.and_then(|(_, value)| value.parse().ok()).expect("an object keeps its label")
    });
    tell(&Note::Read { key, value, is_equal: true, began, ended: now() });
    (value, info.map(|info| info.id))
}

// Each call returns the value that it has learned.
impl Client {
    fn swap(&mut self, key: u64, last: Seen, to: u64) -> Option<Seen> {
        let (from, id) = last;
        let (path, spare, way) = (object_path(key), spare_path(to), self.chance.below(4));
        let (has_token, is_streamed) = (self.chance.below(2) == 0, self.chance.below(3) == 0);
        let put = |path: &str| {
            Ok(Batch::new().put(path, self.content(to, is_streamed)?).label(LABEL, to.to_string()))
        };
        if way < 2 {
            self.commit(None, || put(&spare))?;
        }
        let swap = Swap { is_object: true, ..Swap::begun(key, from, to) };
        tell(&Note::Swap(swap));
        let answer = self.commit(has_token.then_some(spare.as_str()), || {
            let batch = match way {
                0 => Batch::new().rename(spare.as_str(), path.as_str()),
                1 => Batch::new().copy(spare.as_str(), path.as_str()),
                _ => put(&path)?,
            };
            Ok(batch.require(id.map_or(Condition::not_registered(&path), |id| Condition::segment(&path, id))))
        })?;
        let is_applied = answer.is_some();
        tell(&Note::Swap(Swap {
            ended: now(),
            is_applied: Some(is_applied),
            is_on_majority: is_applied,
            ..swap
        }));
        if way == 1 || (way == 0 && !is_applied) {
            self.commit(None, || Ok(Batch::new().delete(spare.as_str())));
        }
        let done = answer?;
        count(["objects: renames applied", "objects: copies applied", "objects: puts applied"][way.min(2)]);
        Some((to, Some(done.segments[0])))
    }

    fn content(&self, value: u64, is_streamed: bool) -> Result<Content, ChangeError> {
        if !is_streamed {
            return Ok(object(value).into());
        }
        let mut file = self.shard.create().wait()?;
        file.write_all(&object(value)).expect("the disk takes a file");
        Ok(file.into())
    }

    /// Returns the commit, or `Some(None)` if the condition has failed, or `None` if the outcome is unknown.
    fn commit(
        &self,
        token: Option<&str>,
        batch: impl Fn() -> Result<Batch, ChangeError>,
    ) -> Option<Option<Committed>> {
        for _ in 0..if token.is_some() { ATTEMPTS } else { 1 } {
            let batch = batch().map(|batch| token.into_iter().fold(batch, Batch::once));
            match batch.and_then(|batch| self.shard.commit(batch).wait()) {
                Ok(done) => return Some(Some(done)),
                Err(ChangeError::ConditionFailed { .. }) => return Some(None),
                Err(error) if error.is_retryable() => {}
                Err(error) => tell(&Note::Wrong(format!("a batch of objects is refused: {error}"))),
            }
        }
        None
    }

    fn list(&self, key: u64) -> Option<Seen> {
        let began = now();
        let all = self.shard.list(object_path(key).as_str()).all().wait().ok()?;
        Some(saw(key, began, all.first()))
    }

    /// Gets the object, and reads a range or the file. Another client has often replaced the object by then.
    fn get(&mut self, key: u64) -> Option<Seen> {
        let began = now();
        let found = match self.shard.get(object_path(key).as_str()).wait() {
            Err(LocateError::NotFound) => return Some(saw(key, began, None)),
            answer => answer.ok()?,
        };
        let seen = saw(key, began, Some(found.info()));
        let content = object(seen.0);
        let (start, length) = (self.chance.below(content.len()), self.chance.below(content.len()));
        self.chance.sleep(20);
        let all = |mut file: File| {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).expect("the disk gives a file");
            bytes
        };
        let (read, range) = match self.chance.below(3) {
            0 => (found.open().wait().map(all), 0..content.len()),
            _ => (
                found.read(start as u64..(start + length) as u64).wait(),
                start..content.len().min(start + length),
            ),
        };
        match read {
            Ok(bytes) if bytes == content[range] => count("objects: ranges and files compared"),
            Ok(_) => tell(&Note::Wrong(format!("{:?} was read with other content", found.info()))),
            Err(LocateError::Gone) => count("objects: replaced before their bytes came"),
            Err(LocateError::NotHere { .. }) => {}
            Err(error) => tell(&Note::Wrong(format!("{:?} is not read: {error}", found.info()))),
        }
        Some(seen)
    }
}
