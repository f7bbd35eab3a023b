//! Renewal of the certificates of `serve`.

use std::sync::mpsc::{self, Receiver};
use std::{io, thread};

use ringway::admin::access::Access;
use ringway::{Error, ErrorKind};

use crate::daemon::access::credentials::OwnTls;
use crate::daemon::access::renewal::{POLL_INTERVAL, Renewal};

/// Watches the certificates of `serve` until the process ends, and returns the channel of its renewed accesses.
/// `serve` has no status, so each new trouble goes to the log.
pub(crate) fn watch(access: Access, tls: Option<OwnTls>) -> io::Result<Receiver<Access>> {
    let (renewed, renewals) = mpsc::sync_channel(1);
    let Some(mut tls) = tls else { return Ok(renewals) };
    let mut renewal = Renewal::default();
    let mut told = [None, None];
    let mode = tls.files.mode;
    let watch = move || {
        loop {
            let troubles = [renewal.refusal(), tls.problem().map(|problem| problem.to_string())];
            for trouble in troubles.iter().filter(|trouble| !told.contains(*trouble)).flatten() {
                tracing::warn!("{trouble}");
            }
            told = troubles;
            thread::sleep(POLL_INTERVAL);
            renewal.poll_certificates(&mut tls, |new| {
                let sent = renewed.send(access.clone().with_tls(mode, new.clone()));
                sent.map_err(|error| Error::new(ErrorKind::Other, error))
            });
        }
    };
    thread::Builder::new().name("ringway-renewal".to_owned()).spawn::<_, ()>(watch)?;
    Ok(renewals)
}
