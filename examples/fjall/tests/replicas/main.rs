//! Tests replicas of a fjall database under load: `cargo build && cargo test -p ringway-fjall-example`.

mod clustered;
mod pulled;

use ringway_fjall_example::load::Load;
use support::wait::until;

/// Waits until the writer has written `more` batches.
fn wait_for_batches(load: &Load, more: u64) {
    let goal = load.batches() + more;
    until("the writer writes", || load.batches() >= goal);
}
