//! Past of the buckets below level 20, which each node keeps in its trash.

mod notes;

pub(super) use notes::Notes;
