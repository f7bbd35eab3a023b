//! Log of a shard with buckets, for the tests of the past.

use super::model::{label, registration, session};
use super::past_command::{CommandV20, Forget};
use super::{Batch, Command, CommandV7, CommandV13, Effect, NO_ORIGIN, Operation, Registration, State};
use crate::base::buckets::{BUCKET_RECORDS, BUCKET_SETTINGS, KEEP_LABEL};
use crate::base::ids::{Digest, LogIndex, Nanos, UnixNanos};

/// State, and the leader that dates its entries.
pub(crate) struct TestLog {
    pub(crate) state: State,
    pub(crate) now: UnixNanos,
    /// Whether the cluster is at level 20.
    pub(crate) switches: bool,
}

impl TestLog {
    pub(crate) fn new(switches: bool) -> Self {
        let mut log = Self { state: State::new(), now: UnixNanos(1_000_000 * Nanos::SECOND.0), switches };
        log.entry(|state, index| state.apply(index, &Command::OpenSession { session: session(1) }.encode()));
        log
    }

    /// Returns the put of a content, whose size is its number in KiB.
    pub(crate) fn put(path: &str, content: u8) -> Operation {
        let labels = vec![label("type", &(content % 3).to_string()), label("s3.etag", &content.to_string())];
        let root = Digest([content; 32]);
        let bytes = u64::from(content) << 10;
        Operation::Update(Registration {
            origin: NO_ORIGIN,
            root,
            bytes,
            labels,
            ..registration(path, content)
        })
    }

    pub(crate) fn delete(path: &str) -> Operation {
        Operation::Delete { path: path.to_owned(), reason: String::new() }
    }

    pub(crate) fn create(bucket: &str) -> Operation {
        Self::put(&format!("{BUCKET_RECORDS}{bucket}"), 0)
    }

    /// Returns the put of a bucket's settings.
    pub(crate) fn set_keep(bucket: &str, seconds: Option<u64>) -> Operation {
        let labels = Vec::from_iter(seconds.map(|seconds| label(KEEP_LABEL, &seconds.to_string())));
        let settings = registration(&format!("{BUCKET_SETTINGS}{bucket}"), 0);
        Operation::Update(Registration { origin: NO_ORIGIN, labels, ..settings })
    }

    pub(crate) fn entry(&mut self, apply: impl FnOnce(&mut State, LogIndex) -> Effect) -> Effect {
        let index = LogIndex(self.state.applied().0 + 1);
        self.now.0 += 1;
        self.state.dated(index, Some(self.now), self.switches, |state| apply(state, index))
    }

    pub(crate) fn batch(&mut self, operations: impl IntoIterator<Item = Operation>) -> Effect {
        let bytes = self.encode(operations);
        self.entry(|state, index| state.apply_v13(index, &bytes))
    }

    /// Returns a batch for the next entry, as a command of level 13.
    pub(crate) fn encode(&self, operations: impl IntoIterator<Item = Operation>) -> Vec<u8> {
        let number = self.state.applied().0;
        let operations = operations.into_iter().collect();
        let batch =
            Batch { session: session(1), number, low_water: number, proposed_at: self.now, operations };
        let command = CommandV7 { batch, conditions: Vec::new(), files: Vec::new() };
        CommandV13::Batch { name: None, command }.encode().to_vec()
    }

    pub(crate) fn command(&mut self, command: &CommandV20) -> Effect {
        self.entry(|state, index| state.apply_v20(index, &command.encode()))
    }

    /// Lets some seconds pass by both clocks, and ticks.
    pub(crate) fn tick(&mut self, seconds: u64, forget: Vec<Forget>) -> Effect {
        let ran = Nanos::from_secs(seconds).0;
        self.now.0 += ran;
        let after = LogIndex(self.state.last_tick().0.index);
        self.command(&CommandV20::Tick { after, ran: ran + 1000, forget })
    }

    /// Proposes to forget all versions of a bucket after some seconds, and returns how many have gone.
    pub(crate) fn forget_all(&mut self, bucket: &str, seconds: u64) -> usize {
        let forget = vec![Forget { bucket: bucket.to_owned(), to: LogIndex(u64::MAX) }];
        self.tick(seconds, forget).changes.went().count()
    }

    pub(crate) fn hold(&mut self, bucket: &str, index: LogIndex) -> Effect {
        self.command(&CommandV20::Hold { bucket: bucket.to_owned(), holder: "restore".to_owned(), index })
    }
}
