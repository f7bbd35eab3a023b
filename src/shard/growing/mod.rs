//! Growing files: this node's engine appends to them, or this node has copies of another node's. The rules are in
//! `state/growing_rules/`. README.md in this folder explains them, and decision D25 has the reasons.
//!
//! A file is *listed* if the manifest has an entry for it. Every opening makes one. Earlier versions have left
//! *unlisted* files, which are adopted: they get their entry when all voters answer, or when an engine opens them.
//!
//! | module | job |
//! |---|---|
//! | `state`, `tail`, `load`, `flush` | the copies on this node, with their files and durable records |
//! | `folder` | notices that this node has lost copies |
//! | `listed` | the manifest's entries: proposes openings and removals, and compares the copies with them |
//! | `elect`, `open` | make this node the writer: ask for promises, and take the furthest copy |
//! | `writing`, `write`, `send`, `receive` | the writer, its stream to each replica, and the replica's side |
//! | `append` | writes the appends to a file that Ringway owns |
//! | `entry` | the writer moves its file to other voters, and goes on after an opening that added nothing |
//! | `keeper` | completes the copies of files without a writer |
//! | `survey`, `voters` | ask the members for their copies; let the group's voters change after the files' |
//! | `follow` | reads growing files, and the segments that they have become |
//! | `mend` | verifies the records in the files of a log, and repairs them from other members |
//! | `compare`, `votes`, `witness` | compare the copies of other files, and mend those that a majority outvotes |
//! | `backup` | finds the ends up to which a backup reads the files |
//! | `seal`, `land`, `end` | register a file, turn its copy into the segment, and remove the copy |
//! | `absent` | files of which this node has no copy |
//! | `migrate` | decides whether an unlisted file has ended, and which member adopts it |

mod absent;
mod advanced;
mod append;
mod backup;
mod compare;
mod elect;
mod end;
mod entry;
mod flush;
mod folder;
mod follow;
mod keeper;
mod land;
mod listed;
mod load;
mod mend;
mod migrate;
mod open;
mod receive;
mod requests;
mod seal;
mod send;
mod state;
mod survey;
mod tail;
mod voters;
mod votes;
mod witness;
mod write;
mod writing;

pub use advanced::{Advanced, MayWrite, OpenedTail};
pub use end::TAIL_LABEL;
pub(crate) use end::sealed_history;
pub use follow::FollowRequest;
pub(crate) use land::{Grown, GrownCopy, Landing};
pub use mend::{CheckedLog, LogUnchecked};
pub(crate) use seal::Sealing;
pub use state::Tails;
