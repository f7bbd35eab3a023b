//! Second half of `ringway join`: the running node asks the seeds to add it, and finds out whether it keeps its number.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use ringway::status::MemberStatus;
use ringway::{Engine, NoAnswer};

use crate::cli::client::args::EndpointArgs;
use crate::cli::client::bearer::TOKEN_TIME;
use crate::cli::client::endpoint::client_within;
use crate::cli::process::exit::Failure;
use crate::daemon::clock::since_epoch;
use crate::daemon::{MemberBody, MemberRole, routes};

/// Time for the commit of the new member.
const COMMIT_MILLIS: u64 = 5000;
/// Time to wait for the answer of a seed.
const ANSWER_TIME: Duration = Duration::from_millis(COMMIT_MILLIS + 5000);
/// Time for which the cluster is asked to add the node.
const JOINS_WITHIN: Duration = Duration::from_secs(600);
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(500);

/// Node that asks to become a member.
pub(super) struct Applicant {
    pub(super) seeds: Vec<EndpointArgs>,
    /// Tokens of the current secret and of the previous one.
    pub(super) admin_tokens: Vec<String>,
    pub(super) number: u64,
    pub(super) address: SocketAddr,
    /// Address of the node in its configuration.
    pub(super) configured: Option<SocketAddr>,
    /// File that says that the node may take another number.
    pub(super) undecided: Option<PathBuf>,
}

/// Returns the end of a token that is made now, in seconds since 1970.
pub(super) fn soon() -> u64 {
    (since_epoch() + TOKEN_TIME).as_secs()
}

impl Applicant {
    /// Asks the seeds until one has added the node. Returns true if the node has to begin again instead.
    pub(super) fn loses_number(self, engine: Engine) -> bool {
        let number = self.number;
        let until = Instant::now() + JOINS_WITHIN;
        let own = loop {
            match engine.status().wait() {
                Ok(status) => break status.incarnation,
                Err(NoAnswer::Busy) => thread::sleep(RETRY),
                Err(NoAnswer::Stopped) => return false,
            }
        };
        drop(engine);
        let mut told = String::new();
        loop {
            if self.undecided.is_some() && self.member().is_some_and(|member| self.is_other(&member, &own)) {
                tracing::info!(number, "another node has got this number; this node asks for the next one");
                return true;
            }
            let Err(why) = self.add() else { break };
            if Instant::now() >= until {
                tracing::error!(number, why, "the cluster has not added this node");
                return false;
            }
            if why != told {
                tracing::warn!(number, why, "the cluster has not added this node yet");
                told = why;
            }
            thread::sleep(RETRY);
        }
        tracing::info!(number, "the cluster has this node as a member");
        if let Some(undecided) = &self.undecided
            && let Err(error) = fs::remove_file(undecided)
        {
            tracing::warn!(%error, path = %undecided.display(), "cannot remove the file; remove it by hand");
        }
        false
    }

    /// Returns whether a member is another node. One with this root is this node, even at a former address.
    fn is_other(&self, member: &MemberStatus, incarnation: &str) -> bool {
        member.incarnation != incarnation
            && member
                .address
                .parse()
                .is_ok_and(|known: SocketAddr| known != self.address && Some(known) != self.configured)
    }

    /// Returns each seed with each token. A seed may have only one of the secrets.
    fn ways(&self) -> impl Iterator<Item = (&EndpointArgs, &String)> {
        self.seeds.iter().flat_map(|seed| self.admin_tokens.iter().map(move |token| (seed, token)))
    }

    /// Returns the member with this node's number, if a seed knows one.
    fn member(&self) -> Option<MemberStatus> {
        self.ways().find_map(|(seed, token)| {
            let seed = client_within(seed, ANSWER_TIME).ok()?.with_token(token);
            let report = seed.get::<routes::Members>().ok()?;
            report.members.into_iter().find(|member| member.node == self.number)
        })
    }

    fn add(&self) -> Result<(), String> {
        let node = self.number;
        let address = self.address;
        let body = MemberBody::Add { node, address, role: MemberRole::Voter, timeout_millis: COMMIT_MILLIS };
        let mut why = String::new();
        for (seed, token) in self.ways() {
            match client_within(seed, ANSWER_TIME)
                .map(|seed| seed.with_token(token).call::<routes::ChangeMembers>(&body))
            {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(error)) if error.is_unauthorized() && !why.is_empty() => {}
                Ok(Err(error)) => why = Failure::from(error).message,
                Err(failure) => why = failure.message,
            }
        }
        Err(why)
    }
}
