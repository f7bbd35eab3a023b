//! Access between nodes: the secrets and certificates with which a node proves itself, and the time limits of its
//! connections. All of them can change while the node runs.

use super::error::OpenError;
use crate::base::config::TlsMode;
use crate::net::auth::{Certificates, Secret, SecretSet, Tls, UnstatedLinks};

/// Secrets and certificates with which a node, or an end of `serve` and `pull`, proves itself.
#[derive(Clone, Debug)]
pub struct Access(SecretSet);

/// State of the access to a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct AccessStatus {
    /// Rule for plain connections, `accept` or `require`. `None` if the node has no certificate.
    pub tls: Option<String>,
    /// Time in seconds since 1970 at which the node's certificate ends, or one of its issuers if that is earlier.
    pub certificate_ends: Option<u64>,
    /// Connections without TLS, while the node accepts both.
    pub plain: Vec<PlainConnection>,
}

/// Connection without TLS.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PlainConnection {
    /// Node at the other end. `None` for a peer that is no node.
    pub node: Option<u64>,
    /// Address of the other end.
    pub address: String,
    /// Whether this node dialled.
    pub dialled: bool,
}

impl Access {
    /// Returns the access with the text of a secret file, and that of the previous secret while the secret is being
    /// changed.
    ///
    /// # Errors
    /// `OpenError::Secret` if a text is no secret.
    pub fn new(secret: &str, previous: Option<&str>) -> Result<Self, OpenError> {
        let parse = |text: &str| {
            Secret::parse(text.as_bytes()).map_err(|error| OpenError::Secret { why: error.to_string() })
        };
        Ok(Self(SecretSet::new(parse(secret)?, previous.map(parse).transpose()?)))
    }

    /// Adds certificates, and the rule for connections without TLS.
    #[must_use]
    pub fn with_tls(self, mode: TlsMode, certificates: Certificates) -> Self {
        Self(self.0.with_tls(Some(Tls::new(mode, certificates))))
    }

    /// Gives or withdraws the permission for links without TLS beyond loopback, for a trusted network. Without this
    /// call, a running node or server keeps its permission, and a new one has none.
    #[must_use]
    pub fn with_plain_beyond_loopback(self, is_permitted: bool) -> Self {
        Self(self.0.with_plain_beyond_loopback(is_permitted))
    }

    /// Tells what the configuration file leaves unsaid about its links. A root of level 19 may then hold the level.
    #[doc(hidden)]
    #[must_use]
    pub fn with_unstated_links(mut self, unstated: UnstatedLinks) -> Self {
        self.0.plain.unstated = unstated;
        self
    }

    pub(crate) fn secrets(self) -> SecretSet {
        self.0
    }

    /// Returns the access of an end of `serve` and `pull`. These have no node numbers that a certificate could name.
    pub(crate) fn secrets_without_numbers(self) -> SecretSet {
        let tls = self.0.tls().cloned().map(Tls::without_numbers);
        self.0.with_tls(tls)
    }
}
