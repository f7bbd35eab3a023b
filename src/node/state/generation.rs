//! Generation of a running node.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use crate::base::ids::NodeId;
use crate::base::problems::{Problem, ProblemKind};
use crate::shard::types::recovery::LeftBehind;
use crate::shard::types::reply::{NoAnswer, Replier};
use crate::state::cluster::Lineage;
use crate::uring::Dir;

/// Generation of a node, and what it knows of others'.
pub(crate) struct CurrentGeneration {
    pub(crate) root: Dir,
    pub(crate) lineage: Lineage,
    pub(crate) left_behind: Cell<Option<LeftBehind>>,
    pub(crate) waiting: RefCell<Vec<Replier<Result<LeftBehind, NoAnswer>>>>,
    /// Members of other generations, with what to tell an operator.
    pub(crate) others: RefCell<BTreeMap<NodeId, String>>,
    /// Those of them that belong to another founding.
    pub(crate) foreign: RefCell<BTreeSet<NodeId>>,
    /// Generations that another node has told this one unasked.
    pub(crate) told: RefCell<Option<Lineage>>,
}

impl CurrentGeneration {
    pub(crate) fn new(root: Dir, lineage: Lineage) -> Self {
        Self {
            root,
            lineage,
            left_behind: Cell::default(),
            waiting: RefCell::default(),
            others: RefCell::default(),
            foreign: RefCell::default(),
            told: RefCell::default(),
        }
    }

    pub(crate) fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Answers as soon as this node is left behind.
    pub(crate) fn wait(&self, replier: Replier<Result<LeftBehind, NoAnswer>>) {
        match self.left_behind.get() {
            Some(told) => replier.answer(Ok(told)),
            None => self.waiting.borrow_mut().push(replier),
        }
    }

    pub(crate) fn left_behind(&self) -> Option<LeftBehind> {
        self.left_behind.get()
    }

    /// Returns what an operator has to know about members of other generations.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let problem = |(member, told): (&NodeId, &String)| {
            Problem::new(ProblemKind::OtherGeneration, told, "").of_node(*member)
        };
        self.others.borrow().iter().map(problem).collect()
    }
}
