//! Checks that each requested change is applied once, however often it was sent and whichever nodes restarted
//! meanwhile.

use std::collections::BTreeMap;

use ringway::status::GroupId;
use ringway::{Digest, LogIndex};

use super::{Verdict, hold};

/// Changes of paths. A test requests none of them twice.
#[derive(Default, Debug)]
pub struct AppliedOnce(BTreeMap<(GroupId, String, Option<Digest>), LogIndex>);

impl AppliedOnce {
    /// Records that an entry gave a path a content, or removed the path.
    ///
    /// # Errors
    /// An entry at another index did the same.
    pub fn changed(
        &mut self,
        group: GroupId,
        index: LogIndex,
        path: &str,
        content: Option<Digest>,
    ) -> Verdict {
        let first = *self.0.entry((group, path.to_owned(), content)).or_insert(index);
        hold(first == index, || {
            format!("group {group}: {path:?} became {content:?} at {first} and once more at {index}")
        })
    }
}
