//! Keys of the configuration file that a running node takes up again: certificates, tokens, time limits and the log.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use super::file::{FileError, NodeFile};
use crate::base::config::{ConnectionTimeouts, TlsMode};
use crate::base::ids::Nanos;
use crate::base::problems::{Problem, ProblemKind};

/// Keys that a running node takes up when its configuration is read again.
const TAKEN_UP: [&str; 30] = [
    "admin_read_token",
    "admin_tls",
    "authority_file",
    "certificate_file",
    "connections.connect_millis",
    "connections.handshake_millis",
    "connections.idle_millis",
    "key_file",
    "log",
    "plain_beyond_loopback",
    "previous_secret_file",
    "s3.adopt_folders",
    "s3.certificate_file",
    "s3.certificate_key_file",
    "s3.domain",
    "s3.keys_file",
    "s3.log_requests",
    "s3.md5",
    "s3.plain_beyond_loopback",
    "s3.tls",
    "s3.url",
    "secret_file",
    "tls",
    "transfer.catch_up_share",
    "transfer.live_share",
    "transfer.receive_bytes_per_second",
    "transfer.scrub_share",
    "transfer.serve_bytes_per_second",
    "transfer.shard_receive_bytes_per_second",
    "transfer.shard_serve_bytes_per_second",
];

/// Files with certificates, and the rule for plain connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsFiles {
    pub mode: TlsMode,
    pub authority: PathBuf,
    pub certificate: PathBuf,
    /// File with the private key. The file of the certificate often has both.
    pub key: PathBuf,
}

/// Every key of a configuration file, with its value.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Values(BTreeMap<String, String>);

impl fmt::Debug for Values {
    /// Leaves the values out, because the checked configuration has them.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Values")
    }
}

/// Settings that a running node takes up again.
#[derive(Debug)]
pub struct Changeable {
    /// Certificates. `None` if all connections are plain.
    pub tls: Option<TlsFiles>,
    /// Whether the file names certificates and has no `tls` line.
    pub implies_tls: bool,
    /// Whether links beyond loopback may be plain.
    pub plain_beyond_loopback: bool,
    /// Problem of a file that names only a part of the files for TLS.
    pub tls_unused: Option<Problem>,
    /// Whether the admin address speaks TLS.
    pub admin_tls: bool,
    /// Whether the admin endpoint asks for a token also where a request only reads.
    pub admin_read_token: bool,
    /// Time limits of connections.
    pub timeouts: ConnectionTimeouts,
    /// Levels of the log.
    pub log: Option<String>,
    /// Keys of the file.
    pub values: Values,
}

impl Changeable {
    /// Reads the settings of a file with this text.
    pub(super) fn read(file: &NodeFile, text: &str, path: &Path, base: &Path) -> Result<Self, FileError> {
        let wrong = |key, given: &str, wanted| FileError::value(path, key, given, wanted);
        let tls = match (file.tls.as_deref(), &file.authority_file, &file.certificate_file) {
            (given, Some(authority), Some(certificate)) => Some(TlsFiles {
                mode: match given {
                    Some("accept") => TlsMode::Accept,
                    Some("require") | None => TlsMode::Require,
                    Some(given) => return Err(wrong("tls", given, "accept or require")),
                },
                authority: base.join(authority),
                certificate: base.join(certificate),
                key: base.join(file.key_file.as_ref().unwrap_or(certificate)),
            }),
            (None, ..) => None,
            (Some(given), ..) => {
                return Err(wrong("tls", given, "possible without `authority_file` and `certificate_file`"));
            }
        };
        if file.admin_tls && tls.is_none() {
            return Err(wrong("admin_tls", "true", "possible without `tls` and its files"));
        }
        let given = &file.connections;
        let default = ConnectionTimeouts::default();
        let millis = |given: Option<u64>, default: Nanos| given.map_or(default, Nanos::from_millis);
        let timeouts = ConnectionTimeouts {
            connect: millis(given.connect_millis, default.connect),
            handshake: millis(given.handshake_millis, default.handshake),
            idle: millis(given.idle_millis, default.idle),
        };
        if let Some(name) = timeouts.out_of_range() {
            let wanted = "from 100 to 60000 milliseconds, or from 1000 to 40000 for `idle_millis`";
            return Err(wrong("connections", name, wanted));
        }
        let mut values = BTreeMap::new();
        let table = toml::from_str(text);
        let table =
            table.map_err(|source| FileError::Parse { path: path.to_owned(), source: Box::new(source) })?;
        let parsed = serde_json::to_value(file).unwrap_or_default();
        flatten("", &toml::Value::Table(table), &parsed, &mut values);
        // Such a section has an effect also without keys.
        values.extend(file.register.keys().map(|shard| (format!("register.{shard}"), String::new())));
        Ok(Self {
            tls,
            implies_tls: file.tls.is_none() && file.has_certificates(),
            plain_beyond_loopback: file.plain_beyond_loopback,
            tls_unused: tls_unused(file),
            admin_tls: file.admin_tls,
            admin_read_token: file.admin_read_token,
            timeouts,
            log: file.log.clone(),
            values: Values(values),
        })
    }

    /// Returns the keys whose values differ from earlier ones: those that a running node takes up, and the others.
    pub fn changed_since(&self, Values(earlier): &Values) -> (Vec<String>, Vec<String>) {
        let Values(now) = &self.values;
        let keys = now.keys().chain(earlier.keys().filter(|key| !now.contains_key(*key)));
        let changed: Vec<_> = keys.filter(|key| now.get(*key) != earlier.get(*key)).collect();
        let has_changed_key =
            |section: &str| changed.iter().any(|key| key.starts_with(&format!("{section}.")));
        changed
            .iter()
            .copied()
            .filter(|key| !has_changed_key(key))
            .cloned()
            .partition(|key| TAKEN_UP.contains(&key.as_str()))
    }
}

fn tls_unused(file: &NodeFile) -> Option<Problem> {
    let keys = [
        ("`authority_file`", &file.authority_file),
        ("`certificate_file`", &file.certificate_file),
        ("`key_file`", &file.key_file),
    ];
    let named: Vec<_> = keys.into_iter().filter(|(_, path)| path.is_some()).map(|(key, _)| key).collect();
    (!file.has_certificates() && !named.is_empty()).then(|| {
        Problem::new(
            ProblemKind::TlsUnused,
            format!("traffic is not encrypted: the configuration has only {}", named.join(" and ")),
            "set both `authority_file` and `certificate_file`, at first with `tls = \"accept\"`, or remove these keys",
        )
    })
}

/// Collects the keys. Numbers come from the parsed file, so that another spelling of a value is no change.
fn flatten(
    key: &str,
    value: &toml::Value,
    parsed: &serde_json::Value,
    values: &mut BTreeMap<String, String>,
) {
    let toml::Value::Table(table) = value else {
        values
            .insert(key.to_owned(), if parsed.is_number() { parsed.to_string() } else { value.to_string() });
        return;
    };
    for (name, value) in table {
        let key = if key.is_empty() { name.clone() } else { format!("{key}.{name}") };
        flatten(&key, value, &parsed[name.as_str()], values);
    }
}
