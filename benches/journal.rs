//! Measures the appends, flushes and reads of a `Journal` on three nodes in this process, beside one local disk.
//!
//! `cargo bench -p ringway-benches --bench journal`. `RINGWAY_BENCH_DIR` chooses the directory, and with it the disk.
//! Each group begins with a baseline that does the work on plain files, without a copy and without a network. All nodes
//! apply the steps meanwhile. The first line of the output describes the machine.

use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use criterion::{Criterion, Throughput};
use ringway::{Batch, Engine, Journal, JournalFiles, JournalReader, JournalStep, JournalWriter, block_on};

use timing::{group, in_flight, write_durably};

mod cluster;
mod led;
mod machine;
mod timing;

type Failure = Box<dyn Error + Send + Sync>;

const RECORD_BYTES: [usize; 2] = [256, 20_000];
/// Sizes of a table that travels in the entry, of one from memory, and of one that streams.
const TABLE_BYTES: [usize; 3] = [10_000, 700_000, 48 << 20];
/// Size of one write of an engine to its table.
const BLOCK_BYTES: usize = 4 << 10;
const READ_TABLE_BYTES: usize = 64 << 20;
/// Sizes of reads, each with the distance between the places at which they may begin.
const READS: [(usize, usize); 3] = [(4 << 10, 4 << 10), (4_200, 1), (100_000, 1)];

/// Engine that keeps its files, and drops the records.
struct Node {
    files: Arc<Mutex<JournalFiles>>,
    reader: JournalReader,
}

impl Node {
    fn start(mut journal: Journal, lead: impl Fn(JournalWriter) + Send + 'static) -> Self {
        let node = Self { files: Arc::default(), reader: journal.reader() };
        let files = Arc::clone(&node.files);
        thread::spawn(move || {
            while let Some(step) = block_on(journal.next()).expect("the journal is sound") {
                match step {
                    JournalStep::Files(new) => *files.lock().expect("no panic") = new,
                    JournalStep::Record(_) => {}
                    JournalStep::Lead(writer) => lead(writer),
                }
            }
        });
        node
    }
}

fn appends(criterion: &mut Criterion, writer: &JournalWriter, plain: &Path, bytes: usize) -> io::Result<()> {
    let record = cluster::noise(0, bytes);
    let mut file = File::create(plain.join("log"))?;
    let mut group = group(criterion, format!("append of {bytes} bytes"));
    group.bench_function("baseline write and fdatasync", |bench| {
        bench.iter(|| file.write_all(&record).and_then(|()| file.sync_data()).expect("a sound disk"));
    });
    in_flight(&mut group, "Journal", || writer.append(&record));
    group.finish();
    // The trim frees the disk for the next group.
    writer.commit(Batch::new().covers(writer.append(&record).wait()?)).wait()?;
    Ok(())
}

/// Measures a table from its first write until it is durable under its name.
fn flushes(criterion: &mut Criterion, writer: &JournalWriter, plain: &Path, bytes: usize) {
    let mut content = cluster::noise(1, bytes);
    let mut number = 0_u64;
    // Each content is new, because a node links a file whose content it has already.
    let mut write = |table: &mut dyn Write| {
        number += 1;
        content[..8].copy_from_slice(&number.to_le_bytes());
        content.chunks(BLOCK_BYTES).try_for_each(|block| table.write_all(block))
    };
    let mut group = group(criterion, format!("flush of {bytes} bytes"));
    group.throughput(Throughput::Bytes(bytes as u64));
    group.bench_function("baseline write, fdatasync, rename and fsync", |bench| {
        bench.iter(|| write_durably(plain, "table", &mut write).expect("a sound disk"));
    });
    let covered = writer.append(b"a record").wait().expect("all nodes run");
    group.bench_function("Journal", |bench| {
        bench.iter(|| {
            let mut table = writer.create();
            write(&mut table).expect("all nodes run");
            writer.commit(Batch::new().put("table", &table).covers(covered)).wait().expect("all nodes run")
        });
    });
    group.finish();
}

/// Measures reads at random places of a table in the page cache.
fn reads(
    criterion: &mut Criterion,
    writer: &JournalWriter,
    node: &Node,
    plain: &Path,
) -> Result<(), Failure> {
    let content = cluster::noise(2, READ_TABLE_BYTES);
    fs::write(plain.join("read"), &content)?;
    let file = File::open(plain.join("read"))?;
    writer.commit(Batch::new().put("read", content.clone())).wait()?;
    node.reader.catch_up().wait()?;
    let table = node.files.lock().expect("no panic")["read"].clone();
    let mut found = vec![0; READ_TABLE_BYTES];
    table.read_at(&mut found, 0)?;
    assert!(found == content, "the node has other bytes");
    for (bytes, step) in READS {
        let buffer = &mut found[..bytes];
        let mut place = 0;
        let mut next = || {
            place = (place + 7_368_787) % ((READ_TABLE_BYTES - bytes) / step);
            (place * step) as u64
        };
        let mut group = group(criterion, format!("repeated read of {bytes} bytes"));
        group.bench_function("baseline pread", |bench| bench.iter(|| file.read_exact_at(buffer, next())));
        group.bench_function("read_at", |bench| bench.iter(|| table.read_at(buffer, next())));
        group.finish();
    }
    Ok(())
}

/// Measures the first read of each leaf of a table in the page cache, which checks its SHA-256.
fn first_reads(criterion: &mut Criterion, engine: &Engine) -> Result<(), Failure> {
    let object = engine.shard(ringway::ShardId(0))?.get("db/files/read").wait()?;
    let mut table = object.open_checked().wait()?;
    let mut block = [0; BLOCK_BYTES];
    let mut places = (0..READ_TABLE_BYTES as u64).step_by(64 << 10).cycle().skip(1);
    let mut group = group(criterion, format!("first read of {BLOCK_BYTES} bytes"));
    group.bench_function("read_at", |bench| {
        bench.iter(|| {
            let place = places.next().expect("a cycle");
            if place == 0 {
                table = object.open_checked().wait().expect("the node runs");
            }
            table.read_at(&mut block, place)
        });
    });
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
    let (leads, writers) = mpsc::channel();
    let mut nodes = Vec::new();
    for (at, engine) in engines.iter().enumerate() {
        engine.ready(std::time::Duration::from_secs(60)).wait()?;
        let leads = leads.clone();
        nodes.push(Node::start(engine.journal("db").wait()?, move |writer| drop(leads.send((at, writer)))));
    }
    let (leader, writer) = writers.recv()?;
    let follower = (leader + 1) % nodes.len();

    let mut criterion = Criterion::default().configure_from_args();
    reads(&mut criterion, &writer, &nodes[follower], &plain)?;
    first_reads(&mut criterion, &engines[follower])?;
    writer.append(b"a record").wait()?;
    let mut catch_ups = group(&mut criterion, "catch-up before a read".to_owned());
    in_flight(&mut catch_ups, "writer", || nodes[leader].reader.catch_up());
    in_flight(&mut catch_ups, "follower", || nodes[follower].reader.catch_up());
    catch_ups.finish();
    for bytes in RECORD_BYTES {
        appends(&mut criterion, &writer, &plain, bytes)?;
    }
    for bytes in TABLE_BYTES {
        flushes(&mut criterion, &writer, &plain, bytes);
    }
    criterion.final_summary();
    engines.into_iter().for_each(Engine::shut_down);
    Ok(())
}
