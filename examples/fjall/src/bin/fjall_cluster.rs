//! Replicates a fjall database to the two other nodes of a cluster while an application writes to it.
//!
//! ```text
//! cargo run -p ringway-fjall-example --bin fjall_cluster
//! ```
//!
//! Ringway replicates immutable files, and fjall has others too: its tables never change, but its journal and a few
//! small files do (`cut.rs` lists them, with the reasons). Therefore the example replicates *cuts* of the
//! database:
//!
//! 1. The writer pauses for a fraction of a second, while the example makes a cut of the database's directory: hard
//!    links to the tables and copies of the other files.
//! 2. Ringway's `DirectoryAdapter` turns the difference from the previous cut into one batch of changes (`source.rs`).
//! 3. The batch is committed as a whole or not at all. A replica that has installed the batch's log index holds a
//!    complete database, never a mixture of two cuts.
//!
//! The three nodes run in this process, each with its own threads, files and sockets. The example stops node 3 halfway
//! and opens it again on the same data root. Node 3 then fetches the segments that it missed. The test
//! runs the nodes as processes and kills one.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use ringway::{ChangeOptions, Engine, Nanos};

use ringway_fjall_example::cluster::{Place, SHARD, builder, places, secret};
use ringway_fjall_example::load::Load;
use ringway_fjall_example::source::{Failure, Named, Source, compare, landed};

/// Number of cuts. Node 3 stops after one of them and returns after a later one.
const CUTS: usize = 12;
const STOPPED_AFTER: usize = 3;
const BACK_AFTER: usize = 8;
/// Time for which the writer continues between two cuts.
const WRITING: Duration = Duration::from_millis(250);
/// Time limit for a replica to install a cut.
const INSTALL_MAX: Nanos = Nanos::from_secs(30);

fn main() -> Result<(), Failure> {
    let base = tempfile::tempdir()?;
    let places = places(base.path())?;
    let secret = secret()?;
    let open = |place: &Place| builder(&places, place, &secret).open();
    let [source_at, second_at, third_at] = places.as_slice() else { return Err("three places".into()) };
    let (first, second, third) = (open(source_at)?, open(second_at)?, open(third_at)?);
    // The first node founds the cluster, now that all members run.
    first.ready(Duration::from_secs(60)).wait()?;

    let live = base.path().join("live");
    let load = Load::new(&live)?;
    let mut source = Source::new(&live, first.shard(SHARD)?)?;
    let reopen = || Ok(open(third_at)?);
    let (last, third) = load.while_writing(|| replicate(&load, &mut source, third, reopen))??;
    for (node, place) in [(&second, second_at), (&third, third_at)] {
        check(node, place, &last, base.path())?;
    }

    println!("{} batches written; the database is closed", load.batches());
    let model = load.close();
    let closed = source.closed(model, ChangeOptions::default())?;
    for (node, place) in [(&second, second_at), (&third, third_at)] {
        check(node, place, &closed, base.path())?;
    }
    [third, second, first].into_iter().for_each(Engine::shut_down);
    Ok(())
}

/// Takes all cuts, some of them while node 3 is down. Returns the last cut, and node 3.
fn replicate(
    load: &Load,
    source: &mut Source,
    third: Engine,
    reopen: impl Fn() -> Result<Engine, Failure>,
) -> Result<(Named, Engine), Failure> {
    let mut third = Some(third);
    let mut last = None;
    for number in 0..CUTS {
        thread::sleep(WRITING);
        let began = Instant::now();
        // With all nodes up, wait until the cut has landed on all three. With one node down, wait for the default,
        // which is a majority.
        let options = if third.is_some() { landed(3, 10) } else { ChangeOptions::default() };
        let cut = source.cut(load, options)?;
        let (index, on) = (cut.committed.index, cut.committed.landed);
        println!("{}: log index {index}, on {on} nodes after {:?}", cut.name, began.elapsed());
        last = Some(cut);
        if number == STOPPED_AFTER
            && let Some(node) = third.take()
        {
            node.shut_down();
            println!("node 3 is down");
        }
        if number == BACK_AFTER {
            third = Some(reopen()?);
            println!("node 3 is back");
        }
    }
    Ok((last.ok_or("no cut")?, third.ok_or("node 3 did not come back")?))
}

/// Waits until a replica has installed the cut's batch, then compares the replica's copy with the source's data.
fn check(node: &Engine, place: &Place, cut: &Named, base: &Path) -> Result<(), Failure> {
    let _keeps_the_files = node.shard(SHARD)?.view_from(cut.committed.index, INSTALL_MAX).wait()?;
    let keys = compare(&place.segments, cut, &base.join("scratch"))?;
    println!(
        "node {}: {} opens in fjall, and its {keys} keys and values are the source's",
        place.node, cut.name
    );
    Ok(())
}
