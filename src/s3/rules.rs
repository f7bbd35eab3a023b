//! Settings of the endpoint, and its access keys.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::{env, fmt, io};

use ring::hmac;
use rustls::RootCertStore;
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};

use super::key_flaws;
use super::wire::names::check_bucket;
use crate::base::text::{self, Text};
use crate::net::auth::Secret;

/// Variables with an access key that may do everything, and with its secret.
const KEY_VARIABLES: [&str; 2] = ["RINGWAY_S3_ACCESS_KEY", "RINGWAY_S3_SECRET_KEY"];
const SECRET_BYTES_MIN: usize = 8;

/// Checked section `[s3]`.
#[derive(Clone, Debug)]
pub struct Settings {
    pub listen: SocketAddr,
    /// URL at which the other nodes reach this endpoint.
    pub url: String,
    pub keys_file: Option<PathBuf>,
    pub has_tls: bool,
    /// Whether the operator trusts the network with objects and secrets.
    pub(crate) allows_plain: bool,
    pub certificate: Option<CertificateFiles>,
    pub domain: Option<String>,
    /// Shards for buckets, if the cluster has none yet.
    pub shards: Option<Vec<u32>>,
    pub computes_md5: bool,
    pub adopts_folders: bool,
    pub logs_requests: bool,
    /// Settings that cannot work. They prevent no start, because an earlier release has started with them.
    pub flaws: Vec<String>,
}

/// Files of the certificate for clients. One file may have both parts.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    pub chain: PathBuf,
    pub key: PathBuf,
}

/// Settings with the contents of their files. A reload replaces them.
#[derive(Clone)]
pub struct Rules {
    pub settings: Settings,
    pub keys: Keys,
    /// Digests of these keys, under the cluster's secret and under the previous one.
    pub keys_digests: Vec<String>,
    pub tls: Option<Tls>,
    /// Certificate for clients, of any authority.
    pub certificate: Option<Arc<CertifiedKey>>,
}

/// Certificate of this node, and the authority of the others. A node with a plain port needs that too.
#[derive(Clone)]
pub struct Tls {
    pub own: Arc<CertifiedKey>,
    pub authority: Arc<RootCertStore>,
}

/// Content of the file with the keys.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Default)]
#[serde(deny_unknown_fields)]
pub struct Keys {
    #[serde(default)]
    pub key: Vec<Key>,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Default)]
#[serde(deny_unknown_fields)]
pub struct Key {
    pub id: String,
    pub secret: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// Buckets that the key may use. `None` means all.
    pub buckets: Option<Vec<String>>,
}

impl Settings {
    /// Returns the address in the URL, or `None` if that has a host name.
    pub(crate) fn url_address(&self) -> Option<SocketAddr> {
        let (scheme, host) = self.url.split_once("://")?;
        let port = if scheme == "https" { 443 } else { 80 };
        host.parse().or_else(|_| format!("{host}:{port}").parse()).ok()
    }
}

impl Keys {
    /// Parses the content of a file. Its comments may have any encoding. An error has no secret.
    pub fn parse(saved: &[u8]) -> Result<Self, String> {
        let Text { lossy, flaw } = text::decode(saved);
        let explain = |error| {
            let why = key_flaws::explain(&lossy, &error);
            flaw.map_or_else(|| why.clone(), |flaw| format!("{why}; {flaw}"))
        };
        toml::from_str(&lossy).map_err(explain)
    }

    /// Returns the checked keys of a file's content, and that of the environment.
    pub fn read(saved: &[u8]) -> Result<Self, String> {
        let mut keys = Self::parse(saved)?;
        keys.key.extend(Key::of_environment()?);
        let mut by_id = BTreeMap::new();
        for key in &keys.key {
            key.check()?;
            if by_id.insert(&key.id, key).is_some_and(|earlier| earlier != key) {
                return Err(format!("two keys have the id {:?}", key.id));
            }
        }
        Ok(keys)
    }

    /// Returns the digests by which nodes compare their keys. Two nodes have the same keys if they share one.
    pub fn digests(&self, cluster_secret: &str) -> BTreeSet<String> {
        // Version 0.1.19 takes the whole content of the secret's file, with its line ends and any byte order mark.
        let contents = ["", "\u{feff}"].map(|mark| self.digest(&format!("{mark}{cluster_secret}")));
        let plain = Secret::parse(cluster_secret.as_bytes()).map(|secret| self.digest(&secret.text()));
        contents.into_iter().chain(plain).collect()
    }

    /// Returns a digest of the keys. Without the cluster's secret, it confirms no guess of one.
    fn digest(&self, cluster_secret: &str) -> String {
        let facts = |key: &Key| {
            let buckets = key.buckets.as_ref().map(|buckets| BTreeSet::from_iter(buckets.iter().cloned()));
            (key.id.clone(), key.secret.clone(), key.read_only, buckets)
        };
        let sorted =
            serde_json::to_vec(&BTreeSet::from_iter(self.key.iter().map(facts))).expect("texts serialise");
        let key = hmac::Key::new(hmac::HMAC_SHA256, format!("ringway-keys{cluster_secret}").as_bytes());
        hex::encode(hmac::sign(&key, &sorted))
    }

    pub fn named(&self, id: &str) -> Option<&Key> {
        self.key.iter().find(|key| key.id == id)
    }
}

impl Key {
    /// Returns a key with a random id and a random secret, which may do everything.
    pub fn random() -> io::Result<Self> {
        let bytes: [u8; 29] = ring::rand::generate(&ring::rand::SystemRandom::new())
            .map_err(|_| io::Error::other("the system gives no random bytes"))?
            .expose();
        let digits = hex::encode(bytes);
        Ok(Self {
            id: format!("RW{}", digits[..18].to_uppercase()),
            secret: digits[18..].to_owned(),
            ..Self::default()
        })
    }

    pub fn of_environment() -> Result<Option<Self>, String> {
        match KEY_VARIABLES.map(|name| {
            env::var(name).ok().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
        }) {
            [Some(id), Some(secret)] => Ok(Some(Self { id, secret, ..Self::default() })),
            [None, None] => Ok(None),
            _ => Err(format!("set both {}, or neither", KEY_VARIABLES.join(" and "))),
        }
    }

    pub fn check(&self) -> Result<(), String> {
        let id = &self.id;
        if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',') {
            return Err(format!("the id {id:?} is not made of ASCII characters without spaces and commas"));
        } else if self.secret.len() < SECRET_BYTES_MIN {
            return Err(format!("the secret of {id:?} has fewer than {SECRET_BYTES_MIN} characters"));
        }
        self.buckets.iter().flatten().try_for_each(|bucket| {
            check_bucket(bucket)
                .map_err(|error| format!("{id:?} names the bucket {bucket:?}, but {}", error.message))
        })
    }

    pub(super) fn may_use(&self, bucket: &str) -> bool {
        self.buckets.as_ref().is_none_or(|buckets| buckets.iter().any(|one| one == bucket))
    }
}

impl fmt::Debug for Key {
    /// Leaves the secret out.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_share_a_digest_of_their_keys_however_their_secret_is_saved() {
        let keys = Keys::default();
        let secret = "0123456789abcdef".repeat(4);
        let saved = keys.digests(&format!("{secret}\r\n"));
        assert!(!saved.is_disjoint(&keys.digests(&secret.to_uppercase())));
        assert!(saved.contains(&keys.digest(&format!("\u{feff}{secret}\r\n"))), "the digest of 0.1.19");
        assert!(saved.is_disjoint(&keys.digests(&secret.replace('0', "1"))));
    }
}
