//! Relative paths as text. The path of the directory itself is empty. Pure.

use std::collections::BTreeMap;
use std::ops::Bound;

/// Returns the folders above a path, the outermost first.
pub(super) fn folders(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}

pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

pub(super) fn join(folder: &str, name: &str) -> String {
    if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") }
}

/// Returns the paths below a folder, at any depth.
pub(super) fn below<'a, T>(
    all: &'a BTreeMap<String, T>,
    folder: &str,
) -> impl Iterator<Item = &'a String> + use<'a, T> {
    let prefix = join(folder, "");
    let from = all.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    from.map(|(path, _)| path).take_while(move |path| path.starts_with(&prefix))
}
