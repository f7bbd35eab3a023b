//! Note in the data root that the other members run a cluster of another founding. A cluster that is founded again from
//! the same configuration has the same id, so only this note keeps `ringway recover` from seeing a lost majority in it.

use crate::store::records::{read_whole, replace};
use crate::uring::{Dir, Errno};

/// Name of the file. It has a sentence for people.
const NAME: &str = "other-founding";

/// Returns the note, if there is one.
pub(crate) async fn load(root: &Dir) -> Result<Option<String>, Errno> {
    Ok(read_whole(root, NAME).await?.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()))
}

/// Replaces or removes the note, durably.
pub(crate) async fn store(root: &Dir, note: Option<&str>) -> Result<(), Errno> {
    match note {
        Some(note) => replace(root, NAME, async |_| Ok(format!("{note}\n"))).await,
        None => {
            root.remove(NAME).await?;
            root.sync().await
        }
    }
}
