//! A free core fetches a part of a segment that another core owns. Whatever happens to the helping core, the owner
//! lands the right bytes once, and only after all writes have ended.

use std::cell::Cell;
use std::rc::Rc;

use ringway::limits::{CHUNK_BYTES, LEND_CHUNKS_MIN, LEND_OUT_CHUNKS_MAX, PEER_SERVES_MAX};
use ringway::segment::Sabotage;
use ringway::stats::TransferStats;
use ringway::transfer::{HelpRequest, Helper, Helpers};
use ringway::transport::Transport;
use ringway::uring::{Core, Errno, MailReceiver, Priority, mailbox};
use ringway::{Nanos, NodeId};
use support::seeds::Seeds;

use super::{Rig, Target, transport};
use crate::simulator::{Fault, Loss, OpKind, Rule, twice};

const CHUNKS: u64 = 81;
const BYTES: usize = 80 * CHUNK_BYTES + 1000;
/// Number of chunks after which a test interferes with a helper. A helper that works only for a moment fetches far
/// fewer.
const SOON: u64 = 6;

/// A target whose first core owns its segments, and a second core that helps.
pub(super) struct Team {
    pub(super) target: Target,
    helper: Rc<Helper>,
    core: Core,
    transport: Transport,
}

/// Serves requests for help on a core, whenever the core is free.
async fn help(helper: Rc<Helper>, transport: Transport, mut mail: MailReceiver<Box<HelpRequest>>) {
    while let Some(loan) = mail.receive().await {
        let help = Rc::clone(&helper).help(*loan, transport.clone());
        drop(Core::current().spawn(Priority::Bulk, help));
    }
}

pub(super) fn start(rig: &mut Rig) -> Team {
    start_with(rig, Helper::default())
}

fn start_with(rig: &mut Rig, helper: Helper) -> Team {
    let core = rig.sim.core(rig.target, 1);
    let (helper, transport) = (Rc::new(helper), transport(&core, NodeId(2)));
    let (sender, mail) = mailbox(4);
    drop(core.spawn(Priority::Urgent, help(Rc::clone(&helper), transport.clone(), mail)));
    let helpers = Rc::new(Helpers::new(1, move |_, loan| {
        let _nobody_helps = sender.try_send(loan);
    }));
    let peer = rig.source_address();
    let target = rig.start_helped_target_from(peer, Some(helpers));
    Team { target, helper, core, transport }
}

/// Runs until the other core has fetched this many chunks.
fn brought(rig: &mut Rig, team: &Team, chunks: u64) {
    let stats = Rc::clone(&team.target.stats);
    rig.sim.run_until(move || stats.chunks_lent.get() >= chunks, Nanos::from_secs(60));
    assert_eq!(team.target.store.inventory.held().count(), 0, "it is in the middle");
}

fn stands(rig: &Rig) -> bool {
    rig.sim.host(rig.target).disk.file(&format!("/data/dest/{}", rig.samples[0].path)).is_some()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_free_core_fetches_a_part_of_a_large_segment_and_every_chunk_comes_once() {
    let (mut lent, mut runs) = (0, 0);
    let seeds = Seeds::one_of(1..=16);
    for seed in &seeds {
        let mut rig = Rig::new(seed, &[BYTES]);
        let team = start(&mut rig);
        rig.finish(&team.target);
        let stats = &team.target.stats;
        let came = stats.chunks_lent.get();
        println!("seed {seed}: {came} of {CHUNKS} chunks came through the other core");
        // A helper that is slow to reach the source fetches one piece. A fast one fetches as much as the owner.
        assert!((CHUNKS / 8..CHUNKS * 3 / 4).contains(&came), "{came} of {CHUNKS} chunks");
        (lent, runs) = (lent + came, runs + 1);
        assert!(stats.bytes_lent.get() > (came - 1) * CHUNK_BYTES as u64);
        assert_eq!(stats.bytes_fetched.get(), rig.total(), "nothing is fetched twice");
        assert_eq!((stats.failed.get(), stats.landed.get(), stats.chunks_refetched.get()), (0, 1, 0));
        assert!(team.helper.is_free(), "it has given back what it had");
    }
    if seeds.is_complete() {
        assert!(lent * 3 > runs * CHUNKS, "{lent} of {} chunks", runs * CHUNKS);
    }
}

/// Segments below `LEND_CHUNKS_MIN` chunks are fetched by their owner alone. A helper that is busy is asked again
/// later.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_small_segment_is_not_shared_and_a_core_that_is_busy_is_asked_again() {
    let mut rig = Rig::new(1, &[(LEND_CHUNKS_MIN as usize - 1) * CHUNK_BYTES; 4]);
    let team = start(&mut rig);
    rig.finish(&team.target);
    assert_eq!(team.target.stats.chunks_lent.get(), 0);

    let mut rig = Rig::new(2, &[3 * BYTES, BYTES]);
    let team = start(&mut rig);
    rig.finish(&team.target);
    let stats = &team.target.stats;
    assert!(stats.chunks_lent.get() > 0 && stats.failed.get() == 0, "{stats:?}");
    assert_eq!(stats.bytes_fetched.get(), rig.total(), "nothing is fetched twice");
}

