//! Request whose signature and rights are checked, and the state that all requests share.

use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use hyper::body::{Body as _, Bytes};
use parking_lot::RwLock;
use ring::digest::{SHA256, digest};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::answer::{Body, body_of, seconds};
use super::arrivals::Arrivals;
use super::attempt::INVOCATION;
use super::figures::Counters;
use super::grant::Grant;
use super::in_progress::Requests;
use super::keyring::Keyring;
use super::novelties::Novelties;
use super::payload;
use super::piece_size::Bodies;
use super::readiness::Readiness;
use super::relay::{Peers, REQUEST, Relayed};
use super::rules::{Key, Rules};
use super::sender::{Audiences, Sender};
use super::wire::error::{Code, Error, Result};
use super::wire::head::Head;
use super::wire::headers;
use super::wire::names::{check_bucket, place_of};
use super::wire::operation::Operation;
use super::wire::signature::{Chain, Claim, UNSIGNED};
use crate::base::ids::{Nanos, ShardId};
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;

/// Time-out of each wait in which no bytes move. A write may wait three times, and clients give up after 30 s.
const CALL_TIMEOUT: Nanos = Nanos::from_secs(8);
/// Largest body that is read for its signature, if no header tells its SHA-256.
const UNTOLD_BYTES_MAX: usize = 1 << 20;
/// Most such bodies that are read at a time.
const UNTOLD_MAX: usize = 256;
/// Most XML documents above a size that are in memory at a time. One with 1,000 usual keys or parts is smaller.
const LARGE_DOCUMENTS_MAX: usize = 32;
const LARGE_DOCUMENT_BYTES: u64 = 256 << 10;

pub(super) struct Service {
    pub(super) engine: Engine,
    pub(super) readiness: Readiness,
    pub(super) peers: Peers,
    pub(super) keyring: Arc<Keyring>,
    pub(super) audiences: Audiences,
    pub(super) counters: Counters,
    pub(super) in_progress: Requests,
    pub(super) bodies: Bodies,
    pub(super) arrivals: Arrivals,
    pub(super) refusals: Novelties,
    ignored: Novelties,
    rules: RwLock<Arc<Rules>>,
    shards: OnceLock<Vec<ShardId>>,
    untold: Semaphore,
    large_documents: Semaphore,
}

pub(super) struct Call {
    pub(super) service: Arc<Service>,
    pub(super) rules: Arc<Rules>,
    /// Head with the headers that a presigned URL has as parameters, and the head as it came.
    pub(super) head: Head,
    pub(super) original: Option<hyper::HeaderMap>,
    pub(super) operation: Operation,
    pub(super) key: Key,
    pub(super) grant: Arc<Grant>,
    /// Word or digest with which the signature describes the body, and the beginning of its chunks' signatures.
    pub(super) payload: String,
    pub(super) chain: Option<Chain>,
    /// Task that another node has given with the request.
    pub(super) relayed: Option<Relayed>,
    /// Name that all attempts of this request have, and whether another one may have come before.
    pub(super) name: String,
    pub(super) may_be_retry: bool,
    /// Random name that this attempt has got from the first node that it reached.
    pub(super) request: String,
    pub(super) sender: Arc<Sender>,
}

impl Service {
    pub(super) fn new(engine: Engine, rules: Rules, readiness: Readiness) -> Self {
        Self {
            keyring: Arc::new(Keyring::new(&engine, rules.keys.clone())),
            peers: Peers::new(&engine, rules.tls.as_ref(), readiness),
            engine,
            readiness,
            audiences: Audiences::default(),
            counters: Counters::new(),
            in_progress: Requests::default(),
            bodies: Bodies::default(),
            arrivals: Arrivals::default(),
            refusals: Novelties::of("refusals"),
            ignored: Novelties::of("unknown headers and parameters"),
            rules: RwLock::new(Arc::new(rules)),
            shards: OnceLock::new(),
            untold: Semaphore::new(UNTOLD_MAX),
            large_documents: Semaphore::new(LARGE_DOCUMENTS_MAX),
        }
    }

    pub(super) fn set_rules(&self, rules: Rules) {
        self.peers.set_tls(rules.tls.as_ref());
        self.keyring.in_force.take_file(rules.keys.clone());
        *self.rules.write() = Arc::new(rules);
    }

    pub(super) fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.read())
    }

    /// Returns the shards for buckets. There are none until the first bucket `fixes` them.
    pub(super) async fn shards(&self, fixes: bool) -> Result<&[ShardId]> {
        if let Some(shards) = self.shards.get() {
            return Ok(shards);
        }
        let wanted =
            self.rules().settings.shards.as_ref().map(|all| all.iter().copied().map(ShardId).collect());
        let admin = self.engine.admin();
        let known = if fixes {
            admin.fix_bucket_shards(wanted, CALL_TIMEOUT)
        } else {
            admin.bucket_shards(CALL_TIMEOUT)
        };
        let unknown = |why| Code::ServiceUnavailable.because(format_args!("no shards for buckets: {why}"));
        let known = known.await.map_err(unknown)?;
        Ok(if known.is_empty() { &[] } else { self.shards.get_or_init(|| known) })
    }

    /// Reads a body before its signature is checked. Anyone can send one, so its time and memory are limited.
    async fn untold(&self, body: Body) -> Result<Bytes> {
        let busy =
            |_| Code::SlowDown.because("too many bodies without `x-amz-content-sha256` are on their way");
        let _place = (!body.is_end_stream()).then(|| self.untold.try_acquire()).transpose().map_err(busy)?;
        let slow = |_| Code::RequestTimeout.because("a body without `x-amz-content-sha256` may take 30 s");
        let read =
            timeout(payload::READ_TIMEOUT, payload::whole(body, UNTOLD_BYTES_MAX)).await.map_err(slow)?;
        read.map_err(explain_untold)
    }

    pub(super) async fn shard_of(&self, bucket: &str, creates: bool) -> Result<Shard> {
        let shards = self.shards(creates).await?;
        Code::NoSuchBucket.unless(!shards.is_empty(), "the bucket does not exist")?;
        self.shard(shards[place_of(bucket, shards.len())])
    }

    pub(super) fn shard(&self, id: ShardId) -> Result<Shard> {
        Ok(self.engine.shard(id).map_err(|why| Code::ServiceUnavailable.because(why))?.within(CALL_TIMEOUT))
    }
}

