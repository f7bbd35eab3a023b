//! Arguments that `serve` and `pull` share.

use std::env;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use ringway::admin::access::{Access, CertificateRole};
use ringway::admin::config::TlsMode;

use crate::cli::access::secret;
use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::access::credentials::{OwnTls, access};
use crate::daemon::{TlsFiles, home};

/// Secret that `serve` and `pull` share.
#[derive(Args, Debug)]
pub(crate) struct SecretFile {
    /// File with the secret that `serve` and `pull` share, mode 0600.
    #[arg(long)]
    pub(crate) secret_file: PathBuf,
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
    /// Allow connections without TLS beyond loopback, in a trusted network. Others on it can read the files.
    #[arg(long, conflicts_with = "authority_file")]
    pub(crate) plain: bool,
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

/// Reads the secret and the certificates of an end of `serve` and `pull`.
pub(super) fn of_peer(
    secret_file: &Path,
    tls: &TlsOfPeer,
    role: CertificateRole,
) -> Result<(Access, Option<OwnTls>), Failure> {
    let secret = secret::read(secret_file)?;
    let mode = match tls.tls {
        Tls::Accept => TlsMode::Accept,
        Tls::Require => TlsMode::Require,
    };
    let own = tls.authority_file.clone().zip(tls.certificate_file.clone()).map(|(authority, certificate)| {
        let key = tls.key_file.clone().unwrap_or_else(|| certificate.clone());
        OwnTls::read(TlsFiles { mode, authority, certificate, key }, role)
    });
    let own = own.transpose()?;
    Ok((access(&secret, None, own.as_ref())?.with_plain_beyond_loopback(tls.plain), own))
}

/// Returns the failure of an end that has neither certificates nor the permission for plain connections.
pub(super) fn plain_refused(error: &dyn Display) -> Failure {
    let remedy = "give both ends --authority-file and --certificate-file from `ringway certs DIR --peer NAME`, or \
                  --plain where the network is trusted";
    Failure::new(Exit::Usage, format!("{error}; {remedy}"))
}

/// Replaces `~` at the start of a path that no shell has expanded.
pub(super) fn expanded(path: &Path) -> Result<PathBuf, Failure> {
    let refused = || Failure::new(Exit::Usage, format!("{} is not {}", path.display(), home::NOT_EXPANDED));
    home::expand(Path::new(""), path, env::var_os("HOME")).ok_or_else(refused)
}
