//! One problem, as a plain value.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use crate::base::ids::{NodeId, ShardId};

use super::action::{Advice, Tools};
use super::kind::ProblemKind;
use super::remedy::{remedy_of_shards, remedy_pattern};
use super::severity::Severity;

/// Something that waits, is skipped or was given up on a node. Kind, shard, node and path identify the problem.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Problem {
    /// Kind of the problem.
    pub kind: ProblemKind,
    /// Severity of the problem.
    pub severity: Severity,
    /// Shard that has the problem, if only one has it.
    pub shard: Option<u32>,
    /// Other node that the problem is about.
    pub node: Option<u64>,
    /// File that the problem is about. The path of a segment is relative to its shard's directory.
    pub path: Option<String>,
    /// Description of what is wrong.
    pub message: String,
    /// Advice on what helps. Its commands are between backquotes.
    pub remedy: String,
    /// Time for which the node has seen the problem, in seconds.
    pub seconds: u64,
    /// Number of problems that this one stands for. It is above 1 for the rest of a long list.
    pub count: u64,
    /// Source of `remedy`, until the list has chosen the text for the node's tools.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) advice: Option<Box<Advice>>,
}

impl Problem {
    /// Returns a problem of the whole node, with the severity of its kind. The texts need not repeat the shard, node or
    /// path.
    #[must_use]
    pub fn new(kind: ProblemKind, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        let message = message.into();
        let remedy = remedy.into();
        let severity = kind.severity();
        Self {
            kind,
            severity,
            shard: None,
            node: None,
            path: None,
            message,
            remedy,
            seconds: 0,
            count: 1,
            advice: None,
        }
    }

    /// Returns a problem of the whole node whose remedy may name actions on a running node.
    pub(crate) fn advising(kind: ProblemKind, message: impl Into<String>, advice: impl Into<Advice>) -> Self {
        let advice = advice.into();
        let problem = Self::new(kind, message, advice.text(Tools::Commands));
        Self { advice: Some(Box::new(advice)), ..problem }
    }

    /// Returns the problem that a record of the node cannot be written.
    pub(crate) fn unwritable(record: &str, error: &dyn fmt::Display) -> Self {
        let remedy = "check the disk of the data root and its free space";
        Self::new(ProblemKind::RecordUnwritable, format!("{record} cannot be written: {error}"), remedy)
    }

    /// Sets another severity than that of the kind.
    #[must_use]
    pub fn with_severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    /// Names the shard that has the problem.
    #[must_use]
    pub fn in_shard(self, shard: ShardId) -> Self {
        Self { shard: Some(shard.0), ..self }
    }

    /// Names the other node that the problem is about.
    #[must_use]
    pub fn of_node(self, node: NodeId) -> Self {
        Self { node: Some(node.0), ..self }
    }

    /// Names the file that the problem is about.
    #[must_use]
    pub fn at_path(self, path: impl Into<String>) -> Self {
        Self { path: Some(path.into()), ..self }
    }

    /// Returns lines for people. Problems that differ only in their shard share a line.
    #[must_use]
    pub fn lines(problems: &[Self]) -> Vec<String> {
        let mut lines: Vec<(Vec<u32>, &Self)> = Vec::new();
        let mut places = BTreeMap::new();
        for problem in problems {
            let text = Self { shard: None, remedy: remedy_pattern(problem), ..problem.clone() }.to_string();
            let place = *places.entry((text, problem.shard.is_some())).or_insert(lines.len());
            if place == lines.len() {
                lines.push((Vec::new(), problem));
            }
            lines[place].0.extend(problem.shard);
        }
        let line = |(shards, first): (Vec<u32>, &Self)| match shards.len() {
            0 | 1 => first.to_string(),
            _ => {
                let shards: Vec<String> = shards.iter().map(ToString::to_string).collect();
                let between = if first.node.is_some() || first.path.is_some() { "," } else { ":" };
                let text = Self { shard: None, remedy: remedy_of_shards(first), ..first.clone() };
                format!("shards {}{between} {text}", shards.join(", "))
            }
        };
        lines.into_iter().map(line).collect()
    }
}

/// Shows the problem on one line. Control characters are escaped, as the texts may come from a file's name or a peer.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shard = self.shard.map(|shard| format!("shard {shard}"));
        let node = self.node.map(|node| format!("node {node}"));
        let path = self.path.as_ref().map(|path| format!("{path:?}"));
        let place = [shard, node, path].into_iter().flatten().collect::<Vec<_>>().join(", ");
        let after_place = if place.is_empty() { "" } else { ": " };
        let before_remedy = if self.remedy.is_empty() { "" } else { "; " };
        for letter in format!("{place}{after_place}{}{before_remedy}{}", self.message, self.remedy).chars() {
            // The two ranges break or reorder a line.
            match letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
                true => write!(f, "{}", letter.escape_default())?,
                false => f.write_char(letter)?,
            }
        }
        Ok(())
    }
}
