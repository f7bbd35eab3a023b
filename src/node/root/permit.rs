//! Permit with which a sole first member founds its cluster, once. An empty data root looks the same at the first start
//! and after a lost disk, and that member has no other one to ask.
//!
//! A permit is a file with any content. It is spent by emptying it, because the node's user may not own its folder. No
//! key of the configuration names it, so that older builds still read that file.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use super::identity;
use crate::store::blocking::new_file::{replace_durably, sync_folder};

/// Name of the permit in the data root.
const IN_ROOT: &str = "permit";
const TEXT: &[u8] =
    b"This file lets the node found its cluster once. The node then empties it. Keep no copy.\n";

/// Places of a node's permit.
#[derive(Clone, Debug)]
pub struct Permit {
    beside_config: PathBuf,
    /// Data root. It has the permit if the configuration's folder is read-only, as in a container.
    root: PathBuf,
}

/// Reason for which a permit was not spent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unspent {
    #[error("it has no unspent permit")]
    Missing,
    #[error(
        "it cannot empty its permit {path}: {error}; let the node's user write to that file, or remove it"
    )]
    Failed { path: PathBuf, error: io::Error },
}

impl Permit {
    /// Returns the places for the node with this configuration file and this data root.
    #[must_use]
    pub fn of(config: &Path, root: &Path) -> Self {
        let mut beside = config.canonicalize().unwrap_or_else(|_| config.to_owned()).into_os_string();
        beside.push(".permit");
        Self { beside_config: beside.into(), root: root.to_owned() }
    }

    /// Writes the permit durably, and returns its path. It gets the owner of the node's secret, who has to empty it.
    ///
    /// # Errors
    /// Neither the configuration's folder nor the data root takes the file.
    pub fn write(&self, secret: &Path) -> io::Result<PathBuf> {
        let is_closed = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied)
        };
        let [beside, inside] = self.paths();
        let path = match replace_durably(&beside, TEXT, 0o600) {
            Err(error) if is_closed(&error) && self.root.is_dir() => {
                replace_durably(&inside, TEXT, 0o600)?;
                inside
            }
            written => written.map(|()| beside)?,
        };
        // Only root can give a file away. Any other user who configures a node also runs it.
        let _stays_own = fs::metadata(secret).and_then(|secret| chown(&path, Some(secret.uid()), None));
        Ok(path)
    }

    /// Empties the permit durably, if there is one.
    ///
    /// # Errors
    /// The reason, with the file's path.
    pub fn void(&self) -> io::Result<()> {
        match self.spend() {
            Ok(()) | Err(Unspent::Missing) => Ok(()),
            Err(failed @ Unspent::Failed { .. }) => Err(io::Error::other(failed)),
        }
    }

    /// Empties the permit durably. The cluster may be founded only after a success.
    pub(crate) fn spend(&self) -> Result<(), Unspent> {
        let mut spent = Err(Unspent::Missing);
        for path in self.paths().into_iter().filter(|path| has_content(path)) {
            empty(&path).map_err(|error| Unspent::Failed { path, error })?;
            spent = Ok(());
        }
        spent
    }

    /// Returns whether an unspent permit exists.
    #[must_use]
    pub fn is_unspent(&self) -> bool {
        self.paths().iter().any(|path| has_content(path))
    }

    /// Returns whether the data root has been in a cluster, as its promise of a level proves.
    #[must_use]
    pub fn is_needless(&self) -> bool {
        let bytes = fs::read(self.root.join(identity::NAME)).unwrap_or_default();
        identity::decode(&bytes).is_ok_and(|(identity, _)| identity.has_promised())
    }

    fn paths(&self) -> [PathBuf; 2] {
        [self.beside_config.clone(), self.root.join(IN_ROOT)]
    }
}

fn has_content(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|facts| facts.len() > 0)
}

fn empty(path: &Path) -> io::Result<()> {
    File::options().write(true).truncate(true).open(path)?.sync_all()?;
    // The file may have replaced another permit by a rename, which a power cut must not undo.
    path.parent().map_or(Ok(()), sync_folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_is_spent_once_in_both_places_and_not_at_all_if_it_cannot_be_emptied() {
        let dir = tempfile::tempdir().expect("made");
        let config = dir.path().join("node.toml");
        let permit = Permit::of(&config, dir.path());
        assert!(matches!(permit.spend(), Err(Unspent::Missing)));
        let path = permit.write(&config).expect("written");
        fs::write(dir.path().join(IN_ROOT), TEXT).expect("written");
        assert!(permit.is_unspent());
        permit.spend().expect("spent");
        assert!(matches!(permit.spend(), Err(Unspent::Missing)));

        fs::remove_file(&path).and_then(|()| fs::create_dir_all(path.join("entry"))).expect("made");
        assert!(matches!(permit.spend(), Err(Unspent::Failed { .. })));
        assert!(permit.void().is_err());
    }
}
