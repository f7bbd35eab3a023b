//! Parts of a shard that only an upgrade from an earlier version needs. Nothing here knows another part.

mod gate;

pub(crate) use gate::Gate;
