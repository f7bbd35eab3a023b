//! Segments on this disk, compared with the manifest. `reconcile` finds what is missing, `acquire` pins or fetches it,
//! `fetch_backlog` refills the fetch plan, `inline` lands files from the log, and `before_snapshot` saves those that a
//! snapshot would drop. `delete_files` knows which surplus files may go, and `removals` removes them.
//! `watermark`, `readiness`, `sync` and `announce` track how far this node and the others are. `stuck` finds
//! and reports the segments that do not come, and `returned` takes their files when somebody puts them back.
//! `promotion` compares a learner with the voters. `awaited` lists the missing objects, `donors` keeps their content
//! under its former names, and `objects` lands them from there.

pub(super) mod absence;
pub(super) mod acquire;
pub(super) mod announce;
mod awaited;
mod before_snapshot;
pub(super) mod delete_files;
mod donors;
pub(super) mod fetch_backlog;
pub(super) mod inline;
mod inline_memory;
pub(super) mod inline_queue;
mod objects;
pub(super) mod promotion;
pub(super) mod readiness;
pub(super) mod reconcile;
mod removals;
pub(super) mod returned;
pub(super) mod state;
pub(super) mod stopped_log;
pub(super) mod stuck;
pub(super) mod sync;
pub(super) mod trash_notes;
pub(super) mod watermark;
