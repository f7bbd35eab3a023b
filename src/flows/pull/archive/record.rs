//! Record of the folders and links that came from a source (docs/internals/formats.md, section 18). A link is recorded
//! before it is created, so that no later pull takes it for a link of the user.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use crate::base::limits::PATH_BYTES_MAX;
use crate::base::log_target;
use crate::base::wire::{Reader, Writer};
use crate::store::records::replace;
use crate::store::segment::PRIVATE_FOLDER;
use crate::uring::{Dir, File};

const NAME: &str = "archive";
const MAGIC: &[u8; 8] = b"RWYARCH1";

/// Record of one place of a destination.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Record {
    /// Whether the last pull has made its changes durable.
    pub(crate) is_durable: bool,
    /// Paths of folders, and of links with their targets. A link that is being replaced has both targets.
    pub(crate) entries: BTreeSet<(String, Option<String>)>,
}

impl Record {
    /// Reads the record of a place. Returns `None` if no pull with `archive` was made there.
    pub(crate) fn load(root: &Path) -> Option<Self> {
        let path = root.join(PRIVATE_FOLDER).join(NAME);
        let record = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            read => read.ok().and_then(|bytes| Self::decode(&bytes)),
        };
        if record.is_none() {
            tracing::warn!(
                target: log_target::COPY,
                path = %path.display(),
                "the record is unreadable; existing links count as foreign"
            );
        }
        Some(record.unwrap_or_default())
    }

    /// Replaces the record of a place durably.
    pub(super) async fn save(&self, root: &Path) -> io::Result<()> {
        let saved = async {
            let private = Dir::open_root(&root.to_string_lossy()).await?.open_dir(PRIVATE_FOLDER).await?;
            replace(&private, NAME, async |_: &File| Ok(self.encode())).await
        };
        saved.await.map_err(io::Error::from)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        let mut writer = Writer::new(&mut out);
        writer.u8(self.is_durable.into());
        for (path, target) in &self.entries {
            for text in [path.as_str(), target.as_deref().unwrap_or_default()] {
                writer.bytes(text.as_bytes(), PATH_BYTES_MAX).expect("the list has the same limit");
            }
        }
        let checksum = crc32fast::hash(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (body, checksum) = bytes.split_last_chunk::<4>()?;
        if crc32fast::hash(body) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let mut reader = Reader::new(body.strip_prefix(MAGIC)?);
        let mut record = Self { is_durable: reader.u8().ok()? != 0, entries: BTreeSet::new() };
        while reader.left() > 0 {
            let mut text = || String::from_utf8(reader.bytes(PATH_BYTES_MAX).ok()?.to_vec()).ok();
            record.entries.insert((text()?, Some(text()?).filter(|target| !target.is_empty())));
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::page::vector;

    #[test]
    fn a_record_is_that_of_formats_md_and_all_damage_is_noticed() {
        let entries = [("a".to_owned(), None), ("a/c".to_owned(), Some("b".to_owned()))].into();
        let record = Record { is_durable: true, entries };
        let bytes = record.encode();
        assert_eq!(hex::encode(&bytes), vector("pulled entries"));
        assert_eq!(Record::decode(&bytes), Some(record));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!((Record::decode(&damaged), Record::decode(&bytes[..at])), (None, None), "{at}");
        }
    }
}
