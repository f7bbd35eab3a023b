//! Registers the files that were copied into node 1, in batches and through the admin endpoint of node 1.
//!
//! Every request can be repeated after a failure, because a registration that succeeded is recognised.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::copy::Placed;
use super::import::Item;
use super::plan::Plan;
use crate::cli::access::secret::read_token;
use crate::cli::client::endpoint::{Endpoint, PAGE, RequestError, each_segment};
use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::{ChangeBody, open_files, routes};

/// Maximum number of files in a batch.
const BATCH_FILES: usize = 1000;
/// Size in bytes after which a batch ends. While the next batch is hashed, the other nodes already fetch this one.
const BATCH_BYTES: u64 = 64 << 20;
/// Number of batches in flight.
const WORKERS: usize = 4;
/// Time limit of a batch, without the time to hash its bytes on a slow disk.
const CHANGE_MILLIS: u64 = 30_000;
const SLOW_BYTES_A_MILLI: u64 = 20_000;
/// Time for which a failing request is repeated before the command gives up.
const PATIENCE: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);

struct Job {
    shard: u32,
    kind: &'static str,
    paths: Vec<String>,
    bytes: u64,
}

/// Registers the files that the manifest lacks, and all pending ones.
pub(super) fn register(
    plan: &Plan,
    items: &[Item],
    pending: &BTreeSet<Placed>,
    stop: &AtomicBool,
) -> Result<(), Failure> {
    let worker = Worker { plan, token: read_token(&plan.secret_file)?, stop };
    let jobs = Mutex::new(worker.jobs(items, pending)?);
    let next = || jobs.lock().pop_front();
    let work = || {
        let endpoint = endpoint(plan).with_token(&worker.token);
        while let Some(job) = next() {
            if let Err(failure) = worker.settle(&endpoint, &job) {
                // The other workers must not begin another batch.
                jobs.lock().clear();
                return Err(failure);
            }
        }
        Ok(())
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|_| scope.spawn(work)).collect();
        let ended = workers.into_iter().map(|worker| match worker.join() {
            Ok(result) => result,
            Err(_) => Err(Failure::failed("a registering thread has ended badly")),
        });
        ended.collect::<Vec<_>>().into_iter().collect()
    })
}

fn endpoint(plan: &Plan) -> Endpoint {
    // Each batch has its own time limit, so the client's limit is long.
    Endpoint::new(plan.nodes[0].admin, Duration::from_secs(24 * 3600))
}

struct Worker<'a> {
    plan: &'a Plan,
    token: String,
    stop: &'a AtomicBool,
}

