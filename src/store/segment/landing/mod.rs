//! Every file of the store gets its final name here.
//!
//! | module | job |
//! |---|---|
//! | `begin` | returns the `Landing` of a segment |
//! | `land` | runs the steps in their order: sync, rename, sync of the folder, record |
//! | `pinned` | runs the last steps for a file that is durable in `pins/` |
//! | `linked` | runs them for many links to verified files |
//! | `rename`, `exchange` | give the name, and never replace an unknown file |
//! | `engine_file` | decides whether a file gets a name that belongs to an engine |
//! | `finish_landings` | completes the landings that lack their records |
//! | `unstaged` | gives the names that need no new record |

pub(super) mod begin;
pub(super) mod engine_file;
mod exchange;
mod finish_landings;
mod land;
pub(super) mod landed;
mod linked;
mod pinned;
mod rename;
mod state;
pub(super) mod unstaged;

pub use state::Lander;
