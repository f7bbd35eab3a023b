//! Secrets, certificates and tokens, read from their files.

use super::s3_certificate;
use super::secret::{self, read_public};
use crate::base::error::{Error, ErrorKind};
use crate::base::log_target;
use crate::base::problems::Problem;
use crate::daemon::admin::access::AdminRules;
use crate::daemon::clock::since_epoch;
use crate::daemon::config::changeable::{Changeable, TlsFiles};
use crate::daemon::config::load::Loaded;
use crate::daemon::config::s3::plain_s3_url;
use crate::net::auth::{CertificateRole, Certificates, UnstatedLinks, signer_of};
use crate::node::root::plain_links::keeps_plain_links;
use crate::s3;
use crate::shard::types::access::Access;

/// Secrets, certificates and tokens of a node, from the files that its configuration names.
pub struct ReadAccess {
    pub(crate) secret: String,
    pub(crate) previous: Option<String>,
    pub tls: Option<OwnTls>,
    pub(crate) unstated: UnstatedLinks,
    plain_beyond_loopback: bool,
    pub admin: AdminRules,
    pub s3: Option<s3::Rules>,
}

/// Certificates of this process, and their files.
pub struct OwnTls {
    pub files: TlsFiles,
    pub(crate) role: CertificateRole,
    pub certificates: Certificates,
}

/// Reads all files of a node. The certificate must have the node's number. Its other flaws do not prevent a start,
/// because the node can still be read, and loads a better file by itself.
pub fn read(loaded: &Loaded) -> Result<ReadAccess, Error> {
    let (secret, token) = secret::read_with_token(&loaded.secret_file)?;
    let previous = loaded.previous_secret_file.as_deref().map(secret::read_with_token).transpose()?;
    let (previous, earlier) = previous.unzip();
    let tls = own_tls(loaded)?;
    let s3 = loaded
        .s3
        .clone()
        .map(|settings| s3_rules(settings, tls.as_ref(), &secret, previous.as_deref()))
        .transpose()?;
    let admin = AdminRules {
        tokens: std::iter::once(token).chain(earlier).collect(),
        reads_need_token: loaded.changeable.admin_read_token,
        tls: tls.as_ref().filter(|_| loaded.changeable.admin_tls).map(|tls| tls.certificates.https()),
        s3: s3.as_ref().map(|rules| s3::Offer::of(rules).into()),
    };
    let Changeable { implies_tls, plain_beyond_loopback, .. } = loaded.changeable;
    let plain_url = plain_s3_url(loaded);
    if let Some(url) = plain_url.filter(|_| !keeps_plain_links(&loaded.node)) {
        let why = format!(
            "s3.url: {url} is beyond loopback, and objects would cross the network unencrypted; give it https, or set \
             `s3.plain_beyond_loopback = true` where the network is trusted"
        );
        return Err(Error::new(ErrorKind::Config, why));
    }
    let unstated = UnstatedLinks { implies_tls, has_plain_url: plain_url.is_some() };
    Ok(ReadAccess { secret, previous, tls, unstated, plain_beyond_loopback, admin, s3 })
}

/// Reads the certificates of a node. Version 0.1.19 has ignored those without a `tls` line, so its root starts without
/// them if they cannot be used.
fn own_tls(loaded: &Loaded) -> Result<Option<OwnTls>, Error> {
    let Changeable { tls: Some(files), implies_tls, admin_tls, .. } = &loaded.changeable else {
        return Ok(None);
    };
    let serves_https =
        *admin_tls || loaded.s3.as_ref().is_some_and(|s3| s3.has_tls && s3.certificate.is_none());
    let is_optional = *implies_tls && !serves_https && keeps_plain_links(&loaded.node);
    let read = OwnTls::read(files.clone(), CertificateRole::Node(loaded.node.node)).and_then(|tls| {
        if is_optional || tls.certificates.own().node != Some(loaded.node.node) {
            tls.check()?;
        }
        Ok(tls)
    });
    match read {
        Err(error) if is_optional => {
            tracing::warn!(target: log_target::LIFECYCLE, "the certificates are not used: {error}");
            Ok(None)
        }
        read => read.map(Some),
    }
}

fn s3_rules(
    settings: s3::Settings,
    tls: Option<&OwnTls>,
    secret: &str,
    previous: Option<&str>,
) -> Result<s3::Rules, Error> {
    let (keys, keys_digests) = s3_keys(&settings, secret, previous)?;
    let tls = tls.map(|tls| s3_tls(&tls.files, &tls.certificates)).transpose()?;
    let certificate = settings.certificate.as_ref().map(s3_certificate::read).transpose()?;
    Ok(s3::Rules { settings, keys, keys_digests, tls, certificate })
}

