//! Entries of the manifest: one per segment. An entry is immutable, and an update creates a new one.

use std::sync::Arc;

use super::command::{ArchivedRegistration, Tier};
use super::kept::Kept;
use super::labels::LabelRef;
use super::own_labels::{OWN_PREFIX, OwnLabels};
use super::path::{SafePath, is_hidden};
use super::upload_path::UploadPath;
use super::validate::sorted;
use crate::base::ids::{Digest, NodeId, SegmentId, UnixNanos};

/// Origin of an object. No node has this id.
pub const NO_ORIGIN: NodeId = NodeId(0);

/// Segment in the manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Id: log index and position of the operation that created the entry.
    pub id: SegmentId,
    pub(super) path: Arc<str>,
    /// Size in bytes.
    pub bytes: u64,
    /// Root of the digest tree.
    pub root: Digest,
    /// Storage tier that the engine chose.
    pub tier: Tier,
    /// Version of the path's content: 1 at registration, one more with each update.
    pub version: u32,
    /// Node that sealed the segment, or `NO_ORIGIN`.
    pub origin: NodeId,
    /// Time of sealing by the origin's clock.
    pub sealed_at: UnixNanos,
    /// Time of the proposal by the proposer's clock.
    pub proposed_at: UnixNanos,
    /// Time of the log at the entry that created this one. It is 0 below level 17.
    pub dated_at: UnixNanos,
    pub(super) extras: Option<Box<Extras>>,
    pub(super) own_labels: OwnLabels,
}

const _: () =
    assert!(size_of::<Entry>() <= 136, "an entry and its two counts fit 160 bytes, a size class of the heap");

/// Parts of an entry that an engine may leave out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Extras {
    flat: Option<Box<Digest>>,
    labels: Box<[LabelRef]>,
    kept: Option<Box<Kept>>,
}

impl Extras {
    /// Returns `None` if there is neither a digest nor a label.
    pub(super) fn new(flat: Option<Digest>, labels: Box<[LabelRef]>) -> Option<Box<Self>> {
        (flat.is_some() || !labels.is_empty())
            .then(|| Box::new(Self { flat: flat.map(Box::new), labels, kept: None }))
    }

    /// Returns the parts of a version. The index of labels does not know these labels.
    pub(super) fn of_version(flat: Option<Digest>, labels: Box<[LabelRef]>, kept: Kept) -> Option<Box<Self>> {
        Some(Box::new(Self { flat: flat.map(Box::new), labels, kept: Some(Box::new(kept)) }))
    }
}

impl Entry {
    /// Returns whether a put, a copy or a rename has made the segment. No engine owns its file then.
    #[must_use]
    pub fn is_object(&self) -> bool {
        self.origin == NO_ORIGIN
    }

    /// Returns whether the segment has the content of a put that is not committed yet.
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        is_hidden(&self.path)
    }

    /// Returns the upload whose record or part this is.
    #[must_use]
    pub fn of_upload(&self) -> Option<UploadPath<'_>> {
        UploadPath::parse(&self.path).filter(|_| self.is_object())
    }

    /// Returns whether the segment only serves a put or an upload in progress, or is a kept version. Readers, events
    /// and the trash skip it.
    #[must_use]
    pub fn is_interim(&self) -> bool {
        self.id.is_kept() || self.is_hidden() || self.of_upload().is_some()
    }

    /// Returns the key that the segment keeps, if it is a version in the past of a bucket.
    #[must_use]
    pub fn kept(&self) -> Option<&Kept> {
        self.extras.as_ref()?.kept.as_deref()
    }

    /// Returns the SHA-256 of the whole file, if it is known.
    #[must_use]
    pub fn flat(&self) -> Option<Digest> {
        self.extras.as_ref()?.flat.as_deref().copied()
    }

    pub(super) fn label_refs(&self) -> &[LabelRef] {
        self.extras.as_ref().map_or(&[], |extras| &extras.labels)
    }

    /// Returns the path relative to the shard's directory.
    #[must_use]
    pub fn path(&self) -> SafePath<'_> {
        SafePath::known(&self.path)
    }

    /// Returns the path's text, for tables that would otherwise keep a copy of it.
    #[must_use]
    pub fn shared_path(&self) -> Arc<str> {
        Arc::clone(&self.path)
    }

    /// Returns the names and values of the engine's labels, in order.
    pub fn labels(&self) -> impl ExactSizeIterator<Item = (&str, &str)> + Clone {
        let shared = self.label_refs();
        let (before, after) = shared.split_at(shared.partition_point(|label| label.name() < OWN_PREFIX));
        let mut all = before
            .iter()
            .map(LabelRef::pair)
            .chain(self.own_labels.iter())
            .chain(after.iter().map(LabelRef::pair));
        (0..shared.len() + self.own_labels.len()).map(move |_| all.next().expect("they were counted"))
    }

    /// Returns the value of the first label with this name.
    #[must_use]
    pub fn label(&self, name: &str) -> Option<&str> {
        self.labels().find(|label| label.0 == name).map(|label| label.1)
    }

    /// Whether the registration has the content of this entry. The SHA-256 counts only if both sides have one.
    pub(super) fn has_content_of(&self, registration: &ArchivedRegistration) -> bool {
        let flat = registration.flat.as_ref().map(|flat| flat.native());
        self.bytes == registration.bytes.to_native()
            && self.root == registration.root.native()
            && (self.flat().is_none() || flat.is_none() || self.flat() == flat)
    }

    /// Whether the registration adds nothing to this entry. Origin and times do not count: a registration that is
    /// repeated after a restart, or by another node, moves no bytes.
    pub(super) fn is_said_by(&self, registration: &ArchivedRegistration) -> bool {
        self.has_content_of(registration)
            && (registration.flat.is_none() || self.flat().is_some())
            && self.tier.0 == registration.tier.0
            && self.labels().eq(sorted(&registration.labels))
    }
}
