//! Loads renewed files of certificates, for a node and for `serve`, and a changed file of access keys.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;
use std::time::Duration;

use super::credentials::OwnTls;
use crate::base::error::Error;
use crate::base::log_target;
use crate::net::auth::Certificates;

/// Interval between two polls of the files.
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Inode, size and modification time of each file.
type Stamp = Vec<Option<(u64, u64, i64, i64)>>;

/// Watcher of the files of the certificates in force.
#[derive(Default)]
pub struct Renewal {
    /// State of the files when they last had the certificates in force. Refused files are read again at each poll,
    /// because time or `chmod` may make them usable.
    stamp: Option<Stamp>,
    /// State of a file of keys at the last poll.
    seen: Option<Stamp>,
    refusal: Option<String>,
}

impl Renewal {
    /// Polls the files of certificates. New certificates that pass their check go to `take`, and then into `tls`.
    pub fn poll_certificates(
        &mut self,
        tls: &mut OwnTls,
        take: impl FnOnce(&Certificates) -> Result<(), Error>,
    ) {
        let files = tls.files.clone();
        self.poll(&[&files.authority, &files.certificate, &files.key], || {
            let new = OwnTls::read(files.clone(), tls.role)?;
            if new.certificates != tls.certificates {
                new.check_after(Some(tls))?;
                take(&new.certificates)?;
                *tls = new;
                tracing::info!(target: log_target::LIFECYCLE, "the new certificate is in use");
            }
            Ok(())
        });
    }

    /// Polls some files, and calls `renew` if they may have changed. It follows symbolic links.
    pub(crate) fn poll(&mut self, files: &[&PathBuf], renew: impl FnOnce() -> Result<(), Error>) {
        let stamp = Some(stamp_of(files));
        if stamp == self.stamp {
            return;
        }
        let renewed = renew();
        self.stamp = stamp.filter(|_| renewed.is_ok());
        self.refusal = renewed
            .err()
            .map(|why| format!("the new certificate cannot be used, and the old one stays: {why}"));
    }

    /// Polls a file of access keys. Returns the result of `read` once a changed file has rested from one poll to the
    /// next, and during the read. A file that is half written may give a key more rights.
    pub(crate) fn poll_keys<T>(
        &mut self,
        file: &PathBuf,
        read: impl FnOnce() -> Result<T, Error>,
    ) -> Option<T> {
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
        let refusal = |why: &Error| format!("the changed keys cannot be used, and the old ones stay: {why}");
        self.refusal = keys.as_ref().err().map(refusal);
        keys.ok()
    }

    /// Returns the reason why the present files are not in force.
    pub fn refusal(&self) -> Option<String> {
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
