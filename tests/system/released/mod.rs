//! Checks that this build opens all data that earlier releases have written, and still has the names on which their
//! users depend.
//!
//! Files of a release are written once and never changed. For a new release with new formats or names:
//! 1. Add the new formats to `make.rs`. Then `scripts/released-roots.sh COMMIT LEVEL` writes `released/roots/LEVEL`.
//! 2. `RELEASED_NAMES=$PWD/tests/system/released/reference/LEVEL.txt` names the file that
//!    `cargo test --test system -- --ignored write_names` writes.
//! 3. `scripts/public-api.sh --write` lists the public API; its diff shows what vanished.

mod archive;
mod levels;
#[allow(deprecated, reason = "this module is built in older releases too")]
mod make;
mod reference;
mod unpacked;
