//! Access keys of the cluster. The endpoint for S3 is outside of the simulation, so the run makes the endpoint's calls.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use ringway::Engine;
use ringway::admin::duties::DutyError;
use ringway::internal::keys::{AccessKey, ClusterKeys, KeyChange};

use super::plan::Item;
use super::run::Run;
use crate::nodes::checks::Found;
use crate::nodes::secs;
use crate::nodes::tails::found;

/// Acknowledged changes, and the first answer that contradicts them.
#[derive(Default, Clone)]
pub struct KeyNotes {
    kept: BTreeSet<String>,
    removed: BTreeSet<String>,
    wrong: Option<String>,
}

impl Run {
    /// Lets one node add two keys and remove one of them, while each node asks for the keys. An event follows.
    pub fn change_keys(&mut self, seed: u64) {
        // The recovery of a cluster loses the entries that its survivor lacks.
        if !self.plan.has(Item::Buckets) || self.plan.has(Item::RecoverCluster) {
            return;
        }
        let engines = Vec::from_iter(self.cluster.hosts.iter().filter_map(|host| host.engine().cloned()));
        let name = format!("{seed}-{}", self.now().0);
        if let Some(engine) = engines.get(seed as usize % engines.len().max(1)) {
            self.keep(None, add_and_remove(engine.clone(), name, Rc::clone(&self.keys)));
        }
        for engine in engines {
            let notes = Rc::clone(&self.keys);
            self.keep(None, async move { compare(&engine, &notes).await });
        }
    }

    /// Checks that no node has ever confirmed a key after its removal, or lacked one that stays.
    pub fn check_keys(&mut self) -> Result<(), Found> {
        let notes = Rc::clone(&self.keys);
        if notes.borrow().kept.is_empty() {
            return Ok(());
        }
        for _ in 0..self.cluster.hosts.len() {
            self.insist("the keys are confirmed", |engine| {
                let (engine, notes) = (engine.clone(), Rc::clone(&notes));
                async move { compare(&engine, &notes).await }
            })?;
        }
        notes.take().wrong.map_or(Ok(()), |what| Err(found("access_keys", what)))
    }
}

async fn add_and_remove(engine: Engine, name: String, notes: Rc<RefCell<KeyNotes>>) -> Result<(), DutyError> {
    let change = |change| ClusterKeys(&engine).change(change, secs(3));
    let key =
        |id: &str| AccessKey { id: id.to_owned(), secret: name.clone(), read_only: false, buckets: None };
    let [kept, removed] = ["kept", "removed"].map(|kind| format!("{kind}-{name}"));
    change(KeyChange::Add(key(&kept))).await?;
    notes.borrow_mut().kept.insert(kept);
    change(KeyChange::Add(key(&removed))).await?;
    change(KeyChange::Remove(removed.clone())).await?;
    notes.borrow_mut().removed.insert(removed);
    Ok(())
}

/// Compares the keys that a node confirms with the changes that were acknowledged before the question.
async fn compare(engine: &Engine, notes: &RefCell<KeyNotes>) -> Result<(), DutyError> {
    let before = notes.borrow().clone();
    let keys = ClusterKeys(engine).current(secs(3)).await?;
    let lacking = before.kept.iter().find(|id| !keys.by_id.contains_key(*id));
    if let Some(id) = lacking.or(before.removed.iter().find(|id| keys.by_id.contains_key(*id))) {
        notes.borrow_mut().wrong.get_or_insert(format!("node {} is wrong about {id}", engine.config().node));
    }
    Ok(())
}