impl Call {
    /// Checks a request. `id` is a random name for it.
    pub(super) async fn admit(
        service: Arc<Service>,
        mut head: Head,
        mut body: Body,
        id: &str,
        sender: &Sender,
    ) -> Result<(Self, Body)> {
        let rules = service.rules();
        let claim = Claim::of(&head, seconds(SystemTime::now()))?;
        let key = service.keyring.find(&rules.keys, claim.access_key).await?;
        let (signed, chain) = match claim.payload(&head) {
            Some(told) => (told.to_owned(), claim.check(&head, &key.secret, told)?),
            None => {
                let bytes = service.untold(body).await?;
                let found = hex::encode(digest(&SHA256, &bytes));
                let is_empty = bytes.is_empty();
                body = body_of(bytes);
                let chain = claim.check(&head, &key.secret, &found);
                (found, chain.map_err(|error| if is_empty { error } else { explain_untold(error) })?)
            }
        };
        // A presigned URL has no digest, but its user may send one, or chunks.
        let told = head.header("x-amz-content-sha256").filter(|_| signed == UNSIGNED);
        let payload = told.map_or(signed, str::to_owned);
        let relayed = Relayed::of(&head, &key)?;
        let original = (!head.query.is_empty()).then(|| head.headers.clone());
        head.drop_empty_checksum();
        head.lift_parameters()?;
        let operation = operation_of(&head, &key, &service.ignored)?;
        let given = relayed.as_ref().map(|(_, name)| name.clone());
        let given = given.or_else(|| head.header(INVOCATION).map(|id| digest_of(&[&key.id, id])));
        let may_be_retry = given.is_some();
        let name = given.unwrap_or_else(|| id.to_owned());
        let relayed = relayed.map(|(task, _)| task);
        let request = head.header(REQUEST).filter(|_| relayed.is_some()).unwrap_or(id).to_owned();
        let grant = Grant::new(&service.keyring.in_force, key.clone());
        let call = Self {
            service,
            rules,
            head,
            original,
            operation,
            key,
            grant,
            payload,
            chain,
            relayed,
            name,
            may_be_retry,
            request,
            sender: Arc::new(sender.clone()),
        };
        if operation != Operation::ListBuckets {
            call.check_bucket(&call.head.bucket)?;
        }
        Code::AccessDenied
            .unless(!operation.writes() || !call.key.read_only, "the access key may only read")?;
        Ok((call, body))
    }

    /// Checks that a bucket can exist, and that the access key may use it.
    pub(super) fn check_bucket(&self, bucket: &str) -> Result<()> {
        check_bucket(bucket)?;
        Code::AccessDenied.unless(self.key.may_use(bucket), "the access key may not use this bucket")
    }

    /// Returns a place for the request's XML document, if that may be large.
    pub(super) fn place_for_document(&self, body: &Body) -> Result<Option<SemaphorePermit<'_>>> {
        let has_document = matches!(
            self.operation,
            Operation::CompleteMultipartUpload
                | Operation::DeleteObjects
                | Operation::CreateBucket
                | Operation::PutBucketLifecycleConfiguration
                | Operation::Lacking(_)
        );
        let is_large =
            has_document && body.size_hint().upper().is_none_or(|bytes| bytes > LARGE_DOCUMENT_BYTES);
        let place = is_large.then(|| self.service.large_documents.try_acquire()).transpose();
        place.map_err(|_| Code::SlowDown.because("too many large XML documents are in progress"))
    }

    /// Returns the shard of the request's bucket.
    pub(super) async fn shard(&self) -> Result<Shard> {
        self.service.shard_of(&self.head.bucket, self.operation == Operation::CreateBucket).await
    }
}

/// Returns a name for some texts together.
pub(super) fn digest_of(texts: &[&str]) -> String {
    hex::encode(&digest(&SHA256, texts.join("\0").as_bytes()).as_ref()[..16])
}

/// Returns the operation of a signed request, unless its success would be a false promise.
fn operation_of(head: &Head, key: &Key, ignored: &Novelties) -> Result<Operation> {
    let operation = Operation::of(head)?;
    operation.check(head)?;
    for name in headers::check(operation, head)? {
        ignored.note_ignored("header", name, operation, &key.id);
    }
    operation
        .unknown_parameters(head)
        .for_each(|name| ignored.note_ignored("parameter", name, operation, &key.id));
    Ok(operation)
}

fn explain_untold(error: Error) -> Error {
    let header = "the header `x-amz-content-sha256: UNSIGNED-PAYLOAD`";
    if error.code == Code::MaxMessageLengthExceeded {
        Code::InvalidRequest.because(format_args!("a body of more than 1 MiB needs a digest, or {header}"))
    } else if error.code == Code::SignatureDoesNotMatch {
        error.code.because(format_args!("{}; `curl -T` also needs {header}", error.message))
    } else {
        error
    }
}
