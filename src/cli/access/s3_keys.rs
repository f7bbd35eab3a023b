//! First access key of an endpoint for S3.

use std::path::Path;

use super::secret::{read_private, read_random, write_private};
use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::s3::{Key, Keys};

/// Name of the file with the keys, where Ringway writes it.
pub(crate) const KEYS_FILE: &str = "s3-keys.toml";

/// Returns the key of the environment, or else the file's first one, or else a new one. The file then has it.
pub(crate) fn provide(path: &Path) -> Result<Key, Failure> {
    let wrong = |why: String| Failure::new(Exit::Config, why);
    let stored = path.exists().then(|| read_private("access keys", path)).transpose()?;
    let stored = stored.map(|text| Keys::parse(&String::from_utf8_lossy(&text)));
    let mut keys = stored.transpose().map_err(|why| wrong(why).at(path.display()))?.unwrap_or_default();
    let key = Key::of_environment().map_err(wrong)?.or(keys.key.first().cloned()).map_or_else(random, Ok)?;
    key.check().map_err(wrong)?;
    if !keys.key.contains(&key) {
        keys.key.retain(|other| other.id != key.id);
        keys.key.insert(0, key.clone());
        write_private(path, &toml::to_string(&keys).map_err(Failure::failed)?)?;
    }
    Ok(key)
}

fn random() -> Result<Key, Failure> {
    let mut bytes = [0; 29];
    read_random(&mut bytes)?;
    let digits = String::from_iter(bytes.map(|byte| format!("{byte:02x}")));
    Ok(Key {
        id: format!("RW{}", digits[..18].to_uppercase()),
        secret: digits[18..].to_owned(),
        ..Key::default()
    })
}
