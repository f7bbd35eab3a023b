//! Copies of growing files on the root of a stopped node: reads them, replaces them, and sets them aside.

use std::path::{Path, PathBuf};

use super::stopped_root::{RootError, disk, open, open_if_there};
use crate::base::config::NodeConfig;
use crate::base::digest::chunk_digest;
use crate::base::ids::{LogIndex, NodeId, ShardId};
use crate::base::limits::TAIL_SLOT_BYTES;
use crate::base::log_target;
use crate::node::root::layout::{beside, folder};
use crate::state::growing_rules::{History, Listing, TailRecord};
use crate::store::blocking::digests::kernel;
use crate::store::blocking::paths::split;
use crate::store::records::{read_whole, replace};
use crate::store::segment::{PRIVATE_FOLDER, TAILS_FOLDER, copy_start, quarantine_appends};
use crate::uring::{Buffer, Dir, Errno, File, OpenOptions};

/// Directory of one shard on a root, with the private folder beside it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoppedShard {
    pub(crate) root: PathBuf,
    segments: PathBuf,
    /// Node of the root, if it is known.
    node: Option<NodeId>,
}

/// Copy of a growing file.
#[derive(Clone, Debug)]
pub(crate) struct StoppedCopy {
    pub(crate) shard: StoppedShard,
    /// Record of the copy. Its last bytes are read again when they are needed.
    pub(crate) record: TailRecord,
    /// Whether the root has the bytes that the record claims.
    pub(crate) is_whole: bool,
    /// Beginning of the names of its files.
    name: String,
}

impl StoppedShard {
    /// Returns a shard of the node itself.
    pub(crate) fn own(config: &NodeConfig, shard: ShardId) -> Self {
        Self { root: config.root.clone(), segments: config.segments_dir(shard), node: Some(config.node) }
    }

    /// Returns a shard in the copy of another node's root.
    pub(crate) fn copied(root: &Path, shard: ShardId) -> Self {
        Self {
            root: root.to_owned(),
            segments: root.join(shard.group().folder()).join("segments"),
            node: None,
        }
    }

    /// Reads the records of all copies. Nothing is changed.
    pub(crate) async fn copies(&self) -> Result<Vec<StoppedCopy>, RootError> {
        let failed = disk("read the growing files in", &self.tails());
        let Some(tails) = open_if_there(&self.tails()).await? else { return Ok(Vec::new()) };
        let mut copies = Vec::new();
        for name in tails.list().await.map_err(&failed)? {
            let name = std::str::from_utf8(&name.bytes).ok().and_then(|name| name.strip_suffix(".record"));
            let Some(name) = name else { continue };
            let Some(mut record) = read_record(&tails, name).await.map_err(&failed)? else {
                let folder = self.tails();
                tracing::warn!(
                    target: log_target::OFFLINE,
                    ?folder,
                    name,
                    "the record of a growing file is damaged, so its copy is not compared"
                );
                continue;
            };
            let carried = std::mem::take(&mut record.last_bytes).len() as u64;
            // The copy had got the engine's name when the process ended, and its record has not followed.
            // An owned file gets that name when its seal begins.
            let is_owned = record.listing.is_some_and(|listing| listing.is_owned);
            record.is_writer |= (is_owned || self.node == Some(record.copy.promised.node))
                && matches!(tails.stat_name(&data(name)).await, Err(Errno::NOT_FOUND));
            let mut copy =
                StoppedCopy { shard: self.clone(), record, is_whole: false, name: name.to_owned() };
            if let Some((_, _, file)) = copy.open(false).await? {
                let found = file.stat().await.map_err(&failed)?.bytes;
                let history = &mut copy.record.copy.history;
                if copy.record.is_writer && found + carried < history.len() {
                    *history = history.prefix(found); // The engine has truncated its file.
                }
                copy.is_whole = found + carried >= history.len();
            }
            copies.push(copy);
        }
        copies.sort_by(|one, other| one.record.path.cmp(&other.record.path));
        Ok(copies)
    }

    /// Gives this root a private copy with a record, and with the bytes of another root's copy. The record of `own`
    /// never claims bytes of other content, wherever the power is cut.
    pub(crate) async fn put(
        &self,
        record: &TailRecord,
        from: Option<&StoppedCopy>,
        own: Option<&StoppedCopy>,
    ) -> Result<(), RootError> {
        let failed = disk("take a growing file over in", &self.tails());
        let private = folder(&open(beside(&self.segments)).await?, PRIVATE_FOLDER).await.map_err(&failed)?;
        let tails = folder(&private, TAILS_FOLDER).await.map_err(&failed)?;
        let name = chunk_digest(kernel(), record.path.as_bytes()).to_string();
        let new = format!("{name}.taken");
        tails.remove(&new).await.map_err(&failed)?;
        let file = tails.create(&new, false, 0).await.map_err(&failed)?;
        if let Some(from) = from {
            from.copy_to(&file).await?;
        }
        file.sync_data().await.map_err(&failed)?;
        if let Some(own) = own {
            let mut common = own.record.clone();
            let history = &mut common.copy.history;
            *history = history.prefix(history.common(&record.copy.history));
            own.rewrite(&common).await?;
        } else if let Ok(found) = tails.open(&data(&name), OpenOptions::default()).await {
            let why = "the record of this copy of a growing file is damaged or missing";
            self.quarantine(&found, &tails, &data(&name), &record.path, why).await?;
        }
        tails.rename(&new, &tails, &data(&name)).await.map_err(&failed)?;
        tails.sync().await.map_err(&failed)?;
        write_record(&tails, &name, &TailRecord { is_writer: false, ..record.clone() }).await.map_err(failed)
    }