#[test]
fn another_core_fetches_a_part_of_a_segment_that_is_just_large_enough() {
    for seed in Seeds::one_of(1..=6) {
        let mut rig = Rig::new(seed, &[LEND_CHUNKS_MIN as usize * CHUNK_BYTES]);
        let team = start(&mut rig);
        rig.finish(&team.target);
        let stats = &team.target.stats;
        assert!((1..=LEND_CHUNKS_MIN / 2).contains(&(stats.chunks_lent.get() as u32)), "{stats:?}");
        assert_eq!(stats.bytes_fetched.get(), rig.total(), "nothing is fetched twice");
    }
}

/// The segments are fetched one after the other, so that the first land soon and the other core helps with most.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_another_core_fetches_a_large_part_of_many_large_segments() {
    for seed in Seeds::one_of(1..=4) {
        let chunks = |index: u64| LEND_CHUNKS_MIN as usize + (seed * 7 + index * 5) as usize % 13;
        let sizes: Vec<usize> =
            (0..9).map(|index| chunks(index) * CHUNK_BYTES - (index as usize * 911)).collect();
        let mut rig = Rig::new(seed, &sizes);
        let team = start(&mut rig);
        let store = Rc::clone(&team.target.store);
        rig.sim.run_until(move || store.inventory.held().next().is_some(), Nanos::from_secs(60));
        let stats = &team.target.stats;
        let before = stats.bytes_fetched.get();
        assert!(before < rig.total() / 2, "{before} of {} bytes before the first stood", rig.total());
        rig.finish(&team.target);
        let share = stats.bytes_lent.get() * 100 / rig.total();
        println!("seed {seed}: {share} % of the bytes came through the other core");
        // If the other core helped with the first segment only, the share would be 4 %.
        assert!(share >= 10, "{share} %: {stats:?}");
        assert_eq!(stats.bytes_fetched.get(), rig.total(), "nothing is fetched twice");
        assert_eq!((stats.failed.get(), stats.landed.get()), (0, 9), "{stats:?}");
        assert!(team.helper.is_free(), "it has given back what it had");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_helpers_connection_that_breaks_costs_the_owner_nothing_but_its_part() {
    for seed in Seeds::one_of(1..=3) {
        let mut rig = Rig::new(seed, &[BYTES]);
        let team = start(&mut rig);
        brought(&mut rig, &team, SOON);
        let transport = team.transport.clone();
        rig.sim.block_on(&team.core, async move { transport.disconnect_unless(|_| false) });
        rig.finish(&team.target);
        let stats = &team.target.stats;
        assert_eq!((stats.failed.get(), stats.landed.get()), (0, 1), "the fetch went on");
        assert!(stats.chunks_lent.get() < CHUNKS / 2, "{stats:?}: it brought no more");
        assert!(team.helper.is_free());
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_core_that_is_stopped_in_the_middle_writes_no_more_and_the_owner_fetches_the_rest() {
    for seed in Seeds::one_of(1..=3) {
        let mut rig = Rig::new(seed, &[BYTES]);
        let team = start(&mut rig);
        brought(&mut rig, &team, SOON);
        let helper = Rc::clone(&team.helper);
        rig.sim.block_on(&team.core, async move { helper.stop().await });
        let lent = team.target.stats.chunks_lent.get();
        assert!(lent < CHUNKS / 4, "{lent} chunks: it went on");
        rig.finish(&team.target);
        let stats = &team.target.stats;
        assert!(stats.chunks_lent.get() <= lent + 4, "{lent} before, {stats:?}: it has stopped");
        assert_eq!((stats.failed.get(), stats.landed.get()), (0, 1), "the fetch went on");
    }
}

/// A helper that gets work of its own finishes the chunks that it has accepted, and accepts no more.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_core_that_gets_work_of_its_own_fetches_its_assigned_chunks_and_no_more() {
    for seed in Seeds::one_of(1..=2) {
        let mut rig = Rig::new(seed, &[3 * BYTES]);
        let busy = Rc::new(Cell::new(false));
        let is_busy = Rc::clone(&busy);
        let team = start_with(&mut rig, Helper::unless(move || is_busy.get()));
        brought(&mut rig, &team, SOON);
        busy.set(true);
        rig.finish(&team.target);
        let stats = &team.target.stats;
        assert!(stats.chunks_lent.get() <= LEND_OUT_CHUNKS_MAX.into(), "{stats:?}");
        assert_eq!((stats.failed.get(), stats.landed.get()), (0, 1));
        assert_eq!(stats.bytes_fetched.get(), rig.total(), "nothing that was on its way was given up");
    }
}

/// Other streams of the node occupy all of its places at the source but one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_source_counts_a_helper_towards_the_limit_of_its_node() {
    let mut rig = Rig::new(1, &[BYTES]);
    let _asked = rig.greedy(rig.target, 1, PEER_SERVES_MAX as u32 - 1);
    rig.sim.run_for(Nanos::from_millis(200));
    let team = start(&mut rig);
    rig.finish(&team.target);
    let stats = &team.target.stats;
    assert_eq!((stats.chunks_lent.get(), stats.failed.get(), stats.landed.get()), (0, 0, 1), "{stats:?}");
}

/// Fetches a segment with a chunk that stays damaged until the target has noticed it. With these seeds the source reads
/// its file from the disk.
fn with_a_damaged_chunk(seed: u64, chunk: u64) -> Rc<TransferStats> {
    let mut rig = Rig::new(seed, &[BYTES]);
    let path = format!("/data/source/{}", rig.samples[0].path);
    let flip = |rig: &Rig| rig.sim.host(rig.source).disk.rot(&path, chunk * CHUNK_BYTES as u64 + 5, 1);
    assert!(flip(&rig));
    let team = start(&mut rig);
    let stats = Rc::clone(&team.target.stats);
    rig.sim.run_until(move || stats.chunks_refetched.get() > 0, Nanos::from_secs(60));
    assert!(flip(&rig), "sound again");
    rig.finish(&team.target);
    let stats = Rc::clone(&team.target.stats);
    assert_eq!(stats.bytes_fetched.get(), rig.total() + CHUNK_BYTES as u64, "that chunk alone came twice");
    stats
}

/// The first piece that a helper gets is the end of the segment, and chunk 75 lies there.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_chunk_that_arrives_damaged_at_a_helper_is_fetched_by_the_owner_alone() {
    for seed in Seeds::recorded([1, 3]) {
        let stats = with_a_damaged_chunk(seed, 75);
        assert_eq!((stats.chunks_refetched.get(), stats.failed.get(), stats.landed.get()), (1, 0, 1));
    }
}

