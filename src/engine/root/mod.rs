//! Fixed names and small files of a node's root: its layout, its identity, and the boot in which it was written.

mod birth;
pub(super) mod boot_id;
pub(super) mod identity;
pub(super) mod layout;
pub(super) mod running;
pub(super) mod tls_peers;
