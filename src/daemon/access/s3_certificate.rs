//! Certificate for the clients of S3. It may come from any authority, so only its key and its dates are checked.

use std::sync::Arc;

use rustls::sign::CertifiedKey;
use x509_parser::parse_x509_certificate;

use super::secret::{read_private, read_public};
use crate::base::error::{Error, ErrorKind};
use crate::base::problems::{Problem, ProblemKind, Severity};
use crate::daemon::clock::since_epoch;
use crate::net::auth::signer;
use crate::s3::{CertificateFiles, Rules};

const DAY_SECONDS: u64 = 24 * 3600;
/// Time by which a new certificate may begin later, because the authority's clock differs.
const SKEW_SECONDS: u64 = 60;

/// Reads the chain and its key. A key that other users can read is refused.
pub(crate) fn read(files: &CertificateFiles) -> Result<Arc<CertifiedKey>, Error> {
    let found = signer(&read_public(&files.chain)?, &read_public(&files.key)?).map_err(|error| {
        let file = if error.part == "key" { &files.key } else { &files.chain };
        Error::new(ErrorKind::Config, error.why).context(file.display())
    })?;
    // The mode is checked last, because a certificate without a key may be public. The cause is then the lack.
    read_private("key", &files.key)?;
    Ok(Arc::new(found))
}

/// Returns whether two sets of rules have different certificates for clients.
pub(crate) fn differs(one: &Rules, other: &Rules) -> bool {
    one.certificate.as_ref().map(|one| &one.cert) != other.certificate.as_ref().map(|other| &other.cert)
}

/// Checks that the certificate is valid now, if there is one.
pub(crate) fn check(rules: &Rules) -> Result<(), Error> {
    let refusal = problem(rules).filter(|problem| problem.severity > Severity::Notice);
    refusal.map_or(Ok(()), |problem| Err(Error::new(ErrorKind::Config, problem)))
}

/// Returns a problem if clients refuse the certificate for its dates, now or soon.
pub fn problem(rules: &Rules) -> Option<Problem> {
    let (_, parsed) = parse_x509_certificate(rules.certificate.as_ref()?.cert.first()?).ok()?;
    let dates = [parsed.validity().not_before, parsed.validity().not_after];
    let [begins_at, ends_at] = dates.map(|date| u64::try_from(date.timestamp()).unwrap_or_default());
    let path = &rules.settings.certificate.as_ref()?.chain;
    Some(problem_of_dates(begins_at, ends_at, since_epoch().as_secs())?.at_path(path.display().to_string()))
}

fn problem_of_dates(begins_at: u64, ends_at: u64, now: u64) -> Option<Problem> {
    let new = |kind, what: &str, remedy| Problem::new(kind, format!("the certificate for S3 {what}"), remedy);
    let renew = "renew it with the tool that made it";
    // certbot renews when a third of the life is left, so an earlier notice would come at each renewal.
    let warning = (ends_at.saturating_sub(begins_at) / 6).min(30 * DAY_SECONDS);
    match ends_at.checked_sub(now) {
        None => Some(new(ProblemKind::CertificateEnds, "has ended", renew)),
        Some(_) if begins_at > now + SKEW_SECONDS => {
            Some(new(ProblemKind::CertificateRefused, "is not valid yet", "check the clock of this host"))
        }
        Some(left) => (left < warning).then(|| {
            let what = format!("ends in {} days", left / DAY_SECONDS);
            new(ProblemKind::CertificateEnds, &what, renew).with_severity(Severity::Notice)
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notice_comes_only_after_the_usual_time_of_a_renewal() {
        for life in [6, 45, 90, 398].map(|days| days * DAY_SECONDS) {
            let severity = |now| problem_of_dates(life, 2 * life, now).map(|problem| problem.severity);
            assert_eq!([life - 1, 2 * life - life / 4].map(severity), [None; 2]);
            assert_eq!(severity(2 * life - life / 20), Some(Severity::Notice));
            assert_eq!([0, 2 * life + 1].map(severity), [Some(Severity::Degraded); 2]);
        }
    }
}