/// Chunk 2 comes to the owner itself. All other chunks arrive before that attempt ends.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_chunk_that_arrives_damaged_at_the_owner_costs_no_other_chunk() {
    let stats = with_a_damaged_chunk(1, 2);
    assert_eq!((stats.chunks_refetched.get(), stats.failed.get(), stats.landed.get()), (1, 1, 1));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_write_that_fails_at_a_helper_is_done_again_by_the_owner() {
    let mut through_helper = 0;
    let seeds = Seeds::one_of(1..=4);
    for seed in &seeds {
        let mut rig = Rig::new(seed, &[BYTES]);
        let failing = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Write).path("staging").skip(10 + seed * 3);
        let (node, failing) = (rig.target, rig.sim.fault(rig.target, failing));
        let team = start(&mut rig);
        rig.finish(&team.target);
        let stats = &team.target.stats;
        assert_eq!((rig.sim.hits(node, failing), stats.landed.get()), (1, 1));
        through_helper += u64::from(stats.failed.get() == 0);
    }
    if seeds.is_complete() {
        assert!(through_helper > 0, "no write of a helper failed");
    }
}

/// One write takes ten seconds, either the helper's or the owner's. Nothing lands before it has ended.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_nothing_lands_while_a_helper_may_still_write() {
    let mut waited = 0;
    for skip in 10..=17 {
        let mut rig = Rig::new(skip, &[BYTES]);
        let slow = Rule::new(Fault::Slow(Nanos::from_secs(10))).on(OpKind::Write).path("staging").skip(skip);
        let (node, slow) = (rig.target, rig.sim.fault(rig.target, slow));
        let team = start(&mut rig);
        while rig.sim.hits(node, slow) == 0 {
            rig.sim.run_for(Nanos::MILLISECOND);
        }
        rig.sim.run_for(Nanos::from_secs(9));
        let fetched = team.target.stats.bytes_fetched.get();
        assert!(!stands(&rig), "skip {skip}: it has landed, and a write goes on");
        rig.finish(&team.target);
        assert_eq!(team.target.stats.landed.get(), 1);
        waited += u64::from(fetched > rig.total() * 9 / 10);
    }
    assert!(waited > 0, "no owner had all but what a helper was writing");
}

