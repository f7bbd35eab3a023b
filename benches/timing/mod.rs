//! Settings of criterion for the calls of an embedder, and the baseline of a durable file.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use criterion::measurement::WallTime;
use criterion::{BenchmarkGroup, BenchmarkId, Criterion, SamplingMode, Throughput};
use futures_util::{StreamExt, TryStreamExt, future, stream};
use ringway::block_on;

/// Numbers of calls in flight.
const DEPTHS: [usize; 2] = [1, 64];
const BUFFER_BYTES: usize = 64 << 10;

pub fn group(criterion: &mut Criterion, name: String) -> BenchmarkGroup<'_, WallTime> {
    let mut group = criterion.benchmark_group(name);
    group.sample_size(10).sampling_mode(SamplingMode::Flat).throughput(Throughput::Elements(1));
    group.warm_up_time(Duration::from_secs(1)).measurement_time(Duration::from_secs(2));
    group
}

/// Measures a call with each number of calls in flight.
pub fn in_flight<F, T, E>(group: &mut BenchmarkGroup<'_, WallTime>, name: &str, mut call: impl FnMut() -> F)
where
    F: Future<Output = Result<T, E>>,
    E: Debug,
{
    for depth in DEPTHS {
        group.bench_function(BenchmarkId::new(format!("{name}, at a time"), depth), |bench| {
            bench.iter_custom(|count| {
                let began = Instant::now();
                let answers = stream::iter(0..count).map(|_| call()).buffer_unordered(depth);
                block_on(answers.try_for_each(|_| future::ready(Ok(())))).expect("all nodes run");
                began.elapsed()
            });
        });
    }
}

/// Writes a file, and makes it durable under its name.
pub fn write_durably(
    folder: &Path,
    name: &str,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let staged = folder.join("staged");
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, File::create(&staged)?);
    write(&mut file)?;
    file.into_inner()?.sync_data()?;
    fs::rename(staged, folder.join(name))?;
    File::open(folder)?.sync_all()
}
