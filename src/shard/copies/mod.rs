//! The question that is asked before a node gives up its copy of the shard (decision D32).
//!
//! - `question` has the question and its verdict.
//! - `holdings` tells other nodes which files this one has, and gets the same from them.
//! - `inquire` gathers these answers, and has `cluster::Evidence` judge every file.

pub(super) mod holdings;
mod inquire;
pub(super) mod question;
pub(super) mod state;
