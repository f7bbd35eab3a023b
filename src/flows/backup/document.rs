//! Document of one backup, and its name. Versions without numbers of backups read it too, and skip the newer fields.

use std::io::{self, Read};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use time::{Date, Month, Time, UtcDateTime};

use super::report::{BackupGap, GrowingFile};
use super::settings::Settings;
use super::unfold::Made;
use crate::base::text::{self, Text};
use crate::store::blocking::digests::open_regular;

/// Version of the documents and of the mark.
pub(super) const VERSION: u32 = 1;
/// Length of the time at the beginning of a name.
const TIME_BYTES: usize = "20260131T235959Z".len();

/// Document of a backup.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub(super) struct Document {
    pub(super) version: u32,
    /// Id of the cluster.
    pub(super) cluster: String,
    /// Name under which the document was written.
    #[serde(default)]
    pub(super) name: Option<String>,
    /// Number of the backup in its directory.
    #[serde(default)]
    pub(super) number: Option<u64>,
    /// Names of the backups without a number that the directory had. They are older than this one.
    #[serde(default)]
    pub(super) follows: Vec<String>,
    /// Id of the cluster's founding.
    #[serde(default)]
    pub(super) founding: Option<String>,
    /// Incarnations of the members' data roots. They tell foundings apart that have no id.
    #[serde(default)]
    pub(super) incarnations: Vec<String>,
    /// Leases and pins. `None` if they are not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) settings: Option<Settings>,
    #[serde(default)]
    pub(super) missing: Vec<BackupGap>,
    #[serde(default)]
    pub(super) growing: Vec<GrowingFile>,
    pub(super) shards: Vec<ShardPart>,
}

/// Version of a shard that was backed up.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(super) struct ShardPart {
    pub(super) shard: u32,
    /// Log index of the version.
    pub(super) index: u64,
    /// Whether no leader has confirmed the version as the present one.
    #[serde(default)]
    pub(super) stale: bool,
    pub(super) segments: Vec<Entry>,
}

/// File of a backup.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub(super) struct Entry {
    pub(super) path: String,
    pub(super) bytes: u64,
    /// SHA-256 of the content, which is also the name of the stored file.
    pub(super) sha256: String,
    /// Root of the content's digest tree, by which a manifest knows it.
    pub(super) root: String,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) tier: u8,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) labels: Vec<(String, String)>,
    /// Whether the file was still growing. Older versions keep its content like that of any segment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) growing: bool,
    /// Time of the put in nanoseconds since 1970, if the file is an object. Older versions restore it as any file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) put_at: Option<u64>,
    /// Content of an entry of an unfolded document that is not one stored file.
    #[serde(skip)]
    pub(super) made: Option<Box<Made>>,
}

/// Document with the name of its file.
#[derive(Debug)]
pub(super) struct Backup {
    pub(super) name: String,
    pub(super) document: Document,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(tier: &u8) -> bool {
    *tier == 0
}

impl Document {
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.shards.iter().flat_map(|part| &part.segments)
    }

    /// Returns the growing files that the backup has.
    pub(super) fn growing_included(&self) -> impl Iterator<Item = GrowingFile> {
        self.shards.iter().flat_map(|part| {
            let growing = part.segments.iter().filter(|entry| entry.growing);
            growing.map(|entry| GrowingFile { shard: part.shard, path: entry.path.clone() })
        })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.entries().fold(0, |sum, entry| sum.saturating_add(entry.bytes))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.shards.iter().all(|part| !part.stale)
    }

    /// Returns whether two backups are of one founding. Returns `None` if only their equal cluster ids are known.
    pub(super) fn shares_founding(&self, other: &Self) -> Option<bool> {
        match (&self.founding, &other.founding) {
            _ if self.cluster != other.cluster => Some(false),
            (Some(own), Some(other)) => Some(own == other),
            _ if self.number.is_none() || other.number.is_none() => None,
            // A data root belongs to one founding.
            _ => Some(self.incarnations.iter().any(|own| other.incarnations.contains(own))),
        }
    }
}

impl Backup {
    /// Returns whether a person has copied or renamed the document.
    pub(super) fn is_renamed(&self) -> bool {
        match &self.document.name {
            Some(written) => *written != self.name,
            None => self.name.len() != TIME_BYTES || time_of(&self.name).is_none(),
        }
    }
}

/// Reads a JSON file, which an editor may have saved.
pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    let mut bytes = Vec::new();
    open_regular(path)?.read_to_end(&mut bytes)?;
    let Text { lossy, flaw } = text::decode(&bytes);
    // The parser names the place of a NUL, which is more likely damage than an editor's work.
    flaw.filter(|flaw| *flaw != text::NotText::Nul).map_or(Ok(()), Err)?;
    Ok(serde_json::from_str(&lossy)?)
}

/// Returns the name for a time.
pub(super) fn name_of(at: UtcDateTime) -> String {
    let year = at.year();
    let month = u8::from(at.month());
    let day = at.day();
    let (hour, minute, second) = at.as_hms();
    format!("{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}

/// Returns the time in a name that a backup may have written, in seconds since 1970.
pub(super) fn time_of(name: &str) -> Option<i64> {
    let (time, rest) = name.split_at_checked(TIME_BYTES)?;
    let two = |at: usize| time.get(at..at + 2)?.parse::<u8>().ok();
    let date =
        Date::from_calendar_date(time.get(..4)?.parse().ok()?, Month::try_from(two(4)?).ok()?, two(6)?);
    let at = UtcDateTime::new(date.ok()?, Time::from_hms(two(9)?, two(11)?, two(13)?).ok()?);
    let is_number = |rest: &str| rest.parse::<u64>().is_ok();
    let is_written =
        name_of(at) == time && (rest.is_empty() || rest.strip_prefix('-').is_some_and(is_number));
    is_written.then(|| at.unix_timestamp())
}
