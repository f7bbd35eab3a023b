//! Access to the admin endpoint: its tokens, its TLS settings, and the way to read the configuration again. The rules
//! change while the node runs.

use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use rustls::ServerConfig;
use serde::{Deserialize, Serialize};

use super::declaration::Right;
use crate::base::error::Error;
use crate::daemon::clock::since_epoch;
use crate::daemon::http::{Answer, ErrorBody, Refusal, conflict, json, unavailable};
use crate::embed::token::{TokenError, TokenRight};
use crate::s3::Offer;

/// Result of reading the configuration again.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ReloadReport {
    /// Keys with new values, which the node uses from now on.
    pub changed: Vec<String>,
    /// Keys with new values that need a restart of the node.
    pub needs_restart: Vec<String>,
}

/// Refusal of a token that has ended. A command makes its next token for the node's time.
#[derive(Serialize, Deserialize, Debug)]
pub struct EndedBody {
    /// Fields of every refusal.
    #[serde(flatten)]
    pub refusal: ErrorBody,
    /// Time of the node, in seconds since 1970.
    pub time: u64,
    /// Result of `time_proof`.
    pub proof: String,
}

/// Rules of the endpoint.
#[derive(Clone, Default)]
pub struct AdminRules {
    /// Tokens of the current secret and of the previous one. The limited tokens derive from them.
    pub tokens: Vec<String>,
    /// Whether the metrics and the verdict's word need a token too.
    pub reads_need_token: bool,
    /// TLS settings. Without them, the endpoint speaks plain HTTP.
    pub tls: Option<Arc<ServerConfig>>,
    /// Keys and settings of S3 for a node that joins.
    pub s3: Option<Arc<Offer>>,
}

type Reload = Box<dyn Fn() -> Result<ReloadReport, Error> + Send + Sync>;

/// Access to the endpoint.
#[derive(Default)]
pub struct AdminAccess {
    rules: RwLock<AdminRules>,
    reload: OnceLock<Reload>,
}

impl AdminAccess {
    pub fn new(rules: AdminRules) -> Self {
        Self { rules: RwLock::new(rules), reload: OnceLock::new() }
    }

    /// Replaces the rules.
    pub fn set(&self, rules: AdminRules) {
        *self.rules.write() = rules;
    }

    /// Sets the function that reads the configuration again. Only the first one counts.
    pub fn on_reload(&self, reload: Reload) {
        let _only_once = self.reload.set(reload);
    }

    pub(super) fn rules(&self) -> AdminRules {
        self.rules.read().clone()
    }

    /// Reads the configuration again.
    pub(super) fn reload(&self) -> Result<ReloadReport, Refusal> {
        let reload = self.reload.get().ok_or_else(|| unavailable("the node is starting"))?;
        reload().map_err(|error| conflict(error.context("nothing was changed")))
    }

    /// Checks that the header `Authorization` gives a right, and returns the answer to a request that lacks it.
    pub(super) fn check(&self, authorization: Option<&str>, right: Right) -> Result<(), Answer> {
        let rules = self.rules();
        let needed = match right {
            Right::Full => TokenRight::Change,
            Right::Read => TokenRight::Read,
            Right::Figures if rules.reads_need_token => TokenRight::Read,
            Right::Figures | Right::Open => return Ok(()),
        };
        let refused = |code, why: &str| Err(Answer::refusal(Refusal::new(code, why)));
        let Some(given) = authorization else {
            let what = if needed == TokenRight::Read { "reading" } else { "this request" };
            let how =
                "give a command --secret-file or RINGWAY_SECRET_FILE, and others a token of `ringway token`";
            return refused(401, &format!("{what} needs a token; {how}"));
        };
        let given = match given.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("Bearer") => token.trim_start(),
            _ => return refused(401, "the header must have the form `Authorization: Bearer TOKEN`"),
        };
        let time = since_epoch().as_secs();
        for own in &rules.tokens {
            match crate::embed::token::token_right(given, own, time) {
                Ok(right) if right >= needed => return Ok(()),
                Ok(_) => {
                    return refused(
                        403,
                        "this token permits only to read the status and names, and no content",
                    );
                }
                Err(TokenError::Ended) => {
                    let refusal =
                        Refusal::new(401, "the token has ended; make another one with `ringway token`")
                            .body();
                    let proof = time_proof(own, given, time);
                    return Err(Answer::json(401, json(EndedBody { refusal, time, proof })));
                }
                Err(_) => {}
            }
        }
        refused(401, "the token was refused: it comes from another secret than this cluster's")
    }
}

/// Returns the proof that a holder of the cluster's token has refused a token at this time. The proof is made like a
/// token, but under a key of its own, so it permits nothing.
pub fn time_proof(cluster_token: &str, refused: &str, time: u64) -> String {
    crate::embed::token::limited_token(&format!("{cluster_token} {refused}"), TokenRight::Read, Some(time))
}
