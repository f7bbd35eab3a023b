//! Choice of the folders and links that a pull creates.

use std::collections::BTreeSet;

use crate::flows::directory::entry::{Entries, folders_above};
use crate::flows::directory::path_filter::PathFilter;
use crate::flows::pull::listing::Boxed;

/// Returns the entries that the filter selects, and the folders that lead to them or to one of `files`.
pub(crate) fn select(entries: &Entries, files: &[Boxed], filter: &PathFilter) -> Entries {
    if entries.is_empty() {
        return Entries::new();
    }
    let mut chosen = BTreeSet::new();
    let selected = entries.keys().filter(|path| filter.selects(path));
    chosen.extend(selected.flat_map(|path| folders_above(path).chain([path.as_str()])));
    chosen.extend(files.iter().flat_map(|file| folders_above(&file.path)));
    chosen.into_iter().filter_map(|path| Some((path.to_owned(), entries.get(path)?.clone()))).collect()
}
