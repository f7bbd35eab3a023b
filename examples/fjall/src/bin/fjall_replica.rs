//! Copies a fjall database to another directory with `serve` and `pull` while an application writes to it.
//!
//! ```text
//! cargo run -p ringway-fjall-example --bin fjall_replica
//! ```
//!
//! Ringway copies immutable files, and fjall has others too: its tables never change, but its journal and a few small
//! files do (`cut.rs` lists them, with the reasons). Therefore the example pauses its writer for a fraction of a second
//! and takes a *cut* of the database's directory: hard links to the tables and copies of the other files.
//!
//! The writer continues while the cut is served and pulled. If fjall removes a table after a compaction, the cut's link
//! keeps the file. The example then opens a copy of the pulled files in fjall and compares every key and value. At the
//! end it does the same with the closed database.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use ringway::admin::access::Access;
use ringway::admin::copy::{
    PullOptions, PullReport, PullRequest, ServeOptions, pull_secured, serve_renewing,
};

use ringway_fjall_example::cut::{copy_to_open, cut_closed, remove, take_cut};
use ringway_fjall_example::load::{Load, Model, difference, read_all};

type Failure = Box<dyn Error + Send + Sync>;

/// Number of cuts taken while the writer runs.
const CUTS: usize = 5;
/// Time for which the writer continues between two cuts.
const WRITING: Duration = Duration::from_millis(500);

fn main() -> Result<(), Failure> {
    let base = tempfile::tempdir()?;
    let secret = secret()?;
    let live = base.path().join("live");
    let load = Load::new(&live)?;
    load.while_writing(|| {
        (0..CUTS).try_for_each(|number| {
            thread::sleep(WRITING);
            let name = format!("cut-{number}");
            let to = base.path().join("cuts").join(&name);
            let began = Instant::now();
            let taken = load.paused(|model| {
                let taken = take_cut(load.db(), load.keyspaces(), &live, &to);
                taken.map(|taken| (taken, model.clone(), began.elapsed()))
            });
            let (taken, model, paused) = taken?;
            println!(
                "{name}: {} files linked, {} copied, the writer paused for {paused:?}",
                taken.linked, taken.copied
            );
            replicate(base.path(), &name, &model, &secret)?;
            Ok::<_, Failure>(remove(&to)?)
        })
    })??;
    println!("{} batches written; the database is closed", load.batches());
    let model = load.close();
    cut_closed(&live, &base.path().join("cuts/closed"))?;
    replicate(base.path(), "closed", &model, &secret)
}

/// Pulls the cuts to the replica's directory, opens a copy of the newest there, and compares it with the model.
fn replicate(base: &Path, name: &str, model: &Model, secret: &str) -> Result<(), Failure> {
    let report = transfer(base, secret)?;
    // fjall writes to a database that it opens, and the replica's files belong to Ringway.
    let scratch = base.join("scratch");
    remove(&scratch)?;
    copy_to_open(&base.join("replica").join(name), &scratch)?;
    let found = read_all(&scratch)?;
    if let Some(what) = difference(model, &found) {
        return Err(format!("{name} differs: {what}").into());
    }
    let keys: usize = found.values().map(BTreeMap::len).sum();
    println!(
        "{name}: {} files, {} bytes fetched in {:.3} s; it opens, and its {keys} keys and values are the source's",
        report.segments, report.bytes_fetched, report.seconds
    );
    Ok(())
}

/// Serves the cuts from one thread and pulls them from another. On two machines, `ringway serve` and `ringway pull
/// --delete` do the same.
fn transfer(base: &Path, secret: &str) -> Result<PullReport, Failure> {
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let serving = ServeOptions { dir: base.join("cuts"), listen, cache: Some(base.join("cache/digests")) };
    let stop = AtomicBool::new(false);
    let (served, pulling) = (Access::new(secret, None)?, Access::new(secret, None)?);
    let (tell, ready) = mpsc::channel();
    thread::scope(|scope| {
        let ready_at = move |address| tell.send(address).expect("the other thread waits for it");
        let server =
            scope.spawn(|| serve_renewing(&serving, served, mpsc::channel().1, &stop, &|_| {}, ready_at));
        // If no address arrives, the server has ended. Its result below says why.
        let pulled = ready.recv().map(|address| {
            let dest = base.join("replica");
            let options = PullOptions { address, dest, delete: true, wait_for_space: false, cores: None };
            pull_secured(PullRequest::new(options), pulling, &AtomicBool::new(false), |_| {})
        });
        stop.store(true, Ordering::Relaxed);
        server.join().map_err(|_| "the server panicked")??;
        Ok(pulled??.report)
    })
}

/// Generates a secret, in the format of a secret file.
fn secret() -> Result<String, Failure> {
    let mut random = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(random.iter().map(|byte| format!("{byte:02x}")).collect())
}
