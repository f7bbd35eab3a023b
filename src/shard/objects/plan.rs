//! Turns the steps of a batch into operations, and finds the sources of its copies.

use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;

use super::migrate::following;
use crate::base::ids::{Digest, SegmentId, UnixNanos};
use crate::shard::commits::{FileError, Pending, check_path, registration};
use crate::shard::growing::TAIL_LABEL;
use crate::shard::types::batch::{Batch, Step};
use crate::shard::types::change::ChangeError;
use crate::shard::types::condition::Condition;
use crate::state::growing_rules::is_log_file;
use crate::state::manifest::{
    Entry, InlineFile, NO_ORIGIN, Operation, PUTS_FOLDER, RENAME_REASON, Reason, Refusal, Registration,
    State, UploadPath, VERSIONS_PREFIX, check_labels,
};
use crate::store::records::{Change, NewSegment};
use crate::store::segment::CUTS_FOLDER;

/// Content of an object, for which no file is read.
#[derive(Clone)]
pub(super) struct ObjectContent {
    pub(super) bytes: u64,
    pub(super) root: Digest,
    /// Bytes that travel in the entry.
    pub(super) inline: Option<Rc<Vec<u8>>>,
    /// Path of the source, if the object is a copy.
    pub(super) copy_of: Option<String>,
    /// Time of the object, once its plan is dated.
    pub(super) put_at: Option<UnixNanos>,
}

/// Content of a put after its upload.
pub(super) enum Uploaded {
    /// The content travels in the entry.
    Inline(ObjectContent),
    /// Drafts on the holders have the content.
    Drafted(ObjectContent),
}

/// Changes that perform a batch, for as long as the manifest has their sources.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// Content of each change that makes an object.
    pub(super) objects: Vec<Option<ObjectContent>>,
    /// Position of each change's step.
    pub(super) steps: Vec<u32>,
    /// Segments that have the content of objects, by the positions of their changes.
    pub(super) sources: BTreeMap<usize, Rc<Entry>>,
}

/// Description and content of a copy, and the segment that has the content.
type Found = (NewSegment, ObjectContent, Option<Rc<Entry>>);

impl ObjectContent {
    /// Returns a content whose bytes do not travel in the entry.
    pub(super) fn of(bytes: u64, root: Digest) -> Self {
        Self { bytes, root, inline: None, copy_of: None, put_at: None }
    }
}

impl Uploaded {
    pub(super) fn content(&self) -> &ObjectContent {
        let (Self::Inline(content) | Self::Drafted(content)) = self;
        content
    }
}

impl Plan {
    /// Plans steps on a manifest. `uploaded` has the content of each put.
    pub(super) fn new(steps: &[Step], uploaded: &[Uploaded], state: &State) -> Result<Self, ChangeError> {
        let mut plan = Self::default();
        let mut uploaded = uploaded.iter();
        let mut last_changes = BTreeMap::new();
        for (at, step) in (0..).zip(steps) {
            match step {
                Step::Register(new) => plan.push(at, Change::Update(new.clone()), None),
                Step::Delete { path, reason } => plan.push(at, Change::delete(path, reason), None),
                Step::Put(new) => {
                    let content = uploaded.next().expect("each put has a content").content();
                    plan.push_object(at, (new.clone(), content.clone(), None));
                }
                Step::Copy { from, to, .. } | Step::Rename { from, to } => {
                    let found = match last_changes.get(from.as_str()) {
                        Some(change) => plan.result_of(*change),
                        None => find(from, state),
                    };
                    let (mut old, content, source) = found
                        .map_err(|why| ChangeError::Refused { ordinal: Some(at), why })?
                        .ok_or_else(|| ChangeError::NotFound { path: from.clone() })?;
                    if matches!(step, Step::Copy { has_labels: false, .. }) {
                        old.labels.clear();
                    }
                    // The deletion is first, so that `a` can become `a/b`.
                    if let Some(from) = step.renamed() {
                        last_changes.insert(from, plan.changes.len());
                        plan.push(at, Change::delete(from, RENAME_REASON), None);
                    }
                    let content = ObjectContent { copy_of: Some(from.clone()), ..content };
                    plan.push_object(at, (described(to, old), content, source));
                }
            }
            last_changes.insert(step.path(), plan.changes.len() - 1);
        }
        Ok(plan)
    }

    /// Adds the operations to a batch. Only the files that it registers are read.
    pub(super) async fn prepare(&self, pending: &mut Pending<'_>) -> Result<(), FileError> {
        let changes = || self.changes.iter().zip(&self.objects);
        let others = changes().filter(|(_, object)| object.is_none()).map(|(change, _)| change.clone());
        pending.add_files(&Vec::from_iter(others)).await?;
        pending.is_object = self.objects.iter().map(Option::is_some).collect();
        let batch = &mut pending.batch;
        let mut operations = (0..).zip(take(&mut batch.operations));
        let mut files = take(&mut batch.files).into_iter().peekable();
        for (ordinal, planned) in (0..).zip(changes()) {
            if let (Change::Update(new), Some(object)) = planned {
                let now = registration(new, object.bytes, object.root, NO_ORIGIN);
                let sealed_at = object.put_at.unwrap_or(now.sealed_at);
                batch.operations.push(Operation::Update(Registration { sealed_at, ..now }));
                let file = |content| InlineFile { ordinal, inode: 0, modified: UnixNanos(0), content };
                batch.files.extend(object.inline.as_deref().cloned().map(file));
                batch.copies.extend(object.copy_of.clone().map(|source| (ordinal as usize, source)));
            } else {
                let (read_at, operation) = operations.next().expect("only updates make objects");
                batch.operations.push(operation);
                let file = files.next_if(|file| file.ordinal == read_at);
                batch.files.extend(file.map(|file| InlineFile { ordinal, ..file }));
            }
        }
        Ok(())
    }

