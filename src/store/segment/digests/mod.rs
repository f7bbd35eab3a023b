//! Digests of files. `hash` computes them, `lanes` lets short files share a call of the kernel, and `stored` keeps them
//! in `digests/`.

pub(super) mod hash;
pub(super) mod lanes;
mod state;
pub(super) mod stored;

pub use state::Digests;
