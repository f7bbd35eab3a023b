//! The steps that `scripts/bench-slatedb.sh` measures. They are the same on each store.
//!
//! | step | effect | figure |
//! |---|---|---|
//! | `puts DB COUNT` | puts keys durably, one after the other | median seconds of a put |
//! | `load DB MIB` | writes rows in batches, and flushes them into tables | seconds of all |
//! | `reads DB MIB COUNT` | gets scattered keys of a load, with empty caches | median seconds of a get |

use std::sync::Arc;
use std::time::Instant;

use object_store::ObjectStore;
use object_store::aws::AmazonS3Builder;
use slatedb::config::{FlushOptions, FlushType};
use slatedb::{Db, Settings, WriteBatch};

use crate::Result;
use crate::node::put_durably;

const PUT_BYTES: usize = 100;
const ROW_BYTES: usize = 1024;
const ROWS_A_MIB: u64 = 1024;
/// Prime distance between the rows that are read. No row comes twice, and no two in a row share a block.
const STRIDE: u64 = 1_000_003;

/// Serves steps from standard input on a bucket. The keys are those of the environment.
pub fn run_on_s3(endpoint: &str, bucket: &str) -> Result {
    // The HTTP client demands a provider, also without TLS.
    #[expect(deprecated, reason = "this program makes no connection with TLS")]
    let _installed_already = rustls::crypto::ring::default_provider().install_default();
    let store = AmazonS3Builder::new()
        .with_endpoint(endpoint)
        .with_bucket_name(bucket)
        .with_access_key_id(std::env::var("AWS_ACCESS_KEY_ID")?)
        .with_secret_access_key(std::env::var("AWS_SECRET_ACCESS_KEY")?)
        .with_allow_http(true)
        // A signed payload would cost the client a SHA-256 of every byte.
        .with_unsigned_payload(true)
        .build()?;
    let store: Arc<dyn ObjectStore> = Arc::new(store);
    let runtime = tokio::runtime::Runtime::new()?;
    println!("done");
    for line in std::io::stdin().lines() {
        let line = line?;
        let words = Vec::from_iter(line.split(' ').skip(1));
        runtime.block_on(measure(&words, Arc::clone(&store)))?;
        println!("done");
    }
    Ok(())
}

/// Performs a step, and prints its figure.
pub async fn measure(words: &[&str], store: Arc<dyn ObjectStore>) -> Result {
    let [step, name, numbers @ ..] = words else { return Err("a step needs a database".into()) };
    // A compaction of one step would fall into the time of another. Without any, the tables need no limit.
    let settings = Settings {
        compactor_options: None,
        garbage_collector_options: None,
        l0_max_ssts: 1 << 20,
        l0_max_ssts_per_key: 1 << 20,
        ..Settings::default()
    };
    let db = Box::pin(Db::builder(*name, store).with_settings(settings).build()).await?;
    let seconds = match (*step, numbers) {
        ("puts", [count]) => puts(&db, count.parse()?).await?,
        ("load", [mib]) => load(&db, mib.parse()?).await?,
        ("reads", [mib, count]) => reads(&db, mib.parse()?, count.parse()?).await?,
        _ => return Err(format!("unexpected step: {}", words.join(" ")).into()),
    };
    db.close().await?;
    println!("{seconds}");
    Ok(())
}

async fn puts(db: &Db, count: u64) -> Result<f64> {
    let mut seconds = Vec::new();
    for row in 0..count {
        let begun = Instant::now();
        put_durably(db, &key(row), &value(row)[..PUT_BYTES]).await?;
        seconds.push(begun.elapsed().as_secs_f64());
    }
    median(seconds)
}

async fn load(db: &Db, mib: u64) -> Result<f64> {
    let begun = Instant::now();
    for first in (0..mib).map(|at| at * ROWS_A_MIB) {
        let mut batch = WriteBatch::new();
        (first..first + ROWS_A_MIB).for_each(|row| batch.put(key(row), value(row)));
        let _durable_by_the_flush = db.write(batch).await?;
    }
    db.flush_with_options(FlushOptions { flush_type: FlushType::MemTable }).await?;
    Ok(begun.elapsed().as_secs_f64())
}

async fn reads(db: &Db, mib: u64, count: u64) -> Result<f64> {
    let mut seconds = Vec::new();
    for row in (0..count).map(|at| at * STRIDE % (mib * ROWS_A_MIB)) {
        let begun = Instant::now();
        let found = db.get(key(row)).await?;
        seconds.push(begun.elapsed().as_secs_f64());
        if found.as_deref() != Some(&value(row)[..]) {
            return Err(format!("row {row} is missing, or has a wrong value").into());
        }
    }
    median(seconds)
}

fn key(row: u64) -> String {
    format!("{row:012}")
}

/// Returns the value of a row. Its bytes vary, because a store may skip zeros.
fn value(row: u64) -> [u8; ROW_BYTES] {
    let mut value = [0; ROW_BYTES];
    for (at, word) in (1..).zip(value.as_chunks_mut::<8>().0) {
        *word = (row << 8 | at).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
    }
    value
}

fn median(mut seconds: Vec<f64>) -> Result<f64> {
    seconds.sort_by(f64::total_cmp);
    Ok(*seconds.get(seconds.len() / 2).ok_or("a count must be at least 1")?)
}
