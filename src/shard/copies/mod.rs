//! The question that is asked before a node gives up its copy of the shard (decision D32).
//!
//! - `question` has the question and its verdict.
//! - `holdings` tells other nodes which files this one has, and gets the same from them.
//! - `inquire` gathers these answers, and has `cluster::Evidence` judge every file.
//! - `promotion` compares a learner with the voters by the same answers.
//! - `deleted` lets a node whose log has no room find out from them which of its files are deleted.

mod deleted;
mod holdings;
mod inquire;
mod promotion;
mod question;
mod state;

pub(crate) use question::{CopyQuestion, CopyVerdict, Departure, FileList, Obstacle};
pub use state::Copies;
