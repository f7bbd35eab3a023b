//! Copies a kept cut from a node to a directory, for `ringway deletions discard --to`.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use ringway::internal::cuts::{StoredContent, StoredCut};
use ringway::internal::{Attributes, Shape, sync_folder};

use super::fetch::fetch_segment;
use crate::cli::client::endpoint::Endpoint;
use crate::cli::process::exit::{Exit, Failure, at};

/// Copies the cut with this head to a directory that is empty or missing. Returns the paths of its files. The copy goes
/// on after a file that no node has, and then fails.
pub(super) fn copy(endpoint: &Endpoint, shard: u32, head: &str, to: &Path) -> Result<Vec<String>, Failure> {
    let read = |path: &str| {
        let mut bytes = Vec::new();
        fetch_segment(endpoint, shard, path, 0, &mut bytes).map(|()| bytes).map_err(|failure| failure.message)
    };
    let cut = StoredCut::read([head].into_iter(), &read).map_err(|why| Failure::new(Exit::Failed, why))?;
    let cut = cut.ok_or_else(|| Failure::new(Exit::Failed, "the node's answer names no cut"))?;
    if fs::create_dir_all(to).and_then(|()| fs::read_dir(to)).map_err(at(to))?.next().is_some() {
        return Err(Failure::new(Exit::Usage, "it is not empty; name a new directory").at(to.display()));
    }
    let (mut files, mut shapes, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for (path, content, attributes) in cut.entries() {
        let place = to.join(path);
        match content {
            StoredContent::Shape(shape) => {
                if matches!(shape, Shape::Folder(_)) {
                    fs::create_dir(&place).map_err(at(&place))?;
                }
                shapes.push((place, shape, attributes));
            }
            StoredContent::Pieces(pieces) => {
                let mut file = File::options()
                    .write(true)
                    .create_new(true)
                    .mode(0o600)
                    .open(&place)
                    .map_err(at(&place))?;
                match pieces.iter().try_for_each(|piece| fetch_segment(endpoint, shard, piece, 0, &mut file))
                {
                    Ok(()) => seal(&file, attributes).map(|()| files.push(path.to_owned())),
                    Err(failure) => {
                        fs::remove_file(&place).map(|()| failed.push(failure.at(format!("{path:?}"))))
                    }
                }
                .map_err(at(&place))?;
            }
        }
    }
    // No file is written through a link, and a folder gets its time after its entries.
    for (place, shape, attributes) in shapes.into_iter().rev() {
        match shape {
            Shape::Link(target) => symlink(target, &place),
            Shape::Folder(_) => File::open(&place).and_then(|folder| seal(&folder, attributes)),
        }
        .map_err(at(&place))?;
    }
    sync_folder(to).map_err(at(to))?;
    let count = failed.len();
    failed
        .into_iter()
        .next()
        .map_or(Ok(files), |first| Err(first.at(format!("files that the copy lacks: {count}"))))
}

fn seal(file: &File, Attributes { mode, modified }: Attributes) -> io::Result<()> {
    let distance = Duration::from_nanos(u64::try_from(modified.unsigned_abs()).unwrap_or(u64::MAX));
    file.set_modified(if modified < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance })?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()
}
