//! Meaning of a batch, without any code of the manifest.

use std::collections::BTreeMap;

use ringway::{Digest, SegmentId};

/// Objects of a shard at one index: id and root digest, by path.
pub type Names = BTreeMap<String, (SegmentId, Digest)>;

/// Objects after a batch. Its targets have no id yet.
type Expected<'a> = BTreeMap<&'a String, (Option<SegmentId>, Digest)>;

/// Content of a put. Only empty contents are equal to each other.
#[derive(Clone, Copy, Debug)]
pub struct Body {
    pub number: u64,
    pub bytes: usize,
    pub root: Digest,
}

#[derive(Clone, Debug)]
pub enum Step {
    Put(String, Body),
    /// The client has written the file in the shard's directory.
    Register(String, Body),
    Delete(String),
    Rename(String, String),
    Copy(String, String),
}

/// Batch of a client.
#[derive(Clone, Default, Debug)]
pub struct Request {
    /// Path, and the id that it must have. With `None`, the path must be free.
    pub condition: Option<(String, Option<SegmentId>)>,
    pub steps: Vec<Step>,
}

#[derive(PartialEq, Eq, Debug)]
pub enum Refusal {
    Condition,
    NotFound(String),
}

impl Request {
    /// Returns whether the batch may get this refusal in a state.
    pub fn is_refused(&self, names: &Names, refusal: &Refusal) -> bool {
        match refusal {
            Refusal::Condition => !self.holds(names),
            Refusal::NotFound(path) => self.effect(names).err() == Some(path),
        }
    }

    /// Returns whether the batch leads its own paths from one state to another. Each target has to get a new id.
    pub fn leads(&self, before: &Names, after: &Names) -> bool {
        let is_new = |id: &SegmentId| before.values().all(|(old, _)| old < id);
        let found =
            after.iter().map(|(path, (id, root))| (path, (Some(*id).filter(|id| !is_new(id)), *root)));
        let found = found.filter(|(path, _)| self.changes(path));
        self.holds(before)
            && self
                .effect(before)
                .is_ok_and(|all| all.into_iter().filter(|(path, _)| self.changes(path)).eq(found))
    }

    pub fn changes(&self, path: &str) -> bool {
        let removes =
            |step: &Step| matches!(step, Step::Delete(from) | Step::Rename(from, _) if from == path);
        self.targets().any(|to| to == path) || self.steps.iter().any(removes)
    }

    pub fn names(&self, path: &str) -> bool {
        self.changes(path)
            || self.steps.iter().any(|step| matches!(step, Step::Copy(from, _) if from == path))
    }

    /// Returns the paths that get a new id, in the order of the steps.
    pub fn targets(&self) -> impl Iterator<Item = &String> {
        self.steps.iter().filter_map(|step| match step {
            Step::Put(to, _) | Step::Register(to, _) | Step::Rename(_, to) | Step::Copy(_, to) => Some(to),
            Step::Delete(_) => None,
        })
    }

    fn holds(&self, names: &Names) -> bool {
        self.condition.as_ref().is_none_or(|(path, id)| names.get(path).map(|(id, _)| *id) == *id)
    }

    /// Returns the state after the steps, or the first source that is missing.
    fn effect<'a>(&'a self, names: &'a Names) -> Result<Expected<'a>, &'a String> {
        let mut names =
            BTreeMap::from_iter(names.iter().map(|(path, (id, root))| (path, (Some(*id), *root))));
        for step in &self.steps {
            let (to, root) = match step {
                Step::Put(to, body) | Step::Register(to, body) => (to, body.root),
                Step::Rename(from, to) => (to, names.remove(from).ok_or(from)?.1),
                Step::Copy(from, to) => (to, names.get(from).ok_or(from)?.1),
                Step::Delete(path) => {
                    names.remove(path);
                    continue;
                }
            };
            names.insert(to, (None, root));
        }
        Ok(names)
    }
}
