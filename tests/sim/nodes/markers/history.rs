//! States that the engines of a run have had, and the reader that finds one of them in a directory.

use std::collections::BTreeMap;
use std::iter::successors;
use std::rc::Rc;

use ringway::internal::cuts::Patterns;

use crate::simulator::disk::Disk;

/// Way in which an engine commits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    /// Each commit adds `log/N`, and needs the markers since the last compaction, as in Delta. Now and then the
    /// table is dropped and made again.
    Numbered,
    /// Each commit replaces `meta`, as in Tantivy.
    Replaced,
    /// Commits go to `wal-N`, and flushes to the `MANIFEST-N` that `CURRENT` names, as in RocksDB.
    Appended,
    /// Each commit adds a folder `block-N` with its data, as in Prometheus.
    Folders,
}

/// Number of a state. The empty directory has state 0.
pub type State = usize;

/// Meaning of a marker.
#[derive(Clone, Default)]
pub struct Version {
    pub state: State,
    /// Files that a reader needs, with their content.
    pub needs: BTreeMap<String, Rc<[u8]>>,
    /// Manifest that has this version, and the first log with later states.
    pub manifest: String,
    pub log: String,
}

pub struct History {
    pub layout: Layout,
    /// State from which each state was made.
    parents: Vec<State>,
    pub versions: Vec<Version>,
}

impl Layout {
    pub fn patterns(self) -> Patterns {
        let (markers, appended): (&[&str], &[&str]) = match self {
            Self::Numbered => (&["/log/*"], &[]),
            Self::Replaced => (&["meta"], &[]),
            Self::Appended => (&["MANIFEST-*", "CURRENT"], &["MANIFEST-*", "wal-*"]),
            Self::Folders => (&["/block-*/"], &[]),
        };
        let [markers, appended, exclude] =
            [markers, appended, &["tmp-*"]].map(|all| all.iter().map(|one| (*one).to_owned()).collect());
        Patterns { markers, appended, include: Vec::new(), exclude }
    }
}

/// Returns the record for the number of a state or a version.
pub fn record(number: usize) -> Vec<u8> {
    [number as u32, !(number as u32)].map(u32::to_le_bytes).concat()
}

/// Returns the numbers in a file, up to its first torn record.
fn records(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
    words.map_while(|word| (word as u32 == !(word >> 32) as u32).then_some(word as u32 as usize))
}

impl History {
    pub fn new(layout: Layout) -> Self {
        Self { layout, parents: vec![0], versions: vec![Version::default()] }
    }

    pub fn state_after(&mut self, parent: State) -> State {
        self.parents.push(parent);
        self.parents.len() - 1
    }

    /// Returns whether a state is another one, or was made from it.
    pub fn includes(&self, state: State, earlier: State) -> bool {
        successors(Some(state), |state| (*state > earlier).then(|| self.parents[*state]))
            .any(|one| one == earlier)
    }

    /// Opens a directory and reads all of its data. Returns its last version, and its state after the logs.
    pub fn open(&self, disk: &Disk, directory: &str) -> Result<(&Version, State), String> {
        let read = |path: &str| {
            disk.file(&format!("{directory}/{path}")).ok_or_else(|| format!("{path} is missing"))
        };
        let named = |folder: &str, prefix: &str| {
            let names =
                disk.absolute(format!("{directory}/{folder}").as_bytes()).and_then(|inode| disk.list(inode));
            let names = names.into_iter().flatten().filter(|name| name.bytes.starts_with(prefix.as_bytes()));
            Vec::from_iter(names.map(|name| format!("{folder}{}", String::from_utf8_lossy(&name.bytes))))
        };
        let version_of = |marker: &str| {
            records(&read(marker)?)
                .last()
                .map(|number| &self.versions[number])
                .ok_or_else(|| format!("{marker} is torn"))
        };
        let checked = |marker: &str, below: &str| {
            let version = version_of(marker)?;
            for (path, bytes) in version.needs.iter().filter(|(path, _)| path.starts_with(below)) {
                if read(path).map_err(|why| format!("{why} for {marker}"))? != **bytes {
                    return Err(format!("{path} is not the file that {marker} names"));
                }
            }
            Ok(version)
        };
        let marker = match self.layout {
            Layout::Numbered => named("log/", "").pop(),
            Layout::Replaced => named("", "meta").pop(),
            Layout::Appended if named("", "CURRENT").is_empty() => None,
            Layout::Appended => Some(version_of("CURRENT")?.manifest.clone()),
            Layout::Folders => {
                let blocks = named("", "block-");
                blocks.iter().try_for_each(|block| checked(&format!("{block}/meta"), block).map(drop))?;
                blocks.last().map(|block| format!("{block}/meta"))
            }
        };
        let Some(marker) = marker else { return Ok((&self.versions[0], 0)) };
        let version = checked(&marker, "")?;
        let mut state = version.state;
        for log in named("", "wal-").iter().filter(|log| **log >= version.log) {
            for next in records(&read(log)?) {
                if self.parents[next] != state {
                    return Err(format!("{log} has state {next} after state {state}, as no writer had"));
                }
                state = next;
            }
        }
        Ok((version, state))
    }
}
