//! Owners of the files that a node lands. A start checks that the node can give files away and still use them.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use std::sync::Arc;

use crate::base::config::NodeConfig;
use crate::base::ids::ShardId;
use crate::shard::types::error::OpenError;
use crate::uring::Owner;

/// Configured owners by shard. Clones are cheap.
#[derive(Clone, Default, Debug)]
pub(crate) struct FileOwners(Arc<BTreeMap<ShardId, Owner>>);

impl FileOwners {
    pub(crate) fn set(&mut self, shard: ShardId, owner: Owner) {
        Arc::make_mut(&mut self.0).insert(shard, owner);
    }

    pub(crate) fn of(&self, shard: ShardId) -> Owner {
        self.0.get(&shard).copied().unwrap_or_default()
    }

    /// Gives the directories to their owners. The opening of a shard reports a directory that is missing.
    pub(crate) fn hand_over(&self, config: &NodeConfig) -> Result<(), OpenError> {
        for (shard, &(user, group)) in self.0.iter().filter(|(_, owner)| **owner != (None, None)) {
            let directory = config.segments_dir(*shard);
            if directory.is_dir() {
                let done = hand_over(&directory, &config.shard_dir(*shard).join("owner-probe"), user, group);
                done.map_err(|why| OpenError::Root { root: directory.clone(), why })?;
            }
        }
        Ok(())
    }
}

fn hand_over(directory: &Path, probe: &Path, user: Option<u32>, group: Option<u32>) -> Result<(), String> {
    let refused = |error: io::Error| {
        format!(
            "the node cannot give files to their configured owner: {error}; a group needs the node's user as a \
             member, and another user needs CAP_CHOWN, CAP_FOWNER and CAP_DAC_OVERRIDE"
        )
    };
    let _absent = fs::remove_file(probe);
    // A node has to start on a full disk too. A landing reports the refusal then.
    let Ok(file) = File::create_new(probe) else { return Ok(()) };
    let node = file.metadata().map_err(refused)?.uid();
    let tried =
        give(&file, user, group, 0o600).and_then(|()| File::options().read(true).write(true).open(probe));
    fs::remove_file(probe).and(tried).map_err(refused)?;
    let is_closed = |above: &&Path| {
        let is_foreign = |id| user.map_or(id == node, |user| user != id && user != 0);
        fs::metadata(above).is_ok_and(|facts| facts.mode() & 0o011 == 0 && is_foreign(facts.uid()))
    };
    let closed = directory.ancestors().skip(1).filter(is_closed).map(|above| above.display().to_string());
    let closed = Vec::from_iter(closed).join(" and ");
    if !closed.is_empty() {
        return Err(format!(
            "the configured owner cannot enter {closed}; choose another directory under [segments], or run `chmod o+x`"
        ));
    }
    let opened = File::open(directory).map_err(refused)?;
    let facts = opened.metadata().map_err(refused)?;
    // The directory of another user is as that user wants it.
    if facts.uid() == node {
        let for_group = if group.is_some() && user.is_none() { 0o050 } else { 0 };
        give(&opened, user, group, (facts.mode() & 0o7777) | for_group).map_err(refused)?;
    }
    Ok(())
}

fn give(file: &File, user: Option<u32>, group: Option<u32>, mode: u32) -> io::Result<()> {
    fchown(file, user, group)?;
    file.set_permissions(Permissions::from_mode(mode))
}
