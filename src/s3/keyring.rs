//! Finds the access key of a request, among those of the file and those of the cluster (decision D48).

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::time::sleep;

use super::grant::KeysInForce;
use super::rules::{Key, Keys};
use super::wire::error::{Code, Result};
use crate::base::ids::Nanos;
use crate::handles::engine::Engine;
use crate::handles::keys::ClusterKeys;
use crate::state::cluster::{AccessKey, AccessKeys};

/// Time-out of a question to the cluster's leader. An election is shorter.
const LEADER_TIMEOUT: Nanos = Nanos::from_secs(4);
/// Delay after a failed question.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Keys of the cluster, as this endpoint uses them.
pub(super) struct Keyring {
    engine: Engine,
    pub(super) in_force: Arc<KeysInForce>,
    /// Beginning and outcome of the last question. Anyone can name an unknown key, so the requests share questions.
    asked: Mutex<Option<(Instant, Result<()>)>>,
}

impl Keyring {
    pub(super) fn new(engine: &Engine, file: Keys) -> Self {
        let in_force = Arc::new(KeysInForce::default());
        in_force.take_file(file);
        Self { engine: engine.clone(), in_force, asked: Mutex::default() }
    }

    /// Returns the key with an id. It is unknown only if the cluster's leader has confirmed that.
    pub(super) async fn find(&self, file: &Keys, id: &str) -> Result<Key> {
        match (file.named(id), self.named(id)) {
            (Some(_), Some(_)) => Err(Code::InvalidAccessKeyId.because(
                "the cluster and this node's file of keys both have this id; remove one of the two keys",
            )),
            (Some(key), None) => Ok(key.clone()),
            (None, Some(key)) => Ok(key),
            (None, None) => {
                Box::pin(self.refresh()).await?;
                self.named(id)
                    .ok_or_else(|| Code::InvalidAccessKeyId.because("this node does not know the access key"))
            }
        }
    }

    pub(super) fn known(&self) -> Option<AccessKeys> {
        self.in_force.of_cluster()
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.known().is_some_and(|keys| keys.by_id.contains_key(id))
    }

    /// Applies each change, until the task is aborted.
    pub(super) async fn follow(self: Arc<Self>) {
        loop {
            let is_taken = match self.known() {
                Some(known) => ClusterKeys(&self.engine)
                    .changed(known.changed)
                    .await
                    .map(|new| self.in_force.take(new))
                    .is_ok(),
                None => self.refresh().await.is_ok(),
            };
            if !is_taken {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    fn named(&self, id: &str) -> Option<Key> {
        let AccessKey { id, secret, read_only, buckets } = self.known()?.by_id.get(id)?.clone();
        Some(Key { id, secret, read_only, buckets })
    }

    /// Applies every change that was committed before the call.
    async fn refresh(&self) -> Result<()> {
        let arrived = Instant::now();
        let mut asked = self.asked.lock().await;
        if let Some((_, outcome)) = asked.as_ref().filter(|(began, _)| *began > arrived) {
            return outcome.clone();
        }
        let began = Instant::now();
        let outcome = ClusterKeys(&self.engine)
            .current(LEADER_TIMEOUT)
            .await
            .map(|keys| self.in_force.take(keys))
            .map_err(|why| {
                Code::ServiceUnavailable
                    .because(format_args!("this node cannot tell whether the access key exists: {why}"))
            });
        *asked = Some((began, outcome.clone()));
        outcome
    }
}
