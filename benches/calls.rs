//! Measures an embedder's three main calls on three nodes in this process: an append to a `Log`, a put and a get.
//!
//! `cargo bench -p ringway-benches --bench calls`. `RINGWAY_BENCH_DIR` chooses the directory, and with it the disk.
//! Each group begins with a baseline that does the work on one plain file, without a copy and without a network. An
//! append and a put are answered when two nodes have flushed them. The first line of the output describes the machine.

use std::error::Error;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use criterion::Criterion;
use ring::digest::{SHA256, digest};
use ringway::{Engine, LogOptions, Shard, ShardId};

use timing::{group, in_flight, write_durably};

mod cluster;
mod led;
mod machine;
mod timing;

type Failure = Box<dyn Error + Send + Sync>;

const PATIENCE: Duration = Duration::from_secs(60);
const RECORD_BYTES: usize = 256;
/// Sizes of an object that travels in an entry of the log, and of one that travels as a file.
const OBJECT_BYTES: [usize; 2] = [4 << 10, 128 << 10];

fn appends(criterion: &mut Criterion, leader: &Shard, plain: &Path) -> Result<(), Failure> {
    let record = cluster::noise(0, RECORD_BYTES);
    let mut file = File::create(plain.join("log"))?;
    let log = leader.open_log("log", LogOptions::default()).wait()?;
    let mut group = group(criterion, format!("append of {RECORD_BYTES} bytes"));
    group.bench_function("baseline write and fdatasync", |bench| {
        bench.iter(|| file.write_all(&record).and_then(|()| file.sync_data()).expect("a sound disk"));
    });
    in_flight(&mut group, "Log", || log.append(&record));
    group.finish();
    Ok(())
}

fn puts(criterion: &mut Criterion, leader: &Shard, plain: &Path, bytes: usize) {
    let (noise, mut number) = (cluster::noise(1, bytes), 0_u64);
    // Each content is new, because a node links a file whose content it has already.
    let mut next = || {
        number += 1;
        let mut content = noise.clone();
        content[..8].copy_from_slice(&number.to_le_bytes());
        (format!("put-{bytes}-{number}"), content)
    };
    let mut group = group(criterion, format!("put of {} KiB", bytes >> 10));
    group.bench_function("baseline write, fdatasync, rename and fsync", |bench| {
        bench.iter(|| {
            let (name, content) = next();
            write_durably(plain, &name, |file| file.write_all(&content)).expect("a sound disk");
        });
    });
    in_flight(&mut group, "leader", || {
        let (name, content) = next();
        leader.put(name, content)
    });
    group.finish();
}

/// Measures the look-up and the verified read of one object that each node has.
fn gets(criterion: &mut Criterion, shards: &[Shard], plain: &Path, bytes: usize) -> Result<(), Failure> {
    let (name, content) = (format!("get-{bytes}"), cluster::noise(2, bytes));
    let path = plain.join(&name);
    fs::write(&path, &content)?;
    shards[0].put(name.clone(), content.clone()).wait()?;
    for shard in shards {
        let object = shard.get(&name).wait()?;
        // Opening waits until this node has the file.
        object.open().wait()?;
        assert!(object.read(..).wait()? == content, "a node has other bytes");
    }
    let mut group = group(criterion, format!("get of {} KiB", bytes >> 10));
    group.bench_function("baseline read and SHA-256", |bench| {
        bench.iter(|| digest(&SHA256, &fs::read(&path).expect("the file was written")));
    });
    let name = name.as_str();
    for (role, shard) in ["leader", "follower"].into_iter().zip(shards) {
        in_flight(&mut group, role, || async move { shard.get(name).await?.read(..).await });
    }
    group.finish();
    Ok(())
}

fn main() -> Result<(), Failure> {
    machine::print();
    let above = std::env::var_os("RINGWAY_BENCH_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    println!("directory: {}", above.display());
    let folder = tempfile::tempdir_in(&above)?;
    let plain = folder.path().join("plain");
    fs::create_dir(&plain)?;
    let engines = led::open(folder.path(), 3)?;
    let mut shards = Vec::new();
    for engine in &engines {
        shards.push(engine.shard(ShardId(0))?.within(PATIENCE));
    }

    let mut criterion = Criterion::default().configure_from_args();
    for bytes in OBJECT_BYTES {
        gets(&mut criterion, &shards, &plain, bytes)?;
    }
    appends(&mut criterion, &shards[0], &plain)?;
    for bytes in OBJECT_BYTES {
        puts(&mut criterion, &shards[0], &plain, bytes);
    }
    criterion.final_summary();
    engines.into_iter().for_each(Engine::shut_down);
    Ok(())
}
