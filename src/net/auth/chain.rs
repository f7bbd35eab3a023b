//! Verifies this side's own chain of certificates as a peer would, and finds the period in which it is valid.
//!
//! The verification needs no clock. It tries the last second of each certificate, the latest one first.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, Error, KeyUsage, VerifiedPath};
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

use crate::base::limits::TLS_HANDSHAKE_BYTES_MAX;

use super::certificates::NETWORK_NAME;

/// Certificate on the path to an authority.
#[derive(Clone, Debug)]
pub struct Link {
    /// Name of the certificate in messages.
    pub title: String,
    /// First valid second since 1970.
    pub begins_at: u64,
    /// Last valid second since 1970.
    pub ends_at: u64,
}

/// Verified path from a certificate to its authority.
pub(super) struct Path {
    /// Own certificate, and the intermediate ones.
    pub(super) links: Vec<Link>,
    /// Authority. Peers ignore its dates, but other clients of the admin endpoint do not.
    pub(super) authority: Option<Link>,
}

/// Certificates to verify.
pub(super) struct Chain<'a> {
    /// Own certificate, followed by the others of its file.
    pub(super) own: &'a [CertificateDer<'static>],
    pub(super) authorities: &'a [CertificateDer<'static>],
    /// Name and key of each authority, in the same order.
    pub(super) anchors: &'a [TrustAnchor<'static>],
}

impl Chain<'_> {
    /// Returns the path that a peer finds when it dials this side.
    pub(super) fn as_server(&self) -> Result<Path, String> {
        let name = ServerName::try_from(NETWORK_NAME).expect("a name");
        self.leaf()?.verify_is_valid_for_subject_name(&name).map_err(|error| self.explain(&error))?;
        self.verify(KeyUsage::server_auth(), "serverAuth")
    }

    /// Returns the path that a peer finds when this side dials it.
    pub(super) fn as_client(&self) -> Result<Path, String> {
        self.verify(KeyUsage::client_auth(), "clientAuth")
    }

    /// Parses the own certificate.
    pub(super) fn leaf(&self) -> Result<EndEntityCert<'_>, String> {
        EndEntityCert::try_from(&self.own[0]).map_err(|error| self.explain(&error))
    }

    fn verify(&self, usage: KeyUsage, usage_name: &str) -> Result<Path, String> {
        if self.own.iter().map(|der| der.len()).sum::<usize>() > TLS_HANDSHAKE_BYTES_MAX {
            return Err(
                "the chain is too long for a handshake; keep only the certificates that it needs".to_owned()
            );
        }
        let leaf = self.leaf()?;
        let others = &self.own[1..];
        let mut ends: Vec<_> =
            self.own.iter().filter_map(|der| Some(Link::read(der, None)?.ends_at)).collect();
        ends.sort_unstable();
        let mut why = "the certificates of the chain are never valid at the same time; renew them".to_owned();
        for end in ends.into_iter().rev() {
            let time = UnixTime::since_unix_epoch(Duration::from_secs(end));
            match leaf.verify_for_usage(ALL_VERIFICATION_ALGS, self.anchors, others, time, usage, None, None)
            {
                Ok(path) => return Ok(self.path(&path)),
                Err(Error::CertExpired { .. } | Error::CertNotValidYet { .. }) => {}
                Err(Error::RequiredEkuNotFoundContext(_) | Error::EmptyEkuExtension) => {
                    why =
                        format!("the extended key usage of the certificate or its issuer lacks {usage_name}");
                }
                Err(error) => why = self.explain(&error),
            }
        }
        Err(why)
    }

    fn path(&self, path: &VerifiedPath<'_>) -> Path {
        let between = path.intermediate_certificates();
        let between = between.filter_map(|found| Link::read(&found.der(), Some("intermediate certificate")));
        // An authority that was extended with the same key may be in the file twice.
        let signers =
            self.anchors.iter().zip(self.authorities).filter(|(anchor, _)| *anchor == path.anchor());
        let signers = signers.filter_map(|(_, der)| Link::read(der, Some("authority")));
        Path {
            links: Link::read(&self.own[0], None).into_iter().chain(between).collect(),
            authority: signers.max_by_key(|link| link.ends_at),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the library's errors are many, and may grow")]
    fn explain(&self, error: &Error) -> String {
        let issuer = parse_x509_certificate(&self.own[0]).map(|(_, own)| own.issuer().to_string());
        let issuer = issuer.unwrap_or_default();
        match error {
            Error::CertNotValidForName(_) => format!("the subjectAltName lacks DNS:{NETWORK_NAME}"),
            Error::UnsupportedCertVersion => format!(
                "a certificate has X.509 version 1; sign it with extensions, such as the name DNS:{NETWORK_NAME}"
            ),
            Error::UnknownIssuer => format!(
                "the issuer {issuer:?} leads to no configured authority; add its authority on all sides first, or \
                 append the intermediate certificates to this one"
            ),
            Error::InvalidSignatureForPublicKey => format!(
                "the issuer {issuer:?} leads to another authority than the configured one of the same name; add \
                 that authority on all sides first"
            ),
            Error::CaUsedAsEndEntity => "the certificate is an authority's (CA:TRUE); sign one with CA:FALSE".into(),
            Error::EndEntityUsedAsCa => "an intermediate certificate lacks CA:TRUE".into(),
            Error::PathLenConstraintViolated => "the chain is longer than the `pathlen` of an issuer allows".into(),
            Error::NameConstraintViolation => "the name constraints of an issuer forbid one of the names".into(),
            Error::UnsupportedCriticalExtension => "a certificate has an unknown critical extension".into(),
            Error::InvalidCertValidity => "a certificate ends before it begins; renew it".into(),
            Error::UnsupportedSignatureAlgorithmContext(_)
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                "an issuer's signature is not supported; sign with SHA-256 or SHA-384, and with a key of RSA, P-256, \
                 P-384 or Ed25519".into()
            }
            other => format!("the chain of certificates is not valid: {other}"),
        }
    }
}

impl Link {
    /// Reads a certificate. All but the own one have a `kind`, and are named by their subject.
    fn read(der: &[u8], kind: Option<&str>) -> Option<Self> {
        let (_, certificate) = parse_x509_certificate(der).ok()?;
        let subject = certificate.subject().to_string();
        let validity = certificate.validity();
        let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or_default();
        Some(Self {
            title: kind
                .map_or_else(|| "the certificate".to_owned(), |kind| format!("the {kind} {subject:?}")),
            begins_at: seconds(validity.not_before),
            ends_at: seconds(validity.not_after),
        })
    }

    /// Checks the dates at the time `now`, in seconds since 1970.
    pub(super) fn check(&self, now: u64) -> Result<(), String> {
        let Self { title, begins_at, ends_at } = self;
        let date = |seconds: u64| {
            ASN1Time::from_timestamp(seconds.cast_signed()).map(|time| time.to_string()).unwrap_or_default()
        };
        if now > *ends_at {
            Err(format!("{title} has ended on {}", date(*ends_at)))
        } else if now < *begins_at {
            Err(format!("{title} is not valid before {}; check the clock", date(*begins_at)))
        } else {
            Ok(())
        }
    }
}
