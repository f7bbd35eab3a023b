//! Takes up renewed files of certificates, for a node and for `serve`, and a changed file of access keys.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use ringway::admin::access::{Access, Certificates};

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
    /// State of a file of keys at the last look.
    seen: Option<Stamp>,
    looked: Instant,
    refusal: Option<String>,
}

impl Renewal {
    pub(crate) fn new() -> Self {
        Self { stamp: None, seen: None, looked: Instant::now(), refusal: None }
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
        let stamp = Some(stamp_of(files));
        if stamp == self.stamp {
            return;
        }
        let renewed = renew();
        self.stamp = stamp.filter(|_| renewed.is_ok());
        self.refusal = renewed
            .err()
            .map(|why| format!("the new certificate cannot be used, and the old one stays: {}", why.message));
    }

    /// Looks at a file of access keys if that is due. Returns the result of `read` once a changed file has rested from
    /// one look to the next, and during the read. A file that is half written may give a key more rights.
    pub(crate) fn look_at_keys<T>(
        &mut self,
        file: &PathBuf,
        read: impl FnOnce() -> Result<T, Failure>,
    ) -> Option<T> {
        if self.looked.elapsed() < LOOK_INTERVAL {
            return None;
        }
        self.looked = Instant::now();
        let stamp = Some(stamp_of(&[file]));
        let has_rested = std::mem::replace(&mut self.seen, stamp.clone()) == stamp;
        // A pipe has its content only once.
        let is_pipe = fs::metadata(file).is_ok_and(|facts| facts.file_type().is_fifo());
        if stamp == self.stamp || !has_rested || is_pipe {
            return None;
        }
        let keys = read();
        if Some(stamp_of(&[file])) != stamp {
            return None;
        }
        self.stamp = stamp.filter(|_| keys.is_ok());
        let refusal = |why: &Failure| {
            format!("the changed keys cannot be used, and the old ones stay: {}", why.message)
        };
        self.refusal = keys.as_ref().err().map(refusal);
        keys.ok()
    }

    /// Returns the reason why the present files are not in force.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.refusal.clone()
    }
}

fn stamp_of(files: &[&PathBuf]) -> Stamp {
    let stamp = |path: &&PathBuf| {
        let facts = fs::metadata(path).ok()?;
        Some((facts.ino(), facts.size(), facts.mtime(), facts.mtime_nsec()))
    };
    files.iter().map(stamp).collect()
}

/// Watches the certificates of `serve` until the process ends, and returns the channel of its renewed accesses.
/// `serve` has no status, so each new trouble goes to the log.
pub(crate) fn watch(access: Access, tls: Option<OwnTls>) -> io::Result<Receiver<Access>> {
    let (renewed, renewals) = mpsc::sync_channel(1);
    let Some(mut tls) = tls else { return Ok(renewals) };
    let mut renewal = Renewal::new();
    let mut told = [None, None];
    let mode = tls.files.mode;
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
