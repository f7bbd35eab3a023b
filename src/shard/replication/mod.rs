//! Segments on this disk, compared with the manifest. The parts above learn the results by a [`ReplicationEvent`].
//!
//! | module | job |
//! |---|---|
//! | `start`, `changes`, `reconcile` | find what is missing: at a start, after each entry, and by a walk |
//! | `acquire`, `fetch_backlog` | pin a segment, land it from a growing file, or plan its fetch |
//! | `inline`, `inline_queue`, `inline_memory` | land small files from the log |
//! | `before_snapshot`, `stopped_log` | save those files before their log is dropped |
//! | `awaited`, `donors`, `objects` | land objects from content that this node has under other names |
//! | `links`, `past` | land the kept versions of buckets as links to those files, or fetch them after the live files |
//! | `await_streams`, `gather` | delay the fetch of an object for its stream, and its landing for other landings |
//! | `sweep_drafts`, `rescue` | remove drafts; keep the versions that are removed before they land |
//! | `delete_files`, `removals`, `trash_notes` | decide which files may go, and remove them |
//! | `stuck`, `damage`, `mending` | segments that do not come, and those that are damaged |
//! | `own_content` | lands a file that does not come from any file of this node with its content |
//! | `watermark`, `readiness`, `sync`, `status` | how far this node is |
//! | `durability`, `space` | which nodes have a segment, and which take new ones |

mod acquire;
mod await_streams;
mod awaited;
mod before_snapshot;
mod changes;
mod custody;
mod damage;
mod delete_files;
mod donors;
mod durability;
mod fetch_backlog;
mod gather;
mod inline;
mod inline_memory;
mod inline_queue;
mod links;
mod mending;
mod objects;
mod own_content;
mod owner;
mod past;
mod readiness;
mod reconcile;
mod removals;
mod rescue;
mod space;
mod start;
mod state;
mod status;
mod stopped_log;
mod stuck;
mod sweep_drafts;
mod sync;
mod trash_notes;
mod watermark;

pub use delete_files::{LeftPins, Pin};
pub(crate) use durability::time_to_hash;
pub(crate) use space::Grants;
pub use state::Replication;
pub(crate) use state::{ReplicationEvent, ReplicationOptions};
pub(crate) use status::{LOAD_FULL, LOAD_IMPATIENT};
pub(crate) use stopped_log::{land_logged_files, logged_contents};
pub use watermark::Watermarks;