/// Breaks the connections in the middle of a fetch, so that a checkpoint is written, and then cuts the power. Returns
/// the number of chunks that the other core had fetched by then, and the number that the next process reused.
fn cut_in_the_middle(seed: u64, sabotage: Sabotage) -> (u64, u64) {
    let mut rig = Rig::new(seed, &[BYTES]);
    let (source, node) = (rig.source, rig.target);
    let first = start(&mut rig);
    first.target.store.disk.sabotage(sabotage);
    brought(&mut rig, &first, 1 + seed);
    rig.sim.cut(source, node);
    let stats = Rc::clone(&first.target.stats);
    rig.sim.run_until(move || stats.failed.get() > 0, Nanos::from_secs(10));
    let lent = first.target.stats.chunks_lent.get();
    drop(first);
    rig.sim.power_cut_with(node, Loss::All);
    rig.nothing_wrong_stands();
    rig.sim.restart(node);
    let second = start(&mut rig);
    rig.finish(&second.target);
    assert_eq!(second.target.stats.landed.get(), 1);
    (lent, second.target.stats.chunks_reused.get())
}

/// Chunks that a checkpoint records survive a power cut, whichever core has written them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_checkpointed_chunks_survive_a_power_cut_whichever_core_wrote_them() {
    for seed in Seeds::one_of(1..=4) {
        let (lent, kept) = cut_in_the_middle(seed, Sabotage::None);
        assert!(
            kept >= lent && lent > seed,
            "seed {seed}: {lent} chunks of the other core, {kept} kept in all"
        );
    }
}

/// With this sabotage a checkpoint records chunks before they are durable. The next process does not rely on them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_checkpoint_that_counts_chunks_that_are_not_durable_is_found() {
    let (lent, kept) = cut_in_the_middle(1, Sabotage::BitBeforeData);
    assert!(kept < lent, "{lent} chunks of the other core, {kept} kept in all");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_landed_segment_survives_a_power_cut_whichever_core_wrote_it() {
    for seed in Seeds::one_of(1..=2) {
        let mut rig = Rig::new(seed, &[BYTES]);
        let first = start(&mut rig);
        rig.finish(&first.target);
        assert!(first.target.stats.chunks_lent.get() > 0);
        drop(first);
        let node = rig.target;
        rig.sim.power_cut_with(node, Loss::All);
        rig.sim.restart(node);
        let second = start(&mut rig);
        assert_eq!(second.target.store.inventory.held().count(), 1, "it is believed");
        rig.finish(&second.target);
        assert_eq!(second.target.stats.bytes_fetched.get(), 0);
    }
}

/// If a fetch is cancelled, its helper stops too. The segment can be wanted again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_fetch_that_is_given_up_is_given_up_by_its_helper_too_and_may_begin_again() {
    for seed in Seeds::one_of(1..=3) {
        let mut rig = Rig::new(seed, &[BYTES]);
        let team = start(&mut rig);
        brought(&mut rig, &team, SOON);
        let want = rig.want(0);
        let driver = Rc::clone(&team.target.driver);
        let core = rig.sim.core(rig.target, 0);
        rig.sim.block_on(&core, async move { driver.forget(want.id) });
        rig.sim.run_for(Nanos::from_millis(500));
        assert!(team.helper.is_free(), "it knows");
        let (store, want) = (Rc::clone(&team.target.store), rig.want(0));
        rig.sim.block_on(
            &core,
            async move { store.staging.discard_staged(want.id).await.expect("a sound disk") },
        );
        assert!(team.target.store.staging.staged().is_empty(), "nobody has a claim to it");
        let (driver, want) = (Rc::clone(&team.target.driver), rig.want(0));
        assert!(rig.sim.block_on(&core, async move { driver.want(want) }));
        rig.finish(&team.target);
        assert_eq!((team.target.stats.failed.get(), team.target.stats.landed.get()), (0, 1));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_same_seed_lends_the_same_chunks() {
    twice(5, |seed| {
        let mut rig = Rig::new(seed, &[BYTES]);
        let team = start(&mut rig);
        rig.finish(&team.target);
        rig.sim.digest()
    });
}
