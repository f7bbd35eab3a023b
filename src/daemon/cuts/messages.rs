//! Messages between `ringway run` and its node.
//!
//! The runner listens on an abstract Unix socket, and names it in a request to the admin endpoint. The node connects,
//! which works only on the same host, and sends the request's key. The runner then asks with one byte at a time. The
//! engine's lock travels as a descriptor, so the engine's user needs no access to the node's files.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::PathBuf;
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::runs::RunState;

/// Time between the stop signal and SIGKILL, unless the operator or a preset gives one.
pub const STOP_TIME: Duration = Duration::from_secs(10);
/// Longest answer. A reason may have a path.
const ANSWER_BYTES_MAX: usize = 8192;
/// First byte of a report. Its length follows in two bytes, and then its JSON.
const REPORT: u8 = 2;

/// Request of a runner to be connected.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RunBody {
    /// Number of the shard.
    pub shard: u32,
    /// Random number in the name of the runner's socket.
    socket: u64,
    /// Random number by which the runner knows the node's connection. Every user of the host can see the socket.
    pub(super) key: u64,
    /// Time between the stop signal and SIGKILL.
    pub(super) stop_millis: u64,
    /// Whether the time of a preset takes the place of `stop_millis`.
    #[serde(default)]
    pub(super) follows_preset: bool,
    /// Whether the runner tells how each engine has ended. Each one does, but a node of 0.1.19 has to be told so.
    #[serde(default)]
    sends_reports: bool,
    /// Whether the runner is connected already, and only checks its token.
    #[serde(default)]
    pub(super) only_checks: bool,
}

/// Answer to `RunBody`.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RunReport {
    /// Directory of the shard.
    pub directory: PathBuf,
    /// Signal with which the preset stops its engine.
    #[serde(default)]
    pub stop_signal: Option<i32>,
    /// Time of the preset until SIGKILL.
    #[serde(default)]
    pub stop_millis: Option<u64>,
    /// Whether the node takes reports about the engine. Each one does, but a runner of 0.1.19 has to be told so.
    pub(super) takes_reports: bool,
}

/// Message of a runner.
#[derive(PartialEq, Debug)]
pub enum Message {
    /// Asks for the `Permit`. With `takes_lock`, a permit comes with the engine's lock.
    Ask {
        takes_lock: bool,
    },
    Report(RunnerReport),
}

/// Message that has no answer, but for `Wait`.
#[derive(Serialize, Deserialize, PartialEq, Debug)]
#[serde(rename_all = "snake_case")]
pub enum RunnerReport {
    /// The engine has ended.
    Ended { state: RunState, why: String },
    /// The runner was told to stop while it waited.
    Leaves,
    /// The node refuses the token in this file, or accepts it again.
    Token { refused_file: Option<String> },
    /// Asks for a `CutAnswer`.
    Wait { millis: u64 },
    /// A report of a later version.
    #[serde(untagged)]
    Unknown(serde_json::Value),
}

/// Number of the permit under which the engine may run, or the reason why it may not.
pub type Permit = Result<u64, String>;

/// Says whether a majority has every commit. No `Permit` reads as such an answer.
#[derive(Serialize, Deserialize)]
pub struct CutAnswer {
    pub cut: Result<(), String>,
}

impl RunBody {
    pub fn new(shard: u32, [socket, key]: [u64; 2], stop_time: Option<Duration>) -> Self {
        let stop_millis = u64::try_from(stop_time.unwrap_or(STOP_TIME).as_millis()).unwrap_or(u64::MAX);
        let follows_preset = stop_time.is_none();
        Self { shard, socket, key, stop_millis, follows_preset, sends_reports: true, only_checks: false }
    }

    /// Returns the request that only checks the token.
    pub fn check(shard: u32) -> Self {
        Self { only_checks: true, ..Self::new(shard, [0; 2], None) }
    }

    /// Returns the address of the runner's socket.
    pub fn address(&self) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(format!("ringway-run-{:016x}", self.socket))
    }
}

impl Message {
    pub fn send(&self, mut node: impl Write) -> io::Result<()> {
        match self {
            Self::Ask { takes_lock } => node.write_all(&[u8::from(*takes_lock)]),
            Self::Report(report) => {
                let text = serde_json::to_vec(report)?;
                let length = u16::try_from(text.len()).map_err(io::Error::other)?;
                node.write_all(&[&[REPORT][..], &length.to_le_bytes(), &text].concat())
            }
        }
    }

    pub(super) fn read(mut runner: impl Read) -> io::Result<Self> {
        let mut first = [0];
        let mut length = [0; 2];
        runner.read_exact(&mut first)?;
        if first != [REPORT] {
            return Ok(Self::Ask { takes_lock: first == [1] });
        }
        runner.read_exact(&mut length)?;
        let mut text = vec![0; u16::from_le_bytes(length).into()];
        runner.read_exact(&mut text)?;
        Ok(Self::Report(serde_json::from_slice(&text)?))
    }
}

/// Sends an answer of the node.
pub(super) fn answer(
    runner: &UnixStream,
    answer: &impl Serialize,
    lock: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut passed = SendAncillaryBuffer::new(&mut space);
    passed.extend(lock.map(|_| SendAncillaryMessage::ScmRights(lock.as_slice())));
    sendmsg(runner, &[IoSlice::new(&serde_json::to_vec(answer)?)], &mut passed, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives an answer of the node.
pub fn receive<T: DeserializeOwned>(node: &UnixStream) -> io::Result<(T, Option<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut bytes = [0; ANSWER_BYTES_MAX];
    let mut passed = RecvAncillaryBuffer::new(&mut space);
    // The kernel delivers a message of this size in one piece.
    let receive = || recvmsg(node, &mut [IoSliceMut::new(&mut bytes)], &mut passed, RecvFlags::CMSG_CLOEXEC);
    let count = retry_on_intr(receive)?.bytes;
    let lock = passed.drain().find_map(|message| {
        if let RecvAncillaryMessage::ScmRights(mut files) = message { files.next() } else { None }
    });
    Ok((serde_json::from_slice(&bytes[..count])?, lock))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_read_back_in_order_and_a_truncated_one_is_an_error() {
        let reports = [
            RunnerReport::Ended { state: RunState::Failed, why: "exit status: 1\n\u{2}".to_owned() },
            RunnerReport::Leaves,
            RunnerReport::Token { refused_file: None },
            RunnerReport::Wait { millis: 7 },
            RunnerReport::Unknown(serde_json::json!({"later": 1})),
        ];
        let asks = [false, true].map(|takes_lock| Message::Ask { takes_lock });
        let messages = Vec::from_iter(reports.map(Message::Report).into_iter().chain(asks));
        let mut bytes = Vec::new();
        messages.iter().for_each(|message| message.send(&mut bytes).expect("written"));
        for end in 0..=bytes.len() {
            let mut rest = &bytes[..end];
            let read = Vec::from_iter(std::iter::from_fn(|| Message::read(&mut rest).ok()));
            assert!(messages.starts_with(&read) && (read.len() == messages.len()) == (end == bytes.len()));
        }
    }
}
