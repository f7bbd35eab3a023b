//! Turns the steps of a request into changes of the manifest. The module does no I/O.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::request::CommitError;
use crate::ids::{SegmentId, UnixNanos};
use crate::journal::{Change, NewSegment};
use crate::manifest::{Entry, RENAME_REASON, Reason, State};
use crate::shard::proposals::ObjectContent;
use crate::shard::tail::TAIL_LABEL;
use crate::types::batch::Step;
use crate::types::condition::Condition;

/// Content of a put after its upload.
pub(super) enum Uploaded {
    /// The content travels in the entry.
    Inline(ObjectContent),
    /// This hidden segment has the content.
    Hidden(Rc<Entry>),
}

/// Changes that perform a request, for as long as the manifest has their sources.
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

impl Plan {
    /// Plans steps on a manifest. `uploaded` has the content of each put.
    pub(super) fn new(steps: &[Step], uploaded: &[Uploaded], state: &State) -> Result<Self, CommitError> {
        let (mut plan, mut uploaded) = (Self::default(), uploaded.iter());
        let (mut last_changes, mut hidden) = (BTreeMap::new(), Vec::new());
        for (at, step) in (0..).zip(steps) {
            match step {
                Step::Register(new) => plan.push(at, Change::Update(new.clone()), None),
                Step::Delete { path, reason } => plan.push(at, Change::delete(path, reason), None),
                Step::Put(new) => match uploaded.next().expect("each put has a content") {
                    Uploaded::Inline(content) => plan.push_object(at, (new.clone(), content.clone(), None)),
                    Uploaded::Hidden(entry) if state.entry(&entry.id).is_none() => {
                        return Err(CommitError::NoMajority { path: new.path.clone() });
                    }
                    Uploaded::Hidden(entry) => {
                        plan.push_object(at, (new.clone(), content_of(entry), Some(Rc::clone(entry))));
                        hidden.push((at, entry));
                    }
                },
                Step::Copy { from, to, .. } | Step::Rename { from, to } => {
                    let found = match last_changes.get(from.as_str()) {
                        Some(change) => plan.result_of(*change),
                        None => find(from, state),
                    };
                    let (mut old, content, source) = found
                        .map_err(|why| CommitError::Refused { step: at, why })?
                        .ok_or_else(|| CommitError::NotFound { path: from.clone() })?;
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
        // These come last, so that the ids of the targets do not depend on them.
        for (at, entry) in hidden {
            plan.push(at, Change::delete(entry.path().as_str(), "put"), None);
        }
        Ok(plan)
    }

    /// Gives the objects of these steps their times.
    pub(super) fn date(&mut self, times: &[(usize, UnixNanos)]) {
        for (object, step) in self.objects.iter_mut().zip(&self.steps) {
            let found = times.binary_search_by_key(&(*step as usize), |(at, _)| *at);
            if let (Some(object), Ok(at)) = (object, found) {
                object.put_at = Some(times[at].1);
            }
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

    fn push_object(&mut self, step: u32, (new, content, source): Found) {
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

fn find(path: &str, state: &State) -> Result<Option<Found>, String> {
    if state.growing(path).is_some() {
        return Err(Reason::Growing.to_string());
    }
    Ok(state.by_path(path).map(|entry| {
        // The history of a growing file holds for its own path only.
        let labels = entry.labels().filter(|(name, _)| *name != TAIL_LABEL);
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let old = NewSegment { flat: entry.flat(), tier: entry.tier.0, labels, ..NewSegment::at(path) };
        (old, content_of(entry), Some(Rc::clone(entry)))
    }))
}

fn content_of(entry: &Entry) -> ObjectContent {
    ObjectContent { bytes: entry.bytes, root: entry.root, inline: None, copy_of: None, put_at: None }
}

/// Returns the description of a copy. Its own labels replace those of the source that have the same names.
fn described(to: &NewSegment, mut old: NewSegment) -> NewSegment {
    old.labels.retain(|(name, _)| to.labels.iter().all(|(own, _)| own != name));
    old.labels.extend_from_slice(&to.labels);
    NewSegment { path: to.path.clone(), ..old }
}
