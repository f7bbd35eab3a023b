//! Relative paths as text. The path of the directory itself is empty. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;

/// Returns the folders above a path, the outermost first.
pub fn folders(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}

/// Returns the folders above a path, and then the path.
pub fn with_folders(path: &str) -> impl Iterator<Item = &str> {
    folders(path).chain([path])
}

/// Returns the folder of a path, and the name in that folder.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

pub(crate) fn parent(path: &str) -> &str {
    split(path).0
}

pub(crate) fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}

/// Returns the entries below a folder, at any depth.
pub fn entries_below<'a, T>(
    all: &'a BTreeMap<String, T>,
    folder: &str,
) -> impl Iterator<Item = (&'a String, &'a T)> + use<'a, T> {
    let prefix = join(folder, "");
    let from = all.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    from.take_while(move |(path, _)| path.starts_with(&prefix))
}

/// Returns the paths below a folder, at any depth.
pub(crate) fn below<'a, T>(
    all: &'a BTreeMap<String, T>,
    folder: &str,
) -> impl Iterator<Item = &'a String> + use<'a, T> {
    entries_below(all, folder).map(|(path, _)| path)
}
