//! Counts of requests and uploads, for the status, the metrics and the page.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::call::Service;
use super::rules::{Rules, Settings};
use super::wire::error::Code;
use super::wire::operation::Operation;
use crate::handles::engine::Engine;
use crate::shard::types::health::ShardHealth;
use crate::shard::types::status_counters::HistogramStatus;
use crate::state::cluster::AccessKeys;

/// Upper bounds of the times until an answer begins, in microseconds.
const BOUNDS: [u64; 9] = [500, 2_000, 8_000, 32_000, 125_000, 500_000, 2_000_000, 8_000_000, 32_000_000];
/// Age from which a request is no short one, which the last seconds of a stop would finish.
const LONG_REQUEST: Duration = Duration::from_secs(2);

/// Endpoint of a node.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct S3Status {
    /// URL of the endpoint.
    pub url: String,
    /// Number of open uploads in parts of this node's shards.
    pub uploads: u64,
    /// Number of the uploads in `s3_work` that a client has used in the last 10 seconds.
    pub uploads_moving: u64,
    /// Counters of the requests that clients have sent to this node.
    pub(crate) operations: Vec<OperationStatus>,
}

/// Work of the endpoint that a stop of the node would end.
#[derive(Serialize, Deserialize, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct S3Work {
    /// Age of the oldest request that moves (docs/reference/s3.md#readiness-and-stops).
    pub oldest_request_millis: Option<u64>,
    /// Open uploads that this node keeps alone. Only 0.1.19 has such uploads.
    pub uploads: Vec<UploadStatus>,
}

/// Open upload that one node keeps alone.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UploadStatus {
    /// Name of the bucket.
    bucket: String,
    /// Key of the upload.
    key: String,
    /// Id of the upload.
    id: String,
    /// Whether a client has used the upload in the last 10 seconds.
    pub is_moving: bool,
}

/// Requests of one operation that clients have sent to this node.
#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct OperationStatus {
    /// Name of the operation, or `Refused`.
    pub(crate) operation: String,
    /// Number of requests.
    pub requests: u64,
    /// Number of requests with a status of 5xx other than 501.
    pub failed: u64,
    /// Errors by their code.
    pub(crate) errors: Vec<ErrorCount>,
    /// Times until an answer begins.
    pub times: HistogramStatus,
}

#[derive(Serialize, Deserialize, Clone)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ErrorCount {
    /// S3's code of the error.
    pub code: String,
    /// Number of answers with that code.
    pub count: u64,
}

/// Service that a node runs. The reference is weak, because the service holds the node.
#[derive(Default)]
struct Running(Mutex<Weak<Service>>);

/// Counts of one endpoint, by operation.
pub(super) struct Counters(Mutex<BTreeMap<Option<Operation>, Counts>>);

#[derive(Default)]
struct Counts {
    errors: BTreeMap<Code, u64>,
    times: [u64; BOUNDS.len() + 1],
    micros: u64,
}

impl Counters {
    pub(super) fn new() -> Self {
        // A rate needs a sample from before the first request.
        let first = [Operation::GetObject, Operation::PutObject].map(|one| (Some(one), Counts::default()));
        Self(Mutex::new(first.into()))
    }

    /// Counts a request. It has no operation if it was refused before that was known.
    pub(super) fn note(&self, operation: Option<Operation>, error: Option<Code>, time: Duration) {
        let mut all = self.0.lock();
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let counts = all.entry(operation).or_default();
        counts.times[BOUNDS.partition_point(|bound| *bound < micros)] += 1;
        counts.micros = counts.micros.saturating_add(micros);
        error.into_iter().for_each(|code| *counts.errors.entry(code).or_default() += 1);
    }
}

/// Makes a service the endpoint of its node, for as long as it exists.
pub(super) fn register(service: &Arc<Service>) {
    *service.engine.local::<Running>().0.lock() = Arc::downgrade(service);
}

/// Returns the status of the endpoint, if the node has one.
pub fn status(engine: &Engine, shards: &[ShardHealth]) -> Option<S3Status> {
    let service = service_of(engine)?;
    let all = service.counters.0.lock();
    let operations = all.iter().map(|(one, counts)| counts.status(*one));
    Some(S3Status {
        url: service.rules().settings.url.clone(),
        uploads: shards.iter().map(|shard| shard.uploads).sum(),
        uploads_moving: 0,
        operations: operations.collect(),
    })
}

/// Returns the settings of the endpoint, if the node has one.
pub fn settings(engine: &Engine) -> Option<Settings> {
    Some(rules(engine)?.settings.clone())
}

/// Returns the rules of the endpoint, if the node has one.
pub fn rules(engine: &Engine) -> Option<Arc<Rules>> {
    Some(service_of(engine)?.rules())
}

/// Returns the keys of the cluster that the endpoint uses, if it knows them.
pub(crate) fn cluster_keys(engine: &Engine) -> Option<AccessKeys> {
    service_of(engine)?.keyring.known()
}

/// Lets the endpoint use confirmed keys of the cluster from now on, if the node has one. Blocks until no removed key
/// has a commit under way, and returns false if the time runs out first.
pub(crate) fn take_cluster_keys(engine: &Engine, keys: AccessKeys, timeout: Duration) -> bool {
    let Some(service) = service_of(engine) else { return true };
    service.keyring.in_force.take(keys);
    service.keyring.in_force.settle(timeout)
}

/// Returns the work of the endpoint. A node without one has none.
pub fn work(engine: &Engine) -> S3Work {
    let oldest = service_of(engine).and_then(|service| service.in_progress.oldest_moving());
    let oldest_request_millis = oldest.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
    S3Work { oldest_request_millis, uploads: Vec::new() }
}

impl S3Work {
    /// Returns whether a request moves that is long, or older than the wait for it. Clients without a balancer never
    /// cease to send short ones.
    pub fn has_long_request(&self, waited: Duration) -> bool {
        self.oldest_request_millis.is_some_and(|age| Duration::from_millis(age) >= waited.min(LONG_REQUEST))
    }
}

impl fmt::Display for UploadStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the upload of {:?} to the bucket {} ({})", self.key, self.bucket, self.id)
    }
}

impl Counts {
    fn status(&self, operation: Option<Operation>) -> OperationStatus {
        let is_ours = |code: Code| code.status().is_server_error() && code != Code::NotImplemented;
        let errors =
            self.errors.iter().map(|(code, count)| ErrorCount { code: format!("{code:?}"), count: *count });
        OperationStatus {
            operation: operation.map_or("Refused".to_owned(), |one| one.to_string()),
            requests: self.times.iter().sum(),
            failed: self.errors.iter().filter(|(code, _)| is_ours(**code)).map(|(_, count)| count).sum(),
            errors: errors.collect(),
            times: HistogramStatus {
                bounds_micros: BOUNDS.into(),
                counts: self.times.into(),
                sum_micros: self.micros,
            },
        }
    }
}

fn service_of(engine: &Engine) -> Option<Arc<Service>> {
    engine.local::<Running>().0.lock().upgrade()
}
