//! Checks that this build opens all data that earlier releases have written, and runs the programs of the last manual.
//!
//! Files of a release are written once and never changed. For a release with new formats, add these to a file
//! `make*.rs`. Then `scripts/released-roots.sh COMMIT LEVEL` writes `released/roots/LEVEL`.
//! `scripts/released-cluster.py` lets the released program write the clusters of `killed`.

mod archive;
mod buckets;
mod killed;
mod levels;
mod lift;
#[allow(deprecated, reason = "this module is built in older releases too")]
mod make;
mod make_buckets;
mod make_store;
mod make_teams;
mod manual;
mod store;
mod teams;
mod unpacked;
