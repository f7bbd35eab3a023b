//! Regression tests: of 5,000 reads at once, more than half failed with `Busy`, and so did the puts beside them.

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use ringway::testing::TestCluster;
use ringway::{LogIndex, block_on};

use support::binary::content;
use support::wait::PATIENCE;

fn burst(count: usize) {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let whole = content(1, 3 << 20);
    shard.put("table", whole.clone()).wait().expect("put");
    let object = shard.get("table").wait().expect("listed");
    let view = shard.current_view().wait().expect("complete");
    let start = |number: usize| number * 4099 % (whole.len() - 64);

    let began = std::time::Instant::now();
    let read = |number| object.read(start(number) as u64..start(number) as u64 + 64);
    let reads = Vec::from_iter((0..count).map(read));
    shard.put("beside", "the reads").wait().expect("reads take no room from changes");
    // A caller may await its reads in any order.
    for (number, read) in reads.into_iter().enumerate().rev() {
        assert!(read.wait().expect("it has waited") == whole[start(number)..][..64]);
    }
    println!("{count} reads: {:?}", began.elapsed());

    let all = || 0..count;
    block_on(try_join_all(all().map(|_| shard.get("table")))).expect("gets");
    block_on(try_join_all(all().map(|_| view.get("table")))).expect("gets of a view");
    block_on(try_join_all(all().map(|_| shard.list("t").all()))).expect("listings");
    block_on(try_join_all(all().map(|_| shard.current_view()))).expect("views");
    block_on(try_join_all(all().map(|_| object.pin()))).expect("pins");
    println!("and look-ups: {:?}", began.elapsed());
    // Each file is closed at once, because a process has few descriptors.
    block_on(try_join_all(all().map(|_| async { object.open().await.map(drop) }))).expect("files");
    block_on(try_join_all(all().map(|_| async { object.open_checked().await.map(drop) }))).expect("checked");
    println!("and files: {:?}", began.elapsed());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_more_reads_than_a_mailbox_holds_wait_for_their_turns() {
    burst(5000);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_hundred_thousand_reads_wait_for_their_turns() {
    burst(100_000);
}

#[test]
fn reads_that_wait_for_long_do_not_hold_up_the_others() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    shard.put("a", "1").wait().expect("put");
    let mut waiting = Vec::from_iter((0..3000).map(|_| shard.view_from(LogIndex(u64::MAX), 2 * PATIENCE)));
    assert_eq!(shard.get("a").wait().expect("listed").read(..).wait().expect("read"), b"1");
    assert!(waiting.iter_mut().all(|view| view.now_or_never().is_none()));
}