    /// Gives the objects their times. Only those of the `restored` steps may be older than what they replace.
    pub(super) fn date(&mut self, restored: &[(usize, UnixNanos)], now: UnixNanos, state: &State) {
        for ((object, step), change) in self.objects.iter_mut().zip(&self.steps).zip(&self.changes) {
            let Some(object) = object else { continue };
            object.put_at = Some(match restored.binary_search_by_key(&(*step as usize), |(at, _)| *at) {
                Ok(at) => restored[at].1,
                // The state replaces this time, unless the batch also restores objects.
                Err(_) if state.switched().is_some() => now,
                Err(_) => state.by_path(change.path()).map_or(now, |old| following(old.sealed_at, now)),
            });
        }
    }

    /// Returns the conditions that the manifest still has the sources.
    pub(super) fn conditions(&self) -> impl Iterator<Item = Condition> {
        self.sources.values().map(|source| Condition::segment(source.path().as_str(), source.id))
    }

    /// Returns the sources whose content does not travel in the entry, each with the path of its target.
    pub(super) fn awaited(&self) -> impl Iterator<Item = (SegmentId, &str)> {
        let is_fetched = |object: &ObjectContent| object.bytes > 0 && object.inline.is_none();
        let fetched =
            self.sources.iter().filter(move |(at, _)| self.objects[**at].as_ref().is_some_and(is_fetched));
        fetched.map(|(at, source)| (source.id, self.changes[*at].path()))
    }

    fn push(&mut self, step: u32, change: Change, object: Option<ObjectContent>) {
        self.changes.push(change);
        self.objects.push(object);
        self.steps.push(step);
    }

    fn push_object(&mut self, step: u32, found: Found) {
        let (new, content, source) = found;
        self.sources.extend(source.map(|source| (self.changes.len(), source)));
        self.push(step, Change::Update(new), Some(content));
    }

    /// Returns the object that an earlier change leaves at its path.
    fn result_of(&self, at: usize) -> Result<Option<Found>, String> {
        let (Change::Register(new) | Change::Update(new)) = &self.changes[at] else { return Ok(None) };
        let content = self.objects[at].clone().ok_or_else(|| {
            format!("this batch registers {}; copy or rename that file in a later batch", new.path)
        })?;
        Ok(Some((new.clone(), content, self.sources.get(&at).cloned())))
    }
}

/// Checks the rules that depend neither on the manifest nor on the contents.
pub(super) fn check_batch(batch: &Batch) -> Result<(), ChangeError> {
    batch.check_length(0)?;
    for (ordinal, step) in (0..).zip(&batch.steps) {
        let is_restored = batch.is_of_restore
            && matches!(step, Step::Copy { from, .. } if from.starts_with(VERSIONS_PREFIX));
        for path in step.source().filter(|_| !is_restored).into_iter().chain([step.path()]) {
            check_path(path)?;
            if batch.is_of_upload && UploadPath::parse(path).is_some() {
                continue;
            }
            let top = path.split('/').next();
            let is_deleted = matches!(step, Step::Delete { .. });
            if top == Some(PUTS_FOLDER) || (!is_deleted && (top == Some(CUTS_FOLDER) || is_log_file(path))) {
                let why = "the name is reserved for the files of puts, cuts and logs".to_owned();
                return Err(ChangeError::Path { path: path.to_owned(), why });
            }
        }
        let labels = step.target().map_or(&[][..], |new| &new.labels);
        check_labels(labels.iter().map(|(name, value)| (name.as_str(), value.as_str())))
            .map_err(|reason| ChangeError::refused(Refusal::Operation { ordinal, reason }))?;
    }
    Ok(())
}

fn find(path: &str, state: &State) -> Result<Option<Found>, String> {
    if state.growing(path).is_some() {
        return Err(Reason::Growing.to_string());
    }
    Ok(state.by_path(path).map(|entry| {
        // The history of a growing file holds for its own path only.
        let labels = entry.labels().filter(|(name, _)| *name != TAIL_LABEL);
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let old = NewSegment { flat: entry.flat(), tier: entry.tier.0, labels, ..NewSegment::at(path) };
        (old, ObjectContent::of(entry.bytes, entry.root), Some(Rc::clone(entry)))
    }))
}

/// Returns the description of a copy. Its own labels replace those of the source that have the same names.
fn described(to: &NewSegment, mut old: NewSegment) -> NewSegment {
    old.labels.retain(|(name, _)| to.labels.iter().all(|(own, _)| own != name));
    old.labels.extend_from_slice(&to.labels);
    NewSegment { path: to.path.clone(), ..old }
}
