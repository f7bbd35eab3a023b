//! Measures a durable put of SlateDB on three nodes, and on its local file store with flushes.

use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use slatedb::Db;
use slatedb::object_store::ObjectStore;
use slatedb::object_store::local::LocalFileSystem;

use crate::Result;
use crate::node::put_durably;
use crate::processes::Cluster;

const TURNS: usize = 5;
/// Puts of one store before the other has its turn. With single puts, one store's background work would always fall
/// into the time of the other.
const TURN_PUTS: usize = 200;
const VALUE_BYTES: usize = 100;

/// Measures with the writer on each node, so on the shard's leader and on its followers.
pub fn run() -> Result {
    let processors = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = processors.lines().find_map(|line| line.strip_prefix("model name\t: ")).unwrap_or("unknown");
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    println!("# machine: {model}, {} cores, Linux {}", std::thread::available_parallelism()?, kernel.trim());
    let disk = Command::new("stat").args(["-f", "-c", "%T"]).arg(std::env::temp_dir()).output()?.stdout;
    println!(
        "# {TURNS} alternating turns of {TURN_PUTS} puts of {VALUE_BYTES} bytes, {}, {} debug assertions",
        str::from_utf8(&disk)?.trim(),
        if cfg!(debug_assertions) { "with" } else { "without" },
    );
    println!("writer  store                   p50 ms  p99 ms");
    for node in &Cluster::start()?.nodes {
        println!("{}", node.ask("bench")?.join("\n"));
    }
    Ok(())
}

/// Prints a row for each store. SlateDB has its default settings.
pub async fn measure(node: u64, ringway: Arc<dyn ObjectStore>) -> Result {
    let folder = tempfile::tempdir()?;
    let local = Arc::new(LocalFileSystem::new_with_prefix(&folder)?.with_fsync(true));
    let mut stores = Vec::new();
    for (name, store) in [("Ringway, three nodes", ringway), ("local files, flushed", local)] {
        stores.push((
            name,
            Box::pin(Db::builder(format!("bench-{node}").as_str(), store).build()).await?,
            Vec::new(),
        ));
    }
    for turn in 0..TURNS {
        for (_, db, millis) in &mut stores {
            for number in 0..TURN_PUTS {
                let begun = Instant::now();
                put_durably(db, &format!("{turn}/{number}"), &[7; VALUE_BYTES]).await?;
                millis.push(begun.elapsed().as_secs_f64() * 1e3);
            }
        }
    }
    for (name, db, mut millis) in stores {
        millis.sort_by(f64::total_cmp);
        let [p50, p99] = [50, 99].map(|percent| millis[millis.len() * percent / 100]);
        println!("node {node}  {name:22}{p50:8.2}{p99:8.2}");
        db.close().await?;
    }
    Ok(())
}
