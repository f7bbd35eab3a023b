//! Ends the requests of an access key that is removed while they run.
//!
//! The core asks a request's grant before each proposal. A node confirms a removal only when the commits that were
//! past that question have their outcome.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::body::{Bytes, Frame, SizeHint};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::answer::Body;
use super::rules::{Key, Keys};
use super::wire::error::{Code, Error, Result};
use crate::state::cluster::AccessKeys;

/// Reason why a request has ended.
pub(super) const REMOVED: &str = "the access key was removed during the request";

/// Keys that are valid now, and the commits under way. The cores hold this value, so it must not have an `Engine`.
#[derive(Default)]
pub(super) struct KeysInForce {
    state: Mutex<State>,
    /// Signal that the commit of a removed key has ended.
    settled: Condvar,
}

/// Right of a request, which lasts for as long as its key has the same secret.
pub(super) struct Grant {
    keys: Arc<KeysInForce>,
    key: Arc<Key>,
}

/// Commit under way, which ends when the value is dropped.
pub(super) struct Committing<'a> {
    grant: &'a Grant,
    number: u64,
}

#[derive(Default)]
struct State {
    /// `None` until a leader has confirmed them. A node that starts applies keys that were removed since.
    of_cluster: Option<AccessKeys>,
    of_file: Keys,
    /// Keys of the commits under way. Each request has the place of a connection, which limits their number.
    commits: BTreeMap<u64, Arc<Key>>,
    commits_begun: u64,
}

struct Guarded {
    body: Body,
    grant: Arc<Grant>,
}

impl KeysInForce {
    /// Takes confirmed keys of the cluster up, unless later ones are in force.
    pub(super) fn take(&self, keys: AccessKeys) {
        let mut state = self.lock();
        if state.of_cluster.as_ref().is_none_or(|known| known.changed < keys.changed) {
            state.of_cluster = Some(keys);
        }
    }

    pub(super) fn take_file(&self, keys: Keys) {
        self.lock().of_file = keys;
    }

    pub(super) fn of_cluster(&self) -> Option<AccessKeys> {
        self.lock().of_cluster.clone()
    }

    /// Blocks until no removed key has a commit under way. Returns false if the time runs out first.
    pub(super) fn settle(&self, timeout: Duration) -> bool {
        let is_open = |state: &mut State| state.commits.values().any(|key| !state.has(key));
        !self.settled.wait_while_for(&mut self.lock(), is_open, timeout).timed_out()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Grant {
    pub(super) fn new(keys: &Arc<KeysInForce>, key: Key) -> Arc<Self> {
        Arc::new(Self { keys: Arc::clone(keys), key: Arc::new(key) })
    }

    pub(super) fn begin_commit(&self) -> Committing<'_> {
        let mut state = self.keys.lock();
        state.commits_begun += 1;
        let number = state.commits_begun;
        state.commits.insert(number, Arc::clone(&self.key));
        Committing { grant: self, number }
    }

    pub(super) fn has_ended(&self) -> bool {
        !self.keys.lock().has(&self.key)
    }

    pub(super) fn check(&self) -> Result<()> {
        Code::InvalidAccessKeyId.unless(!self.has_ended(), REMOVED)
    }

    /// Returns the error that the client gets. A change that may have happened is not told as a refusal.
    pub(super) fn explain(&self, error: Error) -> Error {
        if error.code == Code::InternalError { error } else { self.check().err().unwrap_or(error) }
    }

    /// Returns a body that is cut off when the grant ends.
    pub(super) fn guard(self: &Arc<Self>, body: Body) -> Body {
        Guarded { body, grant: Arc::clone(self) }.boxed_unsync()
    }
}

impl State {
    fn has(&self, key: &Key) -> bool {
        let of_cluster = self.of_cluster.as_ref().and_then(|keys| keys.by_id.get(&key.id));
        of_cluster.is_some_and(|known| known.secret == key.secret)
            || self.of_file.named(&key.id).is_some_and(|known| known.secret == key.secret)
    }
}

impl Drop for Committing<'_> {
    fn drop(&mut self) {
        let Grant { keys, key } = self.grant;
        let mut state = keys.lock();
        state.commits.remove(&self.number);
        if !state.has(key) {
            keys.settled.notify_all();
        }
    }
}

impl hyper::body::Body for Guarded {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.grant.has_ended() {
            return Poll::Ready(Some(Err(io::Error::other(REMOVED))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_is_settled_only_when_the_commits_of_that_key_have_ended() {
        let key =
            |id: &str, secret: &str| Key { id: id.to_owned(), secret: secret.to_owned(), ..Key::default() };
        let keys = Arc::new(KeysInForce::default());
        keys.take_file(Keys { key: vec![key("stays", "one"), key("goes", "two")] });
        let stays = Grant::new(&keys, key("stays", "one"));
        let goes = Grant::new(&keys, key("goes", "two"));
        let _other = stays.begin_commit();
        let commit = goes.begin_commit();
        assert!(keys.settle(Duration::ZERO) && !goes.has_ended());
        keys.take_file(Keys { key: vec![key("stays", "one"), key("goes", "made anew")] });
        assert!(goes.has_ended() && !stays.has_ended() && !keys.settle(Duration::ZERO));
        drop(commit);
        assert!(keys.settle(Duration::ZERO));
    }
}
