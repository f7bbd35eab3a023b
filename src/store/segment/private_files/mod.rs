//! Files in `checkpoints/`, which have the content of puts and checkpoints before any segment has it.

mod state;

pub use state::PrivateFiles;
pub(super) use state::private_name;
