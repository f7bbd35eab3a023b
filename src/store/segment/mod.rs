//! Immutable segment files of one shard on this disk. [`Store`] is the sum of the parts that keep them.
//!
//! Each part is one folder, with one type that owns its state. A part holds and calls only parts in earlier rows.
//! [`Base`] joins the first five parts. `open` builds the parts. The other files of this folder have the types that
//! all parts share.
//!
//! | folder | type | work |
//! |---|---|---|
//! | `disk` | [`Disk`] | has the options and the lock, and falls back where the file system refuses a call |
//! | `inventory` | [`Inventory`] | records the held segments |
//! | `permissions` | [`Permissions`] | sets the modes, times and owners of files |
//! | `directory` | [`Directory`] | locks the final names, and makes their folders durable |
//! | `digests` | [`Digests`] | hashes files, and stores their chunk lists |
//! | `trash` | [`ShardTrash`] | moves removed files to the node's [`Trash`] |
//! | `space` | [`Space`] | grants room for new data |
//! | `quarantine` | [`Quarantine`] | sets damaged and unknown files aside |
//! | `pins` | [`Pins`] | keeps the content of files by second names |
//! | `files` | [`Files`] | reads held segments, and notes those that have changed |
//! | `custody` | [`Custody`] | tells an engine's deletion from a loss |
//! | `private_files` | [`PrivateFiles`] | keeps the files of puts and checkpoints that no segment has yet |
//! | `staging` | [`StagingArea`] | writes verified chunks to staging files |
//! | `drafts` | [`Drafts`] | keeps the content of streamed puts |
//! | `landing` | [`Lander`] | gives files their final names, durably |
//! | `registration` | [`Registration`] | digests and pins an engine's files |
//! | `removal` | [`Removal`] | removes segments |
//!
//! Four folders have no state. Their functions take the store, and no part calls them.
//!
//! | folder | work |
//! |---|---|
//! | `reuse` | stages segments from content that the node has |
//! | `growing` | keeps the files that grow until they are sealed |
//! | `healing` | scrubs segments, and prepares their repair |
//! | `recovery` | compares the files with the records and the manifest |
//!
//! A segment is *held* if its file was verified and has a durable record in the inventory. A file becomes held in one
//! of these ways:
//! 1. This node fetches it from a peer. [`Lander::begin`] opens a staging file, [`StagingHandle::writer`] writes
//!    verified chunks, and [`Landing::land`] makes the file durable under its final name. [`Step`] lists the steps.
//! 2. The storage engine writes it. [`Registration::digest_file`] hashes it and hard-links it into `.ringway/pins/`.
//!    [`Registration::pin`] records it once the registration is committed.
//! 3. A checkpoint of an engine links or copies it. [`Registration::digest_taken`] hashes it, and
//!    [`Registration::pin`] has it landed.
//! 4. This node already holds the same content. [`reuse::link_existing`] and [`reuse::link_spare`] share that content
//!    instead of fetching it. [`reuse::stage_from_content`] does so after a copy or a rename in the manifest.
//! 5. The stream of a put writes it into a [`Draft`], which [`reuse::stage_from_content`] finds by its root.
//! 6. A bucket keeps a version, or a restore copies one. [`reuse::land_by_links`] links a verified file.
//!
//! [`Files::open_segment`] reads a held segment, and [`StagingArea::partial`] one that is still being staged.
//! [`Removal::remove`] and [`Removal::quarantine`] end a segment.
//!
//! After a restart, [`Store::open`] checks every recorded file by inode, size and mtime. [`recovery::settle_to`] then
//! compares the result with the manifest. `recovery/` has the decision table for that.
//!
//! The module guarantees:
//! - Every file under a segment's final name was verified against its root before it got that name.
//! - A segment that was acknowledged as landed survives a power cut.
//! - A file that no record knows is never deleted. It is moved to `.ringway/quarantine/` instead.
//!
//! The module opens no sockets, does not read the manifest, and accepts no file name that a peer chose.

