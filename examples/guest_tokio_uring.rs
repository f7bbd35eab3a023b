//! Runs three Ringway nodes inside an application that uses tokio-uring. The application and the nodes' cores share one
//! runtime on one thread. The cores are guests among the application's own tasks.
//!
//! ```text
//! cargo run --example guest_tokio_uring --features tokio-uring
//! ```

#[path = "guest/cluster.rs"]
mod cluster;
#[path = "kv/scene.rs"]
mod scene;

use std::path::Path;
use std::time::Duration;

use cluster::{Failure, prepare};
use ringway::Engine;
use ringway::admin::guest::GuestNode;
use tokio_uring::fs::File;

fn main() -> Result<(), Failure> {
    let base = tempfile::tempdir()?;
    let nodes = prepare(base.path())?;
    tokio_uring::start(application(nodes))
}

/// Starts the nodes' cores as tasks of this runtime, founds the cluster, does the application's work, and stops the
/// nodes.
async fn application(nodes: Vec<GuestNode>) -> Result<(), Failure> {
    let (mut cores, mut engines) = (Vec::new(), Vec::<Engine>::new());
    for node in nodes {
        // Each core runs for at most half a millisecond at a time, so that the application can answer its own requests.
        let guests = node.cores.into_iter().map(|core| core.slice(Duration::from_micros(500)));
        cores.extend(guests.map(|core| tokio_uring::spawn(core.run_on_tokio_uring())));
        engines.push(node.engine.await?);
    }
    for engine in &engines {
        engine.ready(Duration::from_secs(60)).await?;
    }

    cluster::keep(&engines, write, read).await?;
    scene::play(&engines).await?;

    engines.into_iter().for_each(Engine::shut_down);
    for core in cores {
        core.await??;
    }
    Ok(())
}

/// Writes a file as a storage engine seals it: the file is complete and durable under its name before it is registered.
async fn write(path: &Path, content: Vec<u8>) -> Result<(), Failure> {
    let file = File::create(path).await?;
    let (written, _content) = file.write_all_at(content, 0).await;
    written?;
    file.sync_all().await?;
    Ok(file.close().await?)
}

async fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let file = File::open(path).await?;
    let (read, content) = file.read_exact_at(vec![0; cluster::SEGMENT_BYTES], 0).await;
    read?;
    file.close().await?;
    Ok(content)
}
