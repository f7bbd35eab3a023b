//! Access to the admin endpoint: its tokens, its TLS settings, and the way to read the configuration again. The rules
//! change while the node runs.

use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use ringway::engine::{self, TokenError, TokenRight};
use rustls::ServerConfig;
use serde::{Deserialize, Serialize};

use crate::daemon::clock::since_epoch;
use crate::daemon::http::{Refusal, Request};
use crate::s3::Offer;

/// Result of reading the configuration again.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct ReloadReport {
    /// Keys with new values, which the node uses from now on.
    pub(crate) changed: Vec<String>,
    /// Keys with new values that need a restart of the node.
    pub(crate) needs_restart: Vec<String>,
}

/// Rules of the endpoint.
#[derive(Clone, Default)]
pub(crate) struct AdminRules {
    /// Tokens of the current secret and of the previous one. The limited tokens derive from them.
    pub(crate) tokens: Vec<String>,
    /// Whether requests that only read need a token.
    pub(crate) reads_need_token: bool,
    /// TLS settings. Without them, the endpoint speaks plain HTTP.
    pub(crate) tls: Option<Arc<ServerConfig>>,
    /// Keys and settings of S3 for a node that joins.
    pub(crate) s3: Option<Arc<Offer>>,
}

type Reload = Box<dyn Fn() -> Result<ReloadReport, String> + Send + Sync>;

/// Access to the endpoint.
#[derive(Default)]
pub(crate) struct AdminAccess {
    rules: RwLock<AdminRules>,
    reload: OnceLock<Reload>,
}

impl AdminAccess {
    pub(crate) fn new(rules: AdminRules) -> Self {
        Self { rules: RwLock::new(rules), reload: OnceLock::new() }
    }

    /// Replaces the rules.
    pub(crate) fn set(&self, rules: AdminRules) {
        *self.rules.write().unwrap_or_else(PoisonError::into_inner) = rules;
    }

    /// Sets the function that reads the configuration again. Only the first one counts.
    pub(crate) fn on_reload(&self, reload: Reload) {
        let _only_once = self.reload.set(reload);
    }

    pub(super) fn rules(&self) -> AdminRules {
        self.rules.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads the configuration again.
    pub(super) fn reload(&self) -> Result<ReloadReport, Refusal> {
        let reload = self.reload.get().ok_or_else(|| (503, "the node is starting".to_owned()))?;
        reload().map_err(|why| (409, format!("nothing was changed: {why}")))
    }

    /// Checks a request that only reads.
    pub(super) fn check_read(&self, request: &Request<'_>) -> Result<(), Refusal> {
        if self.rules().reads_need_token { self.check(request, TokenRight::Read) } else { Ok(()) }
    }

    /// Returns the body of a request whose token permits changes.
    pub(super) fn permitted(&self, request: &mut Request<'_>) -> Result<String, Refusal> {
        self.check(request, TokenRight::Change)?;
        request.body()
    }

    /// Returns the body of a request whose token permits to read.
    pub(super) fn readable(&self, request: &mut Request<'_>) -> Result<String, Refusal> {
        self.check(request, TokenRight::Read)?;
        request.body()
    }

    fn check(&self, request: &Request<'_>, needed: TokenRight) -> Result<(), Refusal> {
        let refused = |why: &str| Err((401, why.to_owned()));
        let Some(given) = request.authorization() else {
            return refused(if needed == TokenRight::Read {
                "reading needs a token here; `ringway token` makes one"
            } else {
                "a change needs a token, which `ringway` derives from the cluster's secret"
            });
        };
        let given = match given.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("Bearer") => token.trim_start(),
            _ => return refused("the header must have the form `Authorization: Bearer TOKEN`"),
        };
        let now = since_epoch().as_secs();
        let mut found = Err(TokenError::Unknown);
        for token in &self.rules().tokens {
            found = found.or_else(|error| match engine::token_right(given, token, now) {
                Err(TokenError::Unknown) => Err(error),
                known => known,
            });
        }
        match found {
            Ok(right) if right >= needed => Ok(()),
            Ok(_) => Err((403, "this token permits only to read".to_owned())),
            Err(TokenError::Ended) => refused("the token has ended; make another one with `ringway token`"),
            Err(_) => refused("the token was refused: it comes from another secret than this cluster's"),
        }
    }
}