mod base;
mod custody;
mod digests;
mod directory;
mod disk;
mod disk_error;
mod drafts;
mod files;
pub mod growing;
pub mod healing;
mod holes;
mod hooks;
mod inventory;
mod landing;
mod locks;
mod open;
mod options;
mod path;
mod permissions;
mod pins;
mod private_files;
mod private_names;
mod quarantine;
pub mod recovery;
mod registration;
mod removal;
pub mod reuse;
mod space;
mod staging;
mod step;
mod store;
mod trash;
mod want;

pub use base::Base;
pub use custody::Custody;
pub(crate) use custody::state::Scope;
pub use digests::Digests;
pub(crate) use digests::lanes::Lanes;
pub(crate) use digests::stored::StoredDigests;
pub use directory::Directory;
pub use disk::Disk;
pub use disk::chunked::{ChunkUnread, ChunkedFile, is_resident};
pub use disk::copy::{copy_range, copy_start};
pub use disk::identity::Identity;
pub use disk::state::Paths;
pub use disk_error::{DiskError, Doing};
pub(crate) use drafts::{
    Applied, Arrival, DRAFTS_FOLDER, DraftPlace, Needs, mark_drafts_recovered, write_alone,
};
pub use drafts::{Draft, Drafts};
pub use files::Files;
pub(crate) use files::place::VersionPlace;
pub use files::reader::{ReadError, Reader};
pub use files::version::VersionFile;
pub use growing::grown::LandGrownError;
pub use healing::engine_name::EngineName;
pub use healing::scrub::{Health, Scrubbed};
#[cfg(feature = "sim")]
pub use hooks::{Edge, Sabotage, Verdict};
pub use inventory::Inventory;
pub use inventory::file::{INVENTORY, records_in};
pub use inventory::questions::Held;
pub use inventory::record::{InventoryDamage, Record};
pub use landing::Lander;
pub use landing::begin::Landing;
pub use landing::landed::{LandError, Landed};
pub use landing::unstaged::Named;
pub use open::{LockedStore, OpenError, hold, take_lock};
pub use options::{Ownership, StoreOptions};
pub(crate) use path::is_part_file;
pub use path::{
    CUT_OUTDATED, CUTS_FOLDER, PRIVATE_FOLDER, PathRefused, RelativePath, TAILS_FOLDER, folders_above,
    is_cut_file, is_inside_link, is_put_file, parent_folder,
};
pub use permissions::Permissions;
pub use permissions::attributes::{ATTRIBUTES_LABEL, Attributes};
pub use permissions::folder_modes::FolderModes;
pub use pins::Pins;
pub use private_files::PrivateFiles;
#[cfg(feature = "sim")]
pub use private_names::may_be_draft_for;
pub use private_names::{SegmentVersion, captured_name};
pub use quarantine::Quarantine;
pub use quarantine::appends::quarantine_appends;
pub use quarantine::state::Why;
pub use recovery::forget::forget;
pub use recovery::reconcile::Reconciled;
pub use recovery::start::Recovery;
pub use registration::Registration;
pub use registration::imported::{IMPORTED_BYTES_MIN, IMPORTED_FOLDER, imported_name};
pub use registration::inline::{Keeping, SmallFile};
pub use registration::pin::{DigestError, Digested, PinError};
pub use removal::Removal;
pub use removal::remove::Gone;
pub use reuse::share::{Shared, Sharing, Spare};
pub use space::{PastBoard, Space};
pub(crate) use space::{PastSeat, PastUse};
pub use staging::StagingArea;
pub use staging::error::{BeginError, CheckpointError, LinkError, WriteError};
pub use staging::handle::{StagingHandle, VerifiedChunk, WithBuffer};
pub use staging::read_partial::{NotReady, Partial};
pub use staging::shared_file::{Lent, LentFile, Outline};
pub use staging::staging_file::Staging;
pub use staging::whole::WholeSegment;
pub use staging::writer::{ChunkSink, ChunkWriter};
pub use step::Step;
pub use store::{Parts, Store};
pub(crate) use trash::fair_share;
#[cfg(feature = "server")]
pub(crate) use trash::{EarlierTimes, TrashedPaths};
pub use trash::{
    Past, ShardTrash, TRASH_FOLDER, Trash, TrashCause, TrashIndex, TrashNote, TrashRules, TrashState,
    TrashStatus,
};
pub use want::Want;
