//! Checks that the data path allocates per connection and per segment, but not per chunk.
//!
//! A counting allocator compares a pull of many chunks with one of few: the difference is the cost of the chunks. The
//! test runs on the real kernel and over loopback, where chunks leave the page cache by reference. A zero-copy send
//! would need one task per notification.
#![expect(unsafe_code, reason = "an allocator is unsafe by its trait")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;

use ringway::admin::access::Access;
use ringway::admin::copy::{PullOptions, PullRequest, ServeOptions, pull_secured, serve_renewing};

const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
const CHUNK_BYTES: usize = 1 << 20;
const FEW: usize = 16;
const MANY: usize = 112;

struct Counting;

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
    /// Value of `COUNT` when the source began to listen.
    static READY: Cell<u64> = const { Cell::new(0) };
}

fn access() -> Access {
    Access::new(SECRET, None).expect("a valid secret")
}

/// Returns the number of allocations of this thread so far.
fn count() -> u64 {
    COUNT.with(Cell::get)
}

fn one_more() {
    // The counter of a thread that is ending no longer exists.
    let _ended = COUNT.try_with(|count| count.set(count.get() + 1));
}

// SAFETY: the system allocator does all the work. Counting changes a number of this thread and does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        one_more();
        // SAFETY: the caller's promises are passed on unchanged.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        // SAFETY: the caller's promises are passed on unchanged.
        unsafe { System.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        one_more();
        // SAFETY: the caller's promises are passed on unchanged.
        unsafe { System.realloc(place, layout, bytes) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Pulls one segment of `chunks` chunks. Returns the allocations of the target and of the source.
fn allocations(dir: &Path, chunks: usize) -> (u64, u64) {
    let source = dir.join(format!("source-{chunks}"));
    std::fs::create_dir(&source).expect("a folder");
    let content: Vec<u8> = (0..chunks * CHUNK_BYTES).map(|place| ((place * 31) >> 9) as u8).collect();
    std::fs::write(source.join("segment"), content).expect("a file");
    static STOP: AtomicBool = AtomicBool::new(false);
    STOP.store(false, Ordering::Relaxed);
    let (tell, told) = mpsc::channel::<SocketAddr>();
    let serving = thread::spawn(move || {
        let options =
            ServeOptions { dir: source, listen: "127.0.0.1:0".parse().expect("an address"), cache: None };
        let ready = move |address| {
            READY.with(|at| at.set(count()));
            tell.send(address).expect("somebody waits");
        };
        serve_renewing(&options, access(), mpsc::channel().1, &STOP, &|_| {}, ready).expect("served");
        count() - READY.with(Cell::get)
    });
    let address = told.recv().expect("it serves");
    let options = PullOptions {
        address,
        dest: dir.join(format!("target-{chunks}")),
        delete: false,
        wait_for_space: false,
        cores: NonZeroU16::new(1),
    };
    let pulling = thread::spawn(move || {
        let never = AtomicBool::new(false);
        pull_secured(PullRequest::new(options), access(), &never, |_| {}).expect("pulled");
        count()
    });
    let target = pulling.join().expect("the pull ends");
    STOP.store(true, Ordering::Relaxed);
    (target, serving.join().expect("the server ends"))
}

#[test]
fn a_chunk_is_received_verified_written_and_sent_without_an_allocation() {
    let dir = tempfile::tempdir().expect("a directory");
    let (few, many) = (allocations(dir.path(), FEW), allocations(dir.path(), MANY));
    let chunk = |few: u64, many: u64| (many as f64 - few as f64) / (MANY - FEW) as f64;
    let (target, source) = (chunk(few.0, many.0), chunk(few.1, many.1));
    println!("allocations a chunk: target {target:.2}, source {source:.2}; of a pull of few {few:?}");
    // An allocation for each chunk gives 1. Timers and queues that grow with the machine's timing gave up to 0.18.
    assert!(target < 0.5 && source < 0.5, "target {target:.2}, source {source:.2}");
}

#[test]
fn a_repeated_read_of_a_checked_file_allocates_nothing() {
    let cluster = ringway::testing::TestCluster::new(1);
    let shard = cluster.shard(1);
    shard.put("table", vec![7; 2 * CHUNK_BYTES]).wait().expect("put");
    let file = shard.get("table").wait().expect("listed").open_checked().wait().expect("it opens");
    let allocations = || {
        let before = count();
        for offset in [0, 4096, 65_000, CHUNK_BYTES as u64 - 1] {
            assert_eq!(file.clone().read_at(&mut [0; 4096], offset).expect("sound"), 4096);
        }
        count() - before
    };
    assert!(allocations() > 0, "a first read allocates the checksums");
    assert_eq!(allocations(), 0);
}
