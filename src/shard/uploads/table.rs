//! Index of the uploads in a manifest. A change takes logarithmic time for each upload that it touches.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::ages::Moment;
use crate::base::broken::{self, Broken};
use crate::base::ids::SegmentId;
use crate::shard::types::upload_record::UploadRecord;
use crate::state::manifest::{Changes, Entry, State, UPLOADS_PREFIX, UploadPath};

#[derive(Default)]
pub(super) struct Table {
    pub(super) open: BTreeMap<String, Open>,
    /// Owner, key and name of each open upload.
    sorted: BTreeSet<(SegmentId, String, String)>,
    /// Names of the uploads that have ended, and still have objects.
    pub(super) ended: BTreeSet<String>,
    /// Bytes of all parts.
    pub(super) bytes: u64,
    /// Bytes of the parts of each owner's open uploads.
    pub(super) bytes_by_owner: BTreeMap<SegmentId, u64>,
}

pub(super) struct Open {
    pub(super) record: UploadRecord,
    pub(super) id: SegmentId,
    /// Moment of the record, or of the latest part.
    pub(super) used: Moment,
    /// Bytes of its parts.
    bytes: u64,
}

impl Table {
    pub(super) fn of(state: &State) -> Self {
        let mut table = Self::default();
        let near = state.after_path(Some(UPLOADS_PREFIX));
        for entry in near.take_while(|entry| entry.path().as_str().starts_with(UPLOADS_PREFIX)) {
            table.add(entry, state);
        }
        table
    }

    /// Notes the changes that have led to this state.
    pub(super) fn apply(&mut self, changes: &Changes, state: &State) {
        changes.came().for_each(|entry| self.add(entry, state));
        changes.went().for_each(|entry| self.remove(entry, state));
    }

    /// Returns the open uploads of an owner, from a key and a name on.
    pub(super) fn of_owner(
        &self,
        owner: SegmentId,
        key: String,
        name: String,
    ) -> impl Iterator<Item = &UploadRecord> {
        let own = self.sorted.range((owner, key, name)..).take_while(move |(of, ..)| *of == owner);
        own.map(|(.., name)| &self.open[name].record)
    }

    fn add(&mut self, entry: &Entry, state: &State) {
        let Some(UploadPath { name, part }) = entry.of_upload() else { return };
        if part.is_some() {
            self.bytes += entry.bytes;
            self.recount(name, |bytes| bytes + entry.bytes);
        } else if let Some(record) =
            UploadRecord::of(entry).filter(|record| state.entry(&record.owner).is_some())
        {
            self.close(name);
            self.ended.remove(name);
            self.sorted.insert((record.owner, record.key.clone(), name.to_owned()));
            self.open
                .insert(name.to_owned(), Open { record, id: entry.id, used: Moment::of(entry), bytes: 0 });
        }
        match self.open.get_mut(name) {
            Some(_) if broken::is(Broken::UploadUseIgnored) => {}
            Some(open) => open.used = open.used.latest(Moment::of(entry)),
            None => self.close(name),
        }
    }

    fn remove(&mut self, entry: &Entry, state: &State) {
        let owned = self.of_owner(entry.id, String::new(), String::new());
        Vec::from_iter(owned.map(|record| record.name.clone())).iter().for_each(|name| self.close(name));
        let Some(UploadPath { name, part }) = entry.of_upload() else { return };
        if part.is_some() {
            self.bytes -= entry.bytes;
            self.recount(name, |bytes| bytes.saturating_sub(entry.bytes));
        } else if self.open.get(name).is_some_and(|open| open.id == entry.id) {
            self.close(name);
        }
        if objects_of(state, name).next().is_none() {
            self.ended.remove(name);
        }
    }

    /// Changes the bytes of an upload, if that is open, and those of its owner.
    fn recount(&mut self, name: &str, change: impl Fn(u64) -> u64) {
        let Some(open) = self.open.get_mut(name) else { return };
        let of_others = self.bytes_by_owner.remove(&open.record.owner).unwrap_or(0) - open.bytes;
        open.bytes = change(open.bytes);
        if of_others + open.bytes > 0 {
            self.bytes_by_owner.insert(open.record.owner, of_others + open.bytes);
        }
    }

    fn close(&mut self, name: &str) {
        self.recount(name, |_| 0);
        if let Some(Open { record, .. }) = self.open.remove(name) {
            self.sorted.remove(&(record.owner, record.key, record.name));
        }
        self.ended.insert(name.to_owned());
    }
}

/// Returns the record and the parts of an upload.
pub(super) fn objects_of<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Rc<Entry>> {
    let record = state.by_path(&UploadPath { name, part: None }.to_string());
    record.into_iter().chain(parts_after(state, UploadPath { name, part: None }).map(|(_, entry)| entry))
}

/// Returns the parts of an upload that follow one of its paths, with their numbers.
pub(super) fn parts_after<'a>(
    state: &'a State,
    after: UploadPath<'a>,
) -> impl Iterator<Item = (u16, &'a Rc<Entry>)> {
    let later = state.after_path(Some(&after.to_string()));
    later.map_while(move |entry| Some((entry.of_upload().filter(|of| of.name == after.name)?.part?, entry)))
}
