//! Segments on this disk, compared with the manifest. `reconcile` finds what is missing, `acquire` pins or fetches it,
//! `fetch_backlog` refills the fetch plan, `inline` lands files from the log, and `before_snapshot` saves those that a
//! snapshot would drop. `delete_files` knows which surplus files may go, and `removals` removes them.
//! `watermark`, `readiness`, `sync` and `announce` track how far this node and the others are. `stuck` finds
//! and reports the segments that do not come, and `returned` takes their files when somebody puts them back.
//! `promotion` compares a learner with the voters. `awaited` lists the missing objects, `donors` keeps their content
//! under its former names, and `objects` lands them from there.

mod acquire;
mod announce;
mod awaited;
mod before_snapshot;
mod delete_files;
mod donors;
mod fetch_backlog;
mod inline;
mod inline_memory;
mod inline_queue;
mod objects;
mod promotion;
mod readiness;
mod reconcile;
mod removals;
mod returned;
mod state;
mod stopped_log;
mod stuck;
mod sync;
mod trash_notes;
mod watermark;

pub use delete_files::{LeftPins, Pin};
pub(crate) use state::{Replication, ReplicationOptions};
pub(crate) use stopped_log::land_logged_files;
pub use watermark::{MissingSegment, Watermarks};
