//! Decides what happens to everything that a restart finds. One total table covers all cases, and no decision is made
//! anywhere else.
//!
//! A row of the table is the state of the segment's final name and of its record. A column is the state of its staged
//! data. If an engine owns the segment's name, the pin that the store keeps takes the place of the file.

/// Whether the manifest has the segment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Wanted {
    /// The manifest has the segment.
    Yes,
    /// The manifest does not have the segment.
    No,
}

/// State of the file under the final name, compared with the record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Final {
    /// There is no file and no record.
    Absent,
    /// There is a record, but no file.
    Lost,
    /// There is a file, but no record.
    Unknown,
    /// There is a file of this version. The record and statx agree.
    This,
    /// There is a file of another version. The record and statx agree.
    Other,
    /// There is a file, but the record and statx disagree.
    Changed,
}

/// State of the segment's staged data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Staged {
    /// Nothing is staged.
    None,
    /// This version is staged.
    This,
    /// Another version is staged.
    Other,
}

/// Action that recovery takes for a segment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Action {
    /// The file counts as it is. Staged data is not needed.
    Adopt,
    /// The file is hashed first, and adopted if it is the segment. Otherwise the file is quarantined, and the segment
    /// is resumed from staged data or fetched.
    Hash,
    /// The landing is resumed from the staged data.
    Resume,
    /// Staged data is removed, and so is a record without its file. The segment is then fetched if it is wanted.
    Discard,
    /// The segment is fetched.
    Refetch,
    /// Nothing is done. The file is not wanted and not for Ringway to judge, or the difference to the manifest removes
    /// it later.
    Leave,
}

#[cfg(test)]
impl Wanted {
    /// Both values.
    const ALL: [Self; 2] = [Self::Yes, Self::No];
}

#[cfg(test)]
impl Final {
    /// All values.
    const ALL: [Self; 6] = [Self::Absent, Self::Lost, Self::Unknown, Self::This, Self::Other, Self::Changed];
}

#[cfg(test)]
impl Staged {
    /// All values.
    const ALL: [Self; 3] = [Self::None, Self::This, Self::Other];
}

/// Decision table. Every combination has exactly one place in it.
#[rustfmt::skip]
const TABLE: [(Wanted, Final, [Action; 3]); 12] = {
    use Action::{Adopt, Discard, Hash, Leave, Refetch, Resume};
    use Final::{Absent, Changed, Lost, Other, This, Unknown};
    use Wanted::{No, Yes};
    [
        // wanted  final       staged: None   This     Other
        (Yes,      Absent,   [Refetch, Resume,  Discard]),
        (Yes,      Lost,     [Refetch, Resume,  Discard]),
        (Yes,      Unknown,  [Hash,    Hash,    Hash   ]),
        (Yes,      This,     [Adopt,   Adopt,   Adopt  ]),
        // The file is of the version before this one. Landing replaces it by a rename.
        (Yes,      Other,    [Refetch, Resume,  Discard]),
        (Yes,      Changed,  [Hash,    Hash,    Hash   ]),
        (No,       Absent,   [Leave,   Discard, Discard]),
        (No,       Lost,     [Discard, Discard, Discard]),
        (No,       Unknown,  [Leave,   Discard, Discard]),
        (No,       This,     [Leave,   Discard, Discard]),
        (No,       Other,    [Leave,   Discard, Discard]),
        (No,       Changed,  [Hash,    Hash,    Hash   ]),
    ]
};

/// Returns the action for a segment.
#[must_use]
pub fn decide(wanted: Wanted, at_name: Final, staged: Staged) -> Action {
    let row = TABLE.iter().find(|(w, f, _)| (*w, *f) == (wanted, at_name));
    let (_, _, actions) = row.expect("the table is total, which a test enumerates");
    match staged {
        Staged::None => actions[0],
        Staged::This => actions[1],
        Staged::Other => actions[2],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn all() -> impl Iterator<Item = (Wanted, Final, Staged)> {
        Wanted::ALL.into_iter().flat_map(|wanted| {
            Final::ALL
                .into_iter()
                .flat_map(move |at_name| Staged::ALL.into_iter().map(move |staged| (wanted, at_name, staged)))
        })
    }

    #[test]
    fn every_combination_has_one_row_and_no_row_stands_twice() {
        assert_eq!(all().count(), 36);
        assert_eq!(all().collect::<BTreeSet<_>>().len(), 36);
        for (wanted, at_name, staged) in all() {
            let rows = TABLE.iter().filter(|(w, f, _)| (*w, *f) == (wanted, at_name));
            assert_eq!(rows.count(), 1, "{wanted:?} {at_name:?} {staged:?}");
        }
        let rows: BTreeSet<_> = TABLE.iter().map(|(wanted, at_name, _)| (wanted, at_name)).collect();
        assert_eq!(rows.len(), TABLE.len());
    }

    #[test]
    fn a_file_counts_without_hashing_only_if_its_record_and_statx_agree() {
        for (wanted, at_name, staged) in all() {
            let adopted = decide(wanted, at_name, staged) == Action::Adopt;
            assert_eq!(adopted, (wanted, at_name) == (Wanted::Yes, Final::This), "{at_name:?} {staged:?}");
        }
    }

    #[test]
    fn a_changed_file_is_always_hashed_and_an_unknown_one_is_never_discarded_unhashed() {
        for (wanted, at_name, staged) in all() {
            let action = decide(wanted, at_name, staged);
            if at_name == Final::Changed || (at_name, wanted) == (Final::Unknown, Wanted::Yes) {
                assert_eq!(action, Action::Hash, "{wanted:?} {staged:?}");
            }
        }
    }

    #[test]
    fn staged_data_of_a_wanted_and_missing_version_is_never_discarded() {
        for at_name in [Final::Absent, Final::Lost, Final::Other] {
            assert_eq!(decide(Wanted::Yes, at_name, Staged::This), Action::Resume);
        }
    }

    #[test]
    fn an_unwanted_segment_leaves_nothing_staged() {
        for at_name in Final::ALL {
            for staged in [Staged::This, Staged::Other] {
                let action = decide(Wanted::No, at_name, staged);
                assert!(matches!(action, Action::Discard | Action::Hash), "{at_name:?} {staged:?}");
            }
        }
    }
}
