//! Runs three Ringway nodes inside an application that uses glommio. The application and the nodes' cores share one
//! executor on one thread. The cores are guests in a task queue of their own.
//!
//! ```text
//! cargo run --example guest_glommio --features glommio
//! ```

#[path = "guest/cluster.rs"]
mod cluster;
#[path = "kv/scene.rs"]
mod scene;

use std::path::Path;
use std::time::Duration;

use cluster::{Failure, prepare};
use glommio::io::DmaFile;
use glommio::{Latency, LocalExecutorBuilder, Placement, Shares};
use ringway::Engine;
use ringway::admin::guest::GuestNode;

/// Size of one read or write in bytes, a multiple of the device's block size.
const PART_BYTES: usize = 1 << 20;

fn main() -> Result<(), Failure> {
    let base = tempfile::tempdir()?;
    let nodes = prepare(base.path())?;
    // glommio 0.9 judges a device by the first file that it opens there, and judges wrongly if that file is empty.
    let first = base.path().join("not-empty");
    std::fs::write(&first, [0; 4096])?;
    LocalExecutorBuilder::new(Placement::Unbound).make()?.run(async move {
        DmaFile::open(&first).await?.close().await?;
        application(nodes).await
    })
}

/// Starts the nodes' cores as tasks of this executor, founds the cluster, does the application's work, and stops
/// the nodes.
async fn application(nodes: Vec<GuestNode>) -> Result<(), Failure> {
    // Ringway gets a fifth of the thread's time when both have work, and never runs for long without a pause.
    let queue = glommio::executor().create_task_queue(
        Shares::Static(250),
        Latency::Matters(Duration::from_millis(2)),
        "ringway",
    );
    let (mut cores, mut engines) = (Vec::new(), Vec::<Engine>::new());
    for node in nodes {
        for core in node.cores {
            cores.push(glommio::spawn_local_into(core.run_on_glommio(), queue)?);
        }
        engines.push(node.engine.await?);
    }
    for engine in &engines {
        engine.ready(Duration::from_secs(60)).await?;
    }

    cluster::keep(&engines, write, read).await?;
    scene::play(&engines).await?;

    engines.into_iter().for_each(Engine::shut_down);
    for core in cores {
        core.await?;
    }
    Ok(())
}

/// Writes a file as a storage engine seals it: the file is complete and durable under its name before it is registered.
async fn write(path: &Path, content: Vec<u8>) -> Result<(), Failure> {
    let file = DmaFile::create(path).await?;
    for (place, part) in content.chunks(PART_BYTES).enumerate() {
        let mut buffer = file.alloc_dma_buffer(part.len());
        buffer.as_bytes_mut().copy_from_slice(part);
        file.write_at(buffer, (place * PART_BYTES) as u64).await?;
    }
    file.fdatasync().await?;
    Ok(file.close().await?)
}

async fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let file = DmaFile::open(path).await?;
    let mut content = Vec::with_capacity(cluster::SEGMENT_BYTES);
    while content.len() < cluster::SEGMENT_BYTES {
        let part = file.read_at(content.len() as u64, PART_BYTES).await?;
        content.extend_from_slice(&part);
    }
    file.close().await?;
    Ok(content)
}
