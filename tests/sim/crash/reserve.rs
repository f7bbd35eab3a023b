//! Tests the looks at the free space of a disk that shows changes only after a commit, as btrfs does.

use futures_util::future::join_all;
use ringway::Nanos;
use ringway::uring::{Dir, Reserve};

use super::rig::{ROOT, host};
use crate::simulator::{Fault, OpKind, Rule, SimOptions};

#[test]
fn callers_that_find_the_space_short_at_the_same_time_share_their_commits() {
    let mut options = SimOptions::default();
    options.disk.shows_space_late = true;
    let (mut sim, node) = host(1, options);
    let rule = sim.fault(node, Rule::new(Fault::Slow(Nanos::MILLISECOND)).on(OpKind::Space).times(u64::MAX));
    let core = sim.core(node, 0);
    let told = sim.block_on(&core, async {
        let reserve = Reserve::on(Dir::open_root(ROOT).await.expect("it exists"));
        reserve.look_if_due().await;
        join_all((0..20).map(|_| reserve.space(|_| true))).await.into_iter().flatten().count()
    });
    // The first look, the commit of the first caller, and one commit for all who came during it.
    assert_eq!((told, sim.hits(node, rule)), (20, 3));
}