impl Worker<'_> {
    /// Returns the batches to send. New paths are registered. Pending files whose paths are in the manifest are
    /// updated.
    fn jobs(&self, items: &[Item], pending: &BTreeSet<Placed>) -> Result<VecDeque<Job>, Failure> {
        let endpoint = endpoint(self.plan).with_token(&self.token);
        let sizes: BTreeMap<(u32, &str), u64> =
            items.iter().map(|item| ((item.shard, item.path.as_str()), item.bytes)).collect();
        let mut wanted: BTreeSet<(u32, &str)> = sizes.keys().copied().collect();
        wanted.extend(pending.iter().map(|placed| (placed.shard, placed.path.as_str())));
        let mut jobs = VecDeque::new();
        let most = batch_files();
        for shard in 0..self.plan.shards {
            let known = self.known(&endpoint, shard)?;
            let mut new = Vec::new();
            let mut changed = Vec::new();
            for &(_, path) in wanted.range((shard, "")..(shard + 1, "")) {
                let bytes = sizes.get(&(shard, path)).copied();
                if bytes.is_none() && !self.plan.segments(shard).join(path).is_file() {
                    tracing::warn!(path, shard, "its copy was interrupted; import it again");
                    continue;
                }
                let file = (path.to_owned(), bytes.unwrap_or_default());
                match known.contains(path) {
                    false => new.push(file),
                    true if pending.contains(&Placed { shard, path: path.to_owned() }) => changed.push(file),
                    true => {}
                }
            }
            jobs.extend(batches(shard, "register", new, most));
            jobs.extend(batches(shard, "update", changed, most));
        }
        Ok(jobs)
    }

    /// Returns the paths in a shard's manifest.
    fn known(&self, endpoint: &Endpoint, shard: u32) -> Result<BTreeSet<String>, Failure> {
        let mut known = BTreeSet::new();
        let page = |after: Option<&str>| self.retry(|| endpoint.segments(shard, after, PAGE));
        each_segment(page, |row| _ = known.insert(row.segment.path))?;
        Ok(known)
    }

    /// Sends a batch. If the manifest refuses it, the files are sent one by one. A refused file is sent again as the
    /// other kind of change.
    fn settle(&self, endpoint: &Endpoint, job: &Job) -> Result<(), Failure> {
        let refused = match self.attempt(endpoint, job, job.kind)? {
            Ok(()) => return Ok(()),
            Err(refused) => refused,
        };
        if let [_] = job.paths.as_slice() {
            let other = if job.kind == "register" { "update" } else { "register" };
            return match self.attempt(endpoint, job, other)? {
                Ok(()) => Ok(()),
                Err(_) => Err(Failure::from(refused)),
            };
        }
        tracing::debug!(?refused, "the files of a refused batch are sent one by one");
        job.paths.iter().try_for_each(|path| {
            let one = Job { shard: job.shard, kind: job.kind, paths: vec![path.clone()], bytes: job.bytes };
            self.settle(endpoint, &one)
        })
    }

    /// Sends a batch once. The inner error is a refusal by the manifest.
    fn attempt(
        &self,
        endpoint: &Endpoint,
        job: &Job,
        kind: &str,
    ) -> Result<Result<(), RequestError>, Failure> {
        let timeout_millis = CHANGE_MILLIS + job.bytes / SLOW_BYTES_A_MILLI;
        let body = ChangeBody::new(job.shard, kind, job.paths.clone(), timeout_millis);
        self.retry(|| match endpoint.call::<routes::Change>(&body) {
            Ok(_) => Ok(Ok(())),
            Err(error) if error.is_conflict() => Ok(Err(error)),
            Err(error) => Err(error),
        })
    }

    /// Repeats a request while it fails for temporary reasons.
    fn retry<T>(&self, request: impl Fn() -> Result<T, RequestError>) -> Result<T, Failure> {
        let until = Instant::now() + PATIENCE;
        loop {
            if self.stop.load(Ordering::Relaxed) {
                return Err(Failure::new(Exit::Interrupted, "interrupted"));
            }
            match request() {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_passing() && Instant::now() < until => thread::sleep(PAUSE),
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Returns the number of files in a batch. Node 1 keeps them open until their commit, and has this process's limit.
/// All workers take half of it.
fn batch_files() -> usize {
    let limit = open_files::limit().and_then(|limit| usize::try_from(limit).ok());
    limit.map_or(BATCH_FILES, |limit| (limit / 2 / WORKERS).clamp(1, BATCH_FILES))
}

/// Splits the files of a shard into batches of at most `most` files.
fn batches(shard: u32, kind: &'static str, files: Vec<(String, u64)>, most: usize) -> Vec<Job> {
    let mut jobs: Vec<Job> = Vec::new();
    for (path, bytes) in files {
        match jobs.last_mut() {
            Some(job) if job.paths.len() < most && job.bytes + bytes <= BATCH_BYTES => {
                job.bytes += bytes;
                job.paths.push(path);
            }
            _ => jobs.push(Job { shard, kind, paths: vec![path], bytes }),
        }
    }
    jobs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_before_it_has_too_many_files_or_bytes() {
        let files = |count: usize, bytes| (0..count).map(|index| (index.to_string(), bytes)).collect();
        let batches = |shard, kind, files| batches(shard, kind, files, 1000);
        let sizes = |jobs: &[Job]| jobs.iter().map(|job| job.paths.len()).collect::<Vec<_>>();
        assert_eq!(sizes(&batches(0, "register", files(2001, 1))), [1000, 1000, 1]);
        assert_eq!(sizes(&batches(0, "register", files(3, BATCH_BYTES + 1))), [1, 1, 1]);
        assert_eq!(sizes(&batches(0, "register", files(5, BATCH_BYTES / 2))), [2, 2, 1]);
        assert!(batches(0, "register", files(0, 1)).is_empty());
    }
}
