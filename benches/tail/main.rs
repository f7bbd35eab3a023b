//! Measures how fast appends to a growing file reach its replicas, beside a bare relay of the same bytes over TCP.
//!
//! `cargo bench -p ringway-benches --bench tail -- --way tail|log|relay --case visible|durable|stream [--dir DIR]
//! [--seconds 3] [--bytes 128] [--writers 1]`. `scripts/bench-tail.sh` runs all of them, and PostgreSQL. A writer and
//! two replicas run in one process, on loopback, with their files below DIR. The way `log` has only the case
//! `durable`, with a thread for each of the writers.
//!
//! - `visible`: one append after the other. The latency ends when a reader on a replica has the record.
//! - `durable`: one append after the other. The latency ends when the writer knows that it and a replica have flushed.
//! - `stream`: appends without a pause. The latencies are those of `visible`, and the rate counts until all are there.

mod records;
mod relay;
mod replicated;

use std::error::Error;
use std::path::PathBuf;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use relay::Relay;
use replicated::Replicated;

#[allow(dead_code, reason = "the benchmarks of segments use the rest")]
#[path = "../cluster/mod.rs"]
mod cluster;
#[path = "../machine/mod.rs"]
mod machine;
#[path = "../quantile/mod.rs"]
mod quantile;
#[allow(dead_code, reason = "the benchmarks of requests use the rest")]
#[path = "../taken/mod.rs"]
mod taken;

type Failure = Box<dyn Error + Send + Sync>;
/// Lengths that a reader on a replica has seen, with their times.
type Arrivals = Receiver<(u64, Instant)>;

/// Longest time for an append to arrive.
const PATIENCE: Duration = Duration::from_secs(30);
const WARM_UP: Duration = Duration::from_millis(500);

/// File with replicas.
trait Log {
    /// Appends a record. With `is_durable`, the replicas flush it.
    fn append(&mut self, record: &[u8], is_durable: bool) -> Result<(), Failure>;

    /// Waits until this node and one replica have flushed everything.
    fn wait_durable(&mut self) -> Result<(), Failure>;
}

struct Options {
    way: String,
    case: String,
    dir: PathBuf,
    time: Duration,
    bytes: usize,
    writers: usize,
}

fn options() -> Result<Option<Options>, Failure> {
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let (way, case, dir) = (String::new(), "visible".to_owned(), std::env::temp_dir());
    let mut options = Options { way, case, dir, time: Duration::from_secs(3), bytes: 128, writers: 1 };
    while let Some(argument) = arguments.next() {
        let value = arguments.next().ok_or(format!("{argument} wants a value"))?;
        match argument.as_str() {
            "--way" => options.way = value,
            "--case" => options.case = value,
            "--dir" => options.dir = PathBuf::from(value),
            "--seconds" => options.time = Duration::from_secs(value.parse()?),
            "--bytes" => options.bytes = value.parse()?,
            "--writers" => options.writers = value.parse()?,
            other => return Err(format!("unknown argument {other}").into()),
        }
    }
    // `cargo bench` and `cargo test` run the benchmark without arguments.
    Ok((!options.way.is_empty()).then_some(options))
}

fn main() -> Result<(), Failure> {
    let Some(options) = options()? else {
        println!("tail: no way, nothing measured");
        return Ok(());
    };
    machine::print();
    let dir = tempfile::tempdir_in(&options.dir)?;
    let (mut log, arrivals): (Box<dyn Log>, Arrivals) = match options.way.as_str() {
        "log" if options.case == "durable" => return records::measure(dir.path(), &options),
        _ if options.writers != 1 => return Err("only the case durable of the way log has writers".into()),
        "tail" | "ringway" => Replicated::open(dir.path())?,
        "relay" => Relay::open(dir.path())?,
        other => return Err(format!("no way {other} for this case").into()),
    };
    let mut run = Run { record: vec![0x5a; options.bytes], len: 0, arrivals };
    run.case(&mut *log, &options.case, WARM_UP)?;
    let meter = taken::Meter::begin(&options.dir)?;
    let each = run.case(&mut *log, &options.case, options.time)?;
    meter.end(each);
    Ok(())
}

struct Run {
    record: Vec<u8>,
    /// Number of bytes that were appended.
    len: u64,
    arrivals: Arrivals,
}

impl Run {
    fn case(&mut self, log: &mut dyn Log, case: &str, time: Duration) -> Result<Vec<Duration>, Failure> {
        match case {
            "visible" => self.visible(log, time),
            "durable" => self.durable(log, time),
            "stream" => self.stream(log, time),
            other => Err(format!("no case {other}").into()),
        }
    }

    fn append(&mut self, log: &mut dyn Log, is_durable: bool) -> Result<Instant, Failure> {
        let begun = Instant::now();
        log.append(&self.record, is_durable)?;
        self.len += self.record.len() as u64;
        Ok(begun)
    }

    fn visible(&mut self, log: &mut dyn Log, time: Duration) -> Result<Vec<Duration>, Failure> {
        let (end, mut each) = (Instant::now() + time, Vec::new());
        while Instant::now() < end {
            let begun = self.append(log, false)?;
            let mut arrived = (0, begun);
            while arrived.0 < self.len {
                arrived = self.arrivals.recv_timeout(PATIENCE)?;
            }
            each.push(arrived.1 - begun);
        }
        Ok(each)
    }

    fn durable(&mut self, log: &mut dyn Log, time: Duration) -> Result<Vec<Duration>, Failure> {
        let (end, mut each) = (Instant::now() + time, Vec::new());
        while Instant::now() < end {
            let begun = self.append(log, true)?;
            log.wait_durable()?;
            each.push(begun.elapsed());
        }
        Ok(each)
    }

    fn stream(&mut self, log: &mut dyn Log, time: Duration) -> Result<Vec<Duration>, Failure> {
        let (end, mut appended) = (Instant::now() + time, Vec::new());
        while Instant::now() < end {
            let begun = self.append(log, false)?;
            appended.push((self.len, begun));
        }
        let (mut each, mut arrived) = (Vec::with_capacity(appended.len()), (0, end));
        for (len, begun) in appended {
            while arrived.0 < len {
                arrived = self.arrivals.recv_timeout(PATIENCE)?;
            }
            each.push(arrived.1 - begun);
        }
        Ok(each)
    }
}
