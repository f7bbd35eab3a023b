//! First access key of an endpoint for S3.

use std::path::Path;

use super::secret::{read_private, write_private};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::s3::{Key, Keys};

/// Name of the file with the keys, where Ringway writes it.
pub(crate) const KEYS_FILE: &str = "s3-keys.toml";

/// Returns the key of the environment, or else the file's first one, or else a new one. The file then has it.
pub(crate) fn provide(path: &Path) -> Result<Key, Failure> {
    let wrong = |why: String| Failure::new(Exit::Config, why);
    let stored = path.exists().then(|| read_private("access keys", path)).transpose()?;
    let stored = stored.map(|saved| Keys::parse(&saved));
    let mut keys = stored.transpose().map_err(|why| wrong(why).at(path.display()))?.unwrap_or_default();
    let key =
        Key::of_environment().map_err(wrong)?.or(keys.key.first().cloned()).map_or_else(Key::random, Ok)?;
    key.check().map_err(wrong)?;
    if !keys.key.contains(&key) {
        keys.key.retain(|other| other.id != key.id);
        for former in keys.key.iter().take(1) {
            let file = path.display();
            log::say(&format!(
                "the key {:?} stays valid beside the new one, until you delete it from {file}",
                former.id
            ));
        }
        keys.key.insert(0, key.clone());
        write_private(path, &toml::to_string(&keys).map_err(Failure::failed)?)?;
    }
    Ok(key)
}
