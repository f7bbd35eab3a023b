//! Immutable segment files of one shard on this disk. [`Store`] owns them.
//!
//! A segment is *held* if its file was verified and has a durable record in the inventory. A file becomes held in one
//! of these ways:
//! 1. This node fetches it from a peer. [`Store::begin`] opens a staging file, [`Landing::writer`] writes verified
//!    chunks, and [`Landing::land`] makes the file durable under its final name. [`Step`] lists the steps in order.
//! 2. The storage engine writes it. [`Store::digest_file`] hashes it and hard-links it into `.ringway/pins/`.
//!    [`Store::pin`] records it once the registration is committed.
//! 3. A checkpoint of an engine links or copies it. [`Store::digest_taken`] hashes it, and [`Store::pin`] gives it its
//!    final name.
//! 4. This node already holds the same content. [`Store::link_existing`] and [`Store::link_spare`] share that content
//!    instead of fetching it. [`Store::stage_from_content`] does so after a copy or a rename in the manifest.
//! 5. The stream of a put writes it into a [`Draft`], which [`Store::stage_from_content`] finds by its root.
//!
//! [`Store::open_segment`] reads a held segment, and [`Store::partial`] one that is still being staged.
//! [`Store::remove`] and [`Store::quarantine`] end a segment. A store with a [`Trash`] moves removed files there.
//!
//! After a restart, [`Store::open`] checks every recorded file by inode, size and mtime. [`Store::settle_to`] then
//! compares the result with the manifest. `recovery/` has the decision table for that.
//!
//! The module guarantees:
//! - Every file under a segment's final name was verified against its root before it got that name.
//! - A segment that was acknowledged as landed survives a power cut.
//! - A file that no record knows is never deleted. It is moved to `.ringway/quarantine/` instead.
//!
//! The module opens no sockets, does not read the manifest, and accepts no file name that a peer chose.

mod archive;
mod attributes;
mod disk;
mod disk_error;
mod drafts;
mod file;
mod grown;
mod handover;
mod healing;
mod holes;
mod hooks;
mod inventory;
mod landed;
mod landing;
mod locks;
mod modes;
mod path;
mod pins;
mod private_names;
mod quarantine;
mod readable_objects;
mod recovery;
mod reuse;
mod space;
mod staging;
mod step;
mod store;
mod strays;
mod trash;

pub use attributes::{ATTRIBUTES_LABEL, Attributes};
pub use disk::identity::Identity;
pub use disk_error::{DiskError, Doing};
pub use drafts::Draft;
pub(crate) use drafts::{Applied, Arrival, DRAFTS_FOLDER, Needs, mark_drafts_recovered};
pub use file::chunked::{ChunkUnread, ChunkedFile, is_resident};
pub use file::reader::{ReadError, Reader};
pub use file::version::VersionFile;
pub use grown::{FOLDER as TAILS_FOLDER, LandGrownError, copy_range, copy_start, quarantine_appends};
pub use healing::engine_file::EngineName;
pub use healing::missing_name::Named;
pub use healing::scrub::Scrubbed;
#[cfg(feature = "sim")]
pub use hooks::{Edge, Sabotage, Verdict};
pub use inventory::file::{INVENTORY, records_in};
pub use inventory::record::{InventoryDamage, Ownership, Record};
pub use landed::{LandError, Landed};
pub use path::{
    CUT_OUTDATED, CUTS_FOLDER, PRIVATE_FOLDER, PathRefused, RelativePath, folders_above, is_cut_file,
    is_inside_link, is_put_file, parent_folder,
};
pub use pins::imported::{IMPORTED_BYTES_MIN, IMPORTED_FOLDER, imported_name};
pub use pins::inline::{Keeping, SmallFile};
pub use pins::table::{DigestError, Digested, PinError};
#[cfg(feature = "sim")]
pub use private_names::may_be_draft_for;
pub use private_names::{SegmentVersion, captured_name};
pub use quarantine::{Gone, Health, Why};
pub use recovery::forget::forget;
pub use recovery::open::{LockedStore, OpenError, Recovery, hold, take_lock};
pub use recovery::reconcile::Reconciled;
pub use reuse::{LinkError, Shared, Sharing, Spare};
pub use staging::error::{BeginError, CheckpointError, WriteError};
pub use staging::handle::{Landing, VerifiedChunk, WithBuffer};
pub use staging::read_partial::{NotReady, Partial};
pub use staging::shared_file::{Lent, LentFile, Outline};
pub use staging::staging_file::Staging;
pub use staging::whole::WholeSegment;
pub use staging::writer::{ChunkSink, ChunkWriter};
pub use step::Step;
pub use store::{Held, Paths, Store, StoreOptions, Want};
pub(crate) use trash::Sources;
pub use trash::{
    Past, TRASH_FOLDER, Trash, TrashCause, TrashIndex, TrashNote, TrashRules, TrashState, TrashStatus,
};
