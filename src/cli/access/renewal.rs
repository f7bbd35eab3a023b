//! Takes up renewed files of certificates, for a node and for `serve`.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use ringway::engine::{Access, Certificates};

use super::credentials::OwnTls;
use crate::cli::process::exit::Failure;

/// Interval between two looks at the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// Inode, size and modification time of each file.
type Stamp = Vec<Option<(u64, u64, i64, i64)>>;

/// Watcher of the files of the certificates in force.
pub(crate) struct Renewal {
    /// State of the files when they last had the certificates in force. Refused files are read again at each look,
    /// because time or `chmod` may make them usable.
    stamp: Option<Stamp>,
    looked: Instant,
    refusal: Option<String>,
}

impl Renewal {
    pub(crate) fn new() -> Self {
        Self { stamp: None, looked: Instant::now(), refusal: None }
    }

    /// Looks at the files if that is due. New certificates that pass their check go to `take`, and then into `tls`.
    pub(crate) fn look(&mut self, tls: &mut OwnTls, take: impl FnOnce(&Certificates) -> Result<(), Failure>) {
        let files = tls.files.clone();
        self.look_at(&[&files.authority, &files.certificate, &files.key], || {
            let new = OwnTls::read(files.clone(), tls.role)?;
            if new.certificates != tls.certificates {
                new.check_after(Some(tls))?;
                take(&new.certificates)?;
                *tls = new;
                tracing::info!("the new certificate is in use");
            }
            Ok(())
        });
    }

    /// Looks at some files if that is due, and calls `renew` if they may have changed. It follows symbolic links.
    pub(crate) fn look_at(&mut self, files: &[&PathBuf], renew: impl FnOnce() -> Result<(), Failure>) {
        if self.looked.elapsed() < LOOK_INTERVAL {
            return;
        }
        self.looked = Instant::now();
        let stamp = |path: &PathBuf| {
            let facts = fs::metadata(path).ok()?;
            Some((facts.ino(), facts.size(), facts.mtime(), facts.mtime_nsec()))
        };
        let stamp = Some(Vec::from_iter(files.iter().copied().map(stamp)));
        if stamp == self.stamp {
            return;
        }
        let renewed = renew();
        self.stamp = stamp.filter(|_| renewed.is_ok());
        self.refusal = renewed
            .err()
            .map(|why| format!("the new certificate cannot be used, and the old one stays: {}", why.message));
    }

    /// Returns the reason why the present files are not in force.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.refusal.clone()
    }
}

/// Watches the certificates of `serve` until the process ends, and returns the channel of its renewed accesses.
/// `serve` has no status, so each new trouble goes to the log.
pub(crate) fn watch(access: Access, tls: Option<OwnTls>) -> io::Result<Receiver<Access>> {
    let (renewed, renewals) = mpsc::sync_channel(1);
    let Some(mut tls) = tls else { return Ok(renewals) };
    let (mut renewal, mut told, mode) = (Renewal::new(), [None, None], tls.files.mode);
    let watch = move || {
        loop {
            let troubles = [renewal.refusal(), tls.problem().map(|problem| problem.to_string())];
            for trouble in troubles.iter().filter(|trouble| !told.contains(*trouble)).flatten() {
                tracing::warn!("{trouble}");
            }
            told = troubles;
            thread::sleep(LOOK_INTERVAL);
            renewal.look(&mut tls, |new| {
                renewed.send(access.clone().with_tls(mode, new.clone())).map_err(Failure::failed)
            });
        }
    };
    thread::Builder::new().name("ringway-renewal".to_owned()).spawn::<_, ()>(watch)?;
    Ok(renewals)
}