/// Returns the access keys of the file and of the environment, with their digests under the cluster's secrets.
pub(crate) fn s3_keys(
    settings: &s3::Settings,
    secret: &str,
    previous: Option<&str>,
) -> Result<(s3::Keys, Vec<String>), Error> {
    let saved =
        settings.keys_file.as_deref().map(|path| secret::read_private("access keys", path)).transpose()?;
    let keys = s3::Keys::read(&saved.unwrap_or_default()).map_err(|why| {
        let error = Error::new(ErrorKind::Config, why);
        settings.keys_file.iter().fold(error, |error, path| error.context(path.display()))
    })?;
    let digests = [secret].into_iter().chain(previous).flat_map(|secret| keys.digests(secret)).collect();
    Ok((keys, digests))
}

/// Checks that the endpoint for S3 can work. A flaw of the rules in force does not hold up other changes.
pub fn check_s3(rules: &s3::Rules, in_force: Option<&s3::Rules>) -> Result<(), Error> {
    let is_new = |flaw: &&String| in_force.is_none_or(|old| !old.settings.flaws.contains(flaw));
    if let Some(flaw) = rules.settings.flaws.iter().find(is_new) {
        return Err(Error::new(ErrorKind::Config, flaw));
    }
    if in_force.is_none_or(|old| s3_certificate::differs(rules, old)) {
        s3_certificate::check(rules)?;
    }
    Ok(())
}

/// Returns the TLS settings of the endpoint for S3.
pub(crate) fn s3_tls(files: &TlsFiles, certificates: &Certificates) -> Result<s3::Tls, Error> {
    let found = Certificates::decode(&read_public(&files.authority)?);
    let mut authority = rustls::RootCertStore::empty();
    authority.add_parsable_certificates(
        found.map_err(|why| Error::new(ErrorKind::Config, why).context(files.authority.display()))?,
    );
    Ok(s3::Tls { own: signer_of(certificates), authority: authority.into() })
}

impl ReadAccess {
    /// Returns the access with which the node proves itself.
    pub fn access(&self) -> Result<Access, Error> {
        let access = access(&self.secret, self.previous.as_deref(), self.tls.as_ref())?;
        Ok(access.with_plain_beyond_loopback(self.plain_beyond_loopback).with_unstated_links(self.unstated))
    }
}

impl OwnTls {
    /// Reads the files. A private key that other users can read is refused.
    pub fn read(files: TlsFiles, role: CertificateRole) -> Result<Self, Error> {
        let authority = read_public(&files.authority)?;
        let own = read_public(&files.certificate)?;
        let key =
            (files.key != files.certificate).then(|| secret::read_private("key", &files.key)).transpose()?;
        let certificates =
            Certificates::from_pem(&authority, &own, key.as_ref().unwrap_or(&own)).map_err(|error| {
                let file = match error.part {
                    "authority" => &files.authority,
                    "key" => &files.key,
                    _ => &files.certificate,
                };
                Error::new(ErrorKind::Config, error.why).context(file.display())
            })?;
        // The mode is checked last, because a certificate without a key may be public. The cause is then the lack.
        if key.is_none() {
            secret::read_private("key", &files.key)?;
        }
        Ok(Self { files, role, certificates })
    }

    /// Checks that peers would accept the certificate now.
    pub fn check(&self) -> Result<(), Error> {
        let checked = self.certificates.check(self.role, now());
        checked.map_err(|error| {
            Error::new(ErrorKind::Config, error.why).context(self.files.certificate.display())
        })
    }

    /// Checks that these certificates may replace those in force. A flaw that the same chain has already does not hold
    /// up other changes, such as the removal of a leaked secret or authority.
    pub(crate) fn check_after(&self, in_force: Option<&Self>) -> Result<(), Error> {
        match in_force {
            Some(old) if self.certificates.has_chain_of(&old.certificates) && old.check().is_err() => Ok(()),
            _ => self.check(),
        }
    }

    /// Returns a problem if peers would refuse the certificate, now or soon.
    pub fn problem(&self) -> Option<Problem> {
        Some(
            self.certificates
                .problem(self.role, now())?
                .at_path(self.files.certificate.display().to_string()),
        )
    }
}

/// Returns the access of a process with these secrets and certificates.
pub fn access(secret: &str, previous: Option<&str>, tls: Option<&OwnTls>) -> Result<Access, Error> {
    let access = Access::new(secret, previous).map_err(|error| Error::new(ErrorKind::Config, error))?;
    Ok(match tls {
        Some(tls) => access.with_tls(tls.files.mode, tls.certificates.clone()),
        None => access,
    })
}

fn now() -> u64 {
    since_epoch().as_secs()
}
