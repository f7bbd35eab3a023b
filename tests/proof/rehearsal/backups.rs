//! Backs the cluster up, deletes the objects of one bucket, and restores them, while the other clients go on.

use std::path::Path;

use super::nodes::{Done, Nodes};
use crate::history::Shared;
use crate::s3::{Client, Contents};

const BUCKET: &str = "saved";
const FAILED: &str = "a call on the bucket of the backups has failed";

/// Operator who makes backups, and brings deleted objects back from them.
pub struct Backups<'a> {
    client: Client<'a>,
    history: &'a Shared,
    /// Objects that the newest backup has of the bucket.
    saved: Contents,
    /// Objects that the bucket has now.
    present: Contents,
}

impl<'a> Backups<'a> {
    pub fn begin(nodes: &mut Nodes<'_>, history: &'a Shared, client: Client<'a>) -> Done<Self> {
        nodes.command(1, &format!("bucket create {BUCKET}"))?;
        Ok(Self { client, history, saved: Contents::new(), present: Contents::new() })
    }

    /// Gives the bucket new objects, and backs the whole cluster up through a node.
    pub fn create(&mut self, nodes: &mut Nodes<'_>, node: usize) -> Done {
        self.present = self.client.put_each_size(BUCKET).ok_or(FAILED)?;
        // A shard may still lack its leader.
        nodes.insist(node, "backup create backups --keep 1")?;
        self.saved.clone_from(&self.present);
        self.history.lock().count("backups made", 1);
        Ok(())
    }

    /// Deletes the objects, restores them on the host of one node, and checks them. The command is that of the node's
    /// own program, unless an `older` one is given.
    pub fn delete_and_restore(&mut self, nodes: &mut Nodes<'_>, node: usize, older: Option<&Path>) -> Done {
        self.client.delete_all(BUCKET).ok_or(FAILED)?;
        self.present.clear();
        self.check("their deletion")?;
        let words = format!("backup restore backups --path {BUCKET} --config config/node-{node}.toml");
        match older {
            Some(program) => nodes.insist_with(program, node, &words)?,
            None => nodes.insist(node, &words)?,
        }
        self.present.clone_from(&self.saved);
        self.check(&format!("the restore at node {node}"))?;
        let mut history = self.history.lock();
        history.count("backups restored", 1);
        if older.is_some() {
            history.count("backups restored: by the older program into a newer node", 1);
        }
        Ok(())
    }

    /// Reads every byte of the bucket. The error names the event that lies `before`.
    pub fn check(&mut self, before: &str) -> Done {
        if self.client.read_all(BUCKET).ok_or(FAILED)? != self.present {
            return Err(format!("the keys of the bucket {BUCKET} have wrong contents after {before}"));
        }
        Ok(())
    }
}
