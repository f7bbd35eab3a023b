//! Arguments of `ringway certs`, `ringway token` and `ringway reload`, and of TLS for other commands.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::daemon::units::Unit;
use crate::daemon::{Address, AddressError};

/// A running node to ask.
#[derive(Args, Debug)]
pub(crate) struct Endpoint {
    /// Admin address of the node to ask.
    #[arg(long, env = "RINGWAY_ENDPOINT", hide_env_values = true, value_parser = admin_address)]
    pub(crate) endpoint: Address,
    /// File with the authority of the node's certificate, for an admin address with TLS.
    #[arg(long, env = "RINGWAY_AUTHORITY_FILE", hide_env_values = true)]
    pub(crate) authority_file: Option<PathBuf>,
}

/// Reads an admin address, or the URL of its status page.
fn admin_address(text: &str) -> Result<Address, AddressError> {
    let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    rest.map_or(text, |rest| rest.trim_end_matches('/')).parse()
}

/// A running node to change.
#[derive(Args, Debug)]
pub(crate) struct Steered {
    #[command(flatten)]
    pub(crate) endpoint: Endpoint,
    /// File with the cluster's secret, or with a token that permits changes.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: PathBuf,
}

/// `ringway certs`.
#[derive(Args, Debug)]
pub(crate) struct Certs {
    /// Directory of the certificates; created if missing. Keep it where only the operator can read it.
    pub(crate) dir: PathBuf,
    /// Make a certificate for this node: its number, and optionally the hosts of its admin address, as in
    /// `1=10.0.0.1,db1.example`. Can be repeated.
    #[arg(long, value_name = "NODE", value_parser = certified)]
    pub(crate) node: Vec<Certified>,
    /// Make a certificate for an end of `serve` and `pull` with this name. Can be repeated.
    #[arg(long, value_name = "NAME", value_parser = peer_name)]
    pub(crate) peer: Vec<String>,
    /// Days for which new certificates are valid.
    /// Also with a unit, as in 2w.
    #[arg(long, default_value_t = 365)]
    #[arg(value_parser = Unit::Days.flag(1..=3650_u32))]
    pub(crate) days: u32,
    /// Renew the certificates of the directory that end within this number of days.
    /// Also with a unit, as in 2w.
    #[arg(long, value_name = "DAYS", default_value_t = 60)]
    #[arg(value_parser = Unit::Days.flag(0..=u32::MAX))]
    pub(crate) renew_within: u32,
}

/// Node that gets a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Certified {
    pub(crate) node: u64,
    pub(crate) hosts: Vec<String>,
}

fn certified(text: &str) -> Result<Certified, String> {
    let (node, hosts) = text.split_once('=').unwrap_or((text, ""));
    let node = node.parse().ok().filter(|node| *node > 0).ok_or("not a node number from 1")?;
    let hosts = hosts.split(',').filter(|host| !host.is_empty()).map(str::to_owned).collect();
    Ok(Certified { node, hosts })
}

fn peer_name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let is_reserved = text == "authority" || text.starts_with("node-");
    let is_name = !text.is_empty() && text.bytes().all(is_plain) && !is_reserved;
    if is_name { Ok(text.to_owned()) } else { Err("not a name of letters, digits and hyphens".to_owned()) }
}

/// `ringway token`.
#[derive(Args, Debug)]
pub(crate) struct Token {
    /// File with the cluster's secret.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: PathBuf,
    /// Permit only to read.
    #[arg(long)]
    pub(crate) read_only: bool,
    /// Days after which the token ends; without this option, it ends with the secret.
    /// Also with a unit, as in 2w.
    #[arg(long)]
    #[arg(value_parser = Unit::Days.flag(0..=u32::MAX))]
    pub(crate) days: Option<u32>,
}

/// `ringway reload`.
#[derive(Args, Debug)]
pub(crate) struct Reload {
    /// Configuration of a node on this host. Its admin address and its secret replace the other options.
    #[arg(long)]
    pub(crate) config: Option<PathBuf>,
    /// Admin address of the node to ask.
    #[arg(long, env = "RINGWAY_ENDPOINT", hide_env_values = true, value_parser = admin_address)]
    #[arg(required_unless_present = "config")]
    pub(crate) endpoint: Option<Address>,
    /// File with the authority of the node's certificate, for an admin address with TLS.
    #[arg(long, env = "RINGWAY_AUTHORITY_FILE", hide_env_values = true)]
    pub(crate) authority_file: Option<PathBuf>,
    /// File with the cluster's secret, or with a token that permits changes.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true, required_unless_present = "config")]
    pub(crate) secret_file: Option<PathBuf>,
}

/// A running node that is only read.
#[derive(Args, Debug)]
pub(crate) struct Reading {
    #[command(flatten)]
    pub(crate) endpoint: Endpoint,
    /// File with the cluster's secret or a token, for a node that asks for it.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: Option<PathBuf>,
}

/// Certificates of an end of `serve` and `pull`.
#[derive(Args, Debug)]
pub(crate) struct TlsOfPeer {
    /// File with the authority of both certificates. Connections are then encrypted.
    #[arg(long, requires = "certificate_file")]
    pub(crate) authority_file: Option<PathBuf>,
    /// File with this side's certificate, and with its private key unless --key-file has it.
    #[arg(long, requires = "authority_file")]
    pub(crate) certificate_file: Option<PathBuf>,
    /// File with the private key of this side's certificate.
    #[arg(long, requires = "certificate_file")]
    pub(crate) key_file: Option<PathBuf>,
    /// Whether the other side may be without TLS.
    #[arg(long, value_enum, default_value_t, requires = "authority_file")]
    pub(crate) tls: Tls,
}

/// Rule for connections without TLS.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Tls {
    /// Use TLS if the other side does.
    Accept,
    /// Refuse connections without TLS.
    #[default]
    Require,
}
