//! Keeps a node from creating a new data root, or a directory of `[segments]`, while its disk is not mounted.
//!
//! The node learns where that disk belongs from /etc/fstab, and from notes that its earlier starts have left on other
//! disks. Only mount points are compared. Device numbers change between boots, and any disk at that point is welcome:
//! an empty one has replaced the first.

use std::path::{self, Path, PathBuf};
use std::{env, fs};

use serde::{Deserialize, Serialize};

use crate::base::config::NodeConfig;
use crate::base::ids::ShardId;
use crate::node::offline::verify::is_root;
use crate::store::blocking::mounts::{self, Mount, unescape};
use crate::store::blocking::new_file::replace_durably;

const FSTAB: &str = "/etc/fstab";
/// Name of a note in a folder that belongs to one node.
const NOTE: &str = "root.disk";

/// Note on the disk of a data root. Its paths have no links.
#[derive(Serialize, Deserialize, PartialEq, Eq)]
struct Note {
    root: PathBuf,
    mount_point: PathBuf,
}

/// Returns the places for the notes of a node: beside its configuration, in the state directory of its service, and
/// in the private folder of each directory of `[segments]`.
pub fn note_paths(config: &Path, node: Option<&NodeConfig>) -> Vec<PathBuf> {
    let mut beside = config.as_os_str().to_owned();
    beside.push(".disk");
    let state = env::var_os("STATE_DIRECTORY").and_then(|all| env::split_paths(&all).next());
    let segments = node.into_iter().flat_map(|node| node.segments.values());
    let folders = state.into_iter().chain(segments.map(|directory| directory.with_file_name(".ringway")));
    folders.map(|folder| folder.join(NOTE)).chain([beside.into()]).map(|path| resolved(&path)).collect()
}

/// Refuses a node whose data root, or one of whose directories of `[segments]`, would be made without its disk.
pub fn check_node(config: &Path, node: &NodeConfig) -> Result<(), String> {
    check(&node.root, &note_paths(config, Some(node)))?;
    let mut absent = node.segments.iter().filter(|(_, directory)| !directory.exists());
    absent.try_for_each(|(shard, directory)| check_disk("directory", directory, &[shard_note(node, *shard)]))
}

/// Notes the disks of a node that has opened its root and its directories.
pub fn note_node(config: &Path, node: &NodeConfig) {
    note(&node.root, &note_paths(config, Some(node)));
    for (shard, directory) in &node.segments {
        note(directory, &[shard_note(node, *shard)]);
    }
}

/// Refuses a data root that does not exist, if a disk that belongs above it is not mounted.
pub fn check(root: &Path, notes: &[PathBuf]) -> Result<(), String> {
    if is_root(root) { Ok(()) } else { check_disk("data root", root, notes) }
}

/// Returns the place in the data root for the note on a directory of `[segments]`.
fn shard_note(node: &NodeConfig, shard: ShardId) -> PathBuf {
    resolved(&node.root.join(format!("segments-{:04}.disk", shard.0)))
}

fn check_disk(what: &str, root: &Path, notes: &[PathBuf]) -> Result<(), String> {
    let root = resolved(root);
    let Some(present) = mount_point(&root) else { return Ok(()) };
    let noted = notes.iter().filter_map(|path| {
        let note = read(path).filter(|note| note.root == root)?;
        Some((note.mount_point, path.display().to_string()))
    });
    let listed = fstab_points().into_iter().map(|point| (point, format!("the disk's line in {FSTAB}")));
    let is_absent = |point: &PathBuf| root.starts_with(point) && !present.starts_with(point);
    let (points, witnesses): (Vec<_>, Vec<_>) =
        noted.chain(listed).filter(|(point, _)| is_absent(point)).unzip();
    let Some(point) = points.first() else { return Ok(()) };
    Err(format!(
        "the {what} {} belongs on a disk at {}, and none is mounted there; mount it. If that disk is lost for \
         good, mount a new one there, or remove {}; the node then begins with an empty {what}",
        root.display(),
        point.display(),
        witnesses.join(" and ")
    ))
}

/// Notes the mount point of an existing data root at each of these places that outlasts its disk.
fn note(root: &Path, notes: &[PathBuf]) {
    let root = resolved(root);
    let Some(mount_point) = mount_point(&root) else { return };
    let note = Note { root, mount_point };
    let Ok(bytes) = serde_json::to_vec(&note) else { return };
    for path in notes {
        let known = read(path);
        let done = match (path.starts_with(&note.mount_point), known) {
            // The root has moved to the disk of this place.
            (true, Some(known)) if known.root == note.root => fs::remove_file(path),
            (false, known) if known.as_ref() != Some(&note) => replace_durably(path, &bytes, 0o644),
            (true | false, _) => Ok(()),
        };
        // A service may write to few places, and a container often to none.
        done.unwrap_or_else(|error| tracing::debug!(?path, %error, "the disk of the root is not noted here"));
    }
}

fn read(path: &Path) -> Option<Note> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Returns an absolute path, whose existing part has no links.
fn resolved(path: &Path) -> PathBuf {
    let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let below = |above: &Path| {
        let real = above.canonicalize().ok()?;
        Some(real.components().chain(path.strip_prefix(above).ok()?.components()).collect())
    };
    path.ancestors().find_map(below).unwrap_or_else(|| path.clone())
}

/// Returns the point at which the disk of a path is mounted.
fn mount_point(path: &Path) -> Option<PathBuf> {
    let mut above = mounts::read().ok()?;
    above.retain(|mount| path.starts_with(&mount.point));
    above.sort_by_key(|mount| mount.point.components().count());
    // A sandbox mounts each writable folder on itself, also a bare mount point.
    let shows_the_same = |outer: &Mount, inner: &Mount| {
        let rest = inner.point.strip_prefix(&outer.point);
        (&outer.device, outer.subvolume()) == (&inner.device, inner.subvolume())
            && rest.is_ok_and(|rest| outer.folder.join(rest) == inner.folder)
    };
    let disk =
        above.into_iter().reduce(|outer, inner| if shows_the_same(&outer, &inner) { outer } else { inner });
    disk.map(|mount| mount.point)
}

/// Returns the mount points in /etc/fstab, without the folders that are mounted on themselves.
fn fstab_points() -> Vec<PathBuf> {
    let table = fs::read(FSTAB).unwrap_or_default();
    let point = |line: &[u8]| {
        let mut fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
        let source = unescape(fields.next().filter(|source| !source.starts_with(b"#"))?);
        let point = unescape(fields.next()?);
        (point.is_absolute() && point != source).then(|| resolved(&point))
    };
    table.split(|byte| *byte == b'\n').filter_map(point).collect()
}
