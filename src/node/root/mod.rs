//! Fixed names and small files of a node's root: its layout, its identity, its generations, and the boot in which it
//! was written.

mod birth;
pub(crate) mod boot_id;
pub(crate) mod generation;
pub(crate) mod identity;
pub(crate) mod layout;
pub(crate) mod other_founding;
pub(crate) mod permit;
pub(crate) mod plain_links;
pub(crate) mod running;
pub(crate) mod shard_generation;