    async fn quarantine(
        &self,
        file: &File,
        from: &Dir,
        name: &str,
        path: &str,
        why: &str,
    ) -> Result<(), RootError> {
        let failed = disk("set a growing file aside in", &self.private());
        let quarantine = folder(&open(&self.private()).await?, "quarantine").await.map_err(&failed)?;
        quarantine_appends(&quarantine, file, from, name, path, why)
            .await
            .map_err(|error| failed(error.errno))
    }

    pub(super) fn private(&self) -> PathBuf {
        beside(&self.segments).join(PRIVATE_FOLDER)
    }

    fn tails(&self) -> PathBuf {
        self.private().join(TAILS_FOLDER)
    }
}

impl StoppedCopy {
    /// Replaces the record by one that claims no other bytes.
    pub(crate) async fn rewrite(&self, record: &TailRecord) -> Result<(), RootError> {
        let failed = disk("write the record of a growing file in", &self.shard.tails());
        if let Some((_, _, file)) = self.open(true).await? {
            self.restore(&file).await?;
        }
        write_record(&open(&self.shard.tails()).await?, &self.name, record).await.map_err(failed)
    }

    /// Ends the copy. Its bytes go to the quarantine, where the node reports them with this reason.
    pub(crate) async fn set_aside(&self, why: &str) -> Result<(), RootError> {
        let tails = self.shard.tails();
        if let Some((folder, name, file)) = self.open(true).await? {
            self.restore(&file).await?;
            if self.is_whole && !self.record.is_writer {
                file.truncate(self.history().len()).await.map_err(disk("cut a growing file in", &tails))?;
            }
            self.shard.quarantine(&file, &folder, &name, &self.record.path, why).await?;
        }
        let folder = open(&tails).await?;
        let failed = disk("remove the record of a growing file in", &tails);
        for end in ["data", "engine", "record"] {
            folder.remove(&format!("{}.{end}", self.name)).await.map_err(&failed)?;
        }
        folder.sync().await.map_err(failed)
    }

    /// Returns the terms and the length of the copy.
    pub(crate) fn history(&self) -> &History {
        &self.record.copy.history
    }

    /// Returns the log index of the file's first opening, if a manifest lists the file.
    pub(crate) fn id(&self) -> Option<LogIndex> {
        self.record.listing.map(|listing| listing.id)
    }

    /// Opens the file with the bytes, and returns it with its folder and its name there.
    async fn open(&self, write: bool) -> Result<Option<(Dir, String, File)>, RootError> {
        let path = self.record.path.as_str();
        let (top, (above, name)) = match self.record.is_writer {
            true => (self.shard.segments.clone(), split(path)),
            false => (self.shard.tails(), ("", "")),
        };
        let name = if self.record.is_writer { name.to_owned() } else { data(&self.name) };
        let Some(folder) = open_if_there(&top).await? else { return Ok(None) };
        let opened = async {
            let folder = if above.is_empty() { folder } else { folder.open_dir(above).await? };
            let file = folder.open(&name, OpenOptions { write, ..OpenOptions::default() }).await?;
            Ok((folder, name, file))
        };
        match opened.await {
            Err(Errno::NOT_FOUND) => Ok(None),
            opened => opened.map(Some).map_err(disk("open a growing file in", &top)),
        }
    }

    /// Writes all bytes of the copy to an empty file.
    async fn copy_to(&self, to: &File) -> Result<(), RootError> {
        let failed = disk("copy a growing file from", &self.shard.root);
        let (_, _, from) = self.open(false).await?.ok_or(failed(Errno::NOT_FOUND))?;
        let len = from.stat().await.map_err(&failed)?.bytes.min(self.history().len());
        copy_start(&from, to, len).await.map_err(|error| failed(error.errno))?;
        self.restore(to).await
    }

    /// Writes the bytes that only the record has to a file, durably.
    async fn restore(&self, file: &File) -> Result<(), RootError> {
        let failed = disk("restore a growing file from", &self.shard.tails());
        let record = read_record(&open(&self.shard.tails()).await?, &self.name).await.map_err(&failed)?;
        if let Some(TailRecord { last_bytes, copy, .. }) = record.filter(|one| !one.last_bytes.is_empty()) {
            let at = copy.history.len() - last_bytes.len() as u64;
            file.write_at(Buffer::from_bytes(&last_bytes), 0..last_bytes.len(), at)
                .await
                .0
                .map_err(&failed)?;
        }
        file.sync_data().await.map_err(failed)
    }
}

fn data(name: &str) -> String {
    format!("{name}.data")
}

async fn read_record(tails: &Dir, name: &str) -> Result<Option<TailRecord>, Errno> {
    Ok(read_whole(tails, &format!("{name}.record")).await?.and_then(|bytes| TailRecord::latest(&bytes)))
}

/// Replaces a file of records by one with this record, whose bytes are all in the copy's file.
async fn write_record(tails: &Dir, name: &str, record: &TailRecord) -> Result<(), Errno> {
    let len = record.copy.history.len();
    let mut record = record.clone();
    record.listing = record.listing.map(|one| Listing { salt: 0, majority: one.majority.min(len), ..one });
    let mut bytes = vec![0; 2 * TAIL_SLOT_BYTES];
    let slot = record.encode();
    let at = usize::try_from(record.offset()).expect("one of two slots");
    bytes[at..at + slot.len()].copy_from_slice(&slot);
    replace(tails, &format!("{name}.record"), async |_| Ok(bytes)).await
}
