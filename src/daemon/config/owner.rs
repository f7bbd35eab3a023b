//! Section `owner` of the configuration: the user and the group that get a shard's files on this node.

use std::fs;
use std::path::Path;

use super::file::{FileError, NodeFile};
use crate::base::ids::ShardId;

/// Shard with the ids of its user and its group.
pub(crate) type ShardOwner = (ShardId, Option<u32>, Option<u32>);

impl NodeFile {
    /// Returns the owners, which are written as for chown(1).
    pub(super) fn owners(&self, path: &Path) -> Result<Vec<ShardOwner>, FileError> {
        let wrong = |given: &str, wanted| FileError::value(path, "owner", given, wanted);
        let id = |name: &str, table, wanted| match name {
            "" => Ok(None),
            name => id_of(name, table).map(Some).ok_or_else(|| wrong(name, wanted)),
        };
        let one = |(shard, owner): (&String, &String)| {
            let number = shard.parse().ok().filter(|number| *number < self.shards);
            let (user, group) = owner.split_once(':').unwrap_or((owner, ""));
            if user.is_empty() && group.is_empty() {
                return Err(wrong(owner, "USER, USER:GROUP or :GROUP"));
            }
            Ok((
                ShardId(number.ok_or_else(|| wrong(shard, "a shard"))?),
                id(user, "/etc/passwd", "a user of /etc/passwd, or a number")?,
                id(group, "/etc/group", "a group of /etc/group, or a number")?,
            ))
        };
        self.owner.iter().map(one).collect()
    }
}

/// Returns a number, or the id of a name. A static program cannot ask the name services of the C library.
fn id_of(name: &str, table: &str) -> Option<u32> {
    let listed = || {
        let table = fs::read(table).ok()?;
        let table = String::from_utf8_lossy(&table);
        table.lines().find(|line| line.split(':').next() == Some(name))?.split(':').nth(2)?.parse().ok()
    };
    name.parse().ok().or_else(listed).filter(|id| *id != u32::MAX)
}
