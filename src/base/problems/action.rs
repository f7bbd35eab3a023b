//! Advice that names an action on a running node.
//!
//! A command asks the node's admin endpoint, and an embedded node may have none. So no text of the library names such a
//! command itself. It names an [`Action`], which reads as the command or as the library's call.

use std::net::SocketAddr;

use super::remedy::shell_word;
use crate::base::ids::{NodeId, ShardId};

/// End of advice for a node without an admin endpoint, if calls alone may not help its operator.
pub(super) const START: &str =
    "commands need an admin endpoint: `ringway::start` with `admin` in the configuration";

/// Means by which an operator acts on a running node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) enum Tools {
    /// The program's commands, which ask the admin endpoint.
    Commands,
    /// The library's calls.
    #[default]
    Calls,
}

/// Action on a running node. Without a shard or a path, it means those of its problem.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action<'a> {
    ShowProblems,
    ShowCluster,
    ShowShards,
    AddMember(NodeId, SocketAddr),
    RemoveMember(NodeId),
    Promote(NodeId),
    RaiseLevel,
    Leave,
    UndoDrain,
    SetCopies(u32),
    ResumeMoves,
    Pin(ShardId, NodeId),
    Unpin(ShardId, NodeId),
    SetZone(NodeId, &'a str),
    AllowLeases(NodeId),
    /// Rule of the cluster's lease or of a shard's. `rule` has the mode, and may have the flags of the times.
    SetLease {
        lease: &'a str,
        shard: Option<ShardId>,
        rule: &'a str,
    },
    HandOver {
        lease: &'a str,
        shard: Option<ShardId>,
        to: NodeId,
    },
    ChooseWriter(ShardId),
    RecoverShard(ShardId),
    AcceptTailLoss,
    RemoveTail,
    Scrub,
    RestoreFile,
    UpdateFile,
    DeleteFile,
    RestoreMissingFiles,
    CreateBackup,
    RestoreBucket,
    SetKeep(&'a str),
    ForgetPast(&'a str),
    ListDeletions(ShardId),
    ConfirmDeletions,
    DiscardDeletions,
    RunEngine(ShardId, &'a str),
    AddKey,
    RemoveKey,
    Reload,
}

/// Text for an operator, as it reads with each kind of [`Tools`]. The macro `advice!` makes one from actions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Advice {
    with_commands: String,
    with_calls: String,
    /// Whether the text has an action that only a command does.
    lacks_call: bool,
}

/// Returns an [`Advice`] as `format!` returns a text. Each `{}` takes an [`Action`] or further advice.
macro_rules! advice {
    ($text:literal $(, $part:expr)+ $(,)?) => {
        $crate::base::problems::Advice::join(&[$($part.into()),+], |words| {
            // `stringify!` only repeats the block for each part.
            format!($text $(, { let _ = stringify!($part); words.next().unwrap_or_default() })+)
        })
    };
}
pub(crate) use advice;

impl Tools {
    pub(crate) fn of_node(has_endpoint: bool) -> Self {
        if has_endpoint { Self::Commands } else { Self::Calls }
    }
}

impl Action<'_> {
    /// Returns the command, and the call too where an operator may have either.
    pub(crate) fn or_call(self) -> Advice {
        let advice = Advice::from(self);
        Advice { with_commands: format!("{} or {}", advice.with_commands, advice.with_calls), ..advice }
    }

    fn command(self) -> String {
        match self {
            Self::ShowProblems => "`ringway status`".to_owned(),
            Self::ShowCluster => "`ringway cluster`".to_owned(),
            Self::ShowShards => "`ringway cluster shards`".to_owned(),
            Self::AddMember(node, address) => {
                format!("`ringway members add --node {node} --address {address}`")
            }
            Self::RemoveMember(node) => format!("`ringway members remove --node {node}`"),
            Self::Promote(node) => format!("`ringway members promote --node {node}`"),
            Self::RaiseLevel => "`ringway members raise-level`".to_owned(),
            Self::Leave => "`ringway cluster leave`".to_owned(),
            Self::UndoDrain => "`ringway drain --undo`".to_owned(),
            Self::SetCopies(copies) => format!("`ringway cluster replicas {copies}`"),
            Self::ResumeMoves => "`ringway cluster replicas --hold false`".to_owned(),
            Self::Pin(shard, node) => format!("`ringway cluster pin --shard {shard} --node {node}`"),
            Self::Unpin(shard, node) => format!("`ringway cluster unpin --shard {shard} --node {node}`"),
            Self::SetZone(node, zone) => format!("`ringway cluster plan --node {node} --zone {zone}`"),
            Self::AllowLeases(node) => {
                format!(
                    "`ringway cluster plan --node {node} --duty standalone --priority 100 --drained false`"
                )
            }
            Self::SetLease { lease, shard: None, rule } => {
                format!("`ringway cluster lease {lease} --mode {rule}`")
            }
            Self::SetLease { lease, shard: Some(shard), rule } => {
                format!("`ringway cluster lease {lease} --shard {shard} --mode {rule}`")
            }
            Self::HandOver { lease, shard: None, to } => {
                format!("`ringway cluster hand-over {lease} --to {to}`")
            }
            Self::HandOver { lease, shard: Some(shard), to } => {
                format!("`ringway cluster hand-over {lease} --shard {shard} --to {to}`")
            }
            Self::ChooseWriter(shard) => {
                format!("`ringway cluster hand-over writer --shard {shard} --to NODE`")
            }
            Self::RecoverShard(shard) => format!("`ringway cluster recover --shard {shard}`"),
            Self::AcceptTailLoss => "`ringway cluster accept-loss --shard N PATH`".to_owned(),
            Self::RemoveTail => "`ringway cluster remove-growing --shard N PATH`".to_owned(),
            Self::Scrub => "`ringway scrub --shard N`".to_owned(),
            Self::RestoreFile => "`ringway repair --shard N --restore PATH`".to_owned(),
            Self::UpdateFile => "`ringway repair --shard N --update PATH`".to_owned(),
            Self::DeleteFile => "`ringway delete --shard N PATH`".to_owned(),
            Self::CreateBackup => "`ringway backup create DIR`".to_owned(),
            Self::RestoreBucket => "`ringway bucket restore NAME --at TIME`".to_owned(),
            Self::SetKeep(bucket) => {
                format!("`ringway bucket set {bucket} --keep TIME`", bucket = shell_word(bucket))
            }
            Self::ForgetPast(bucket) => {
                format!("`ringway bucket forget {bucket}`", bucket = shell_word(bucket))
            }
            Self::ListDeletions(shard) => format!("`ringway deletions list --shard {shard}`"),
            Self::ConfirmDeletions => "`ringway deletions confirm --shard N`".to_owned(),
            Self::RestoreMissingFiles | Self::DiscardDeletions => {
                "`ringway deletions discard --shard N`".to_owned()
            }
            Self::RunEngine(shard, engine) => format!("`ringway run --shard {shard} -- {engine}`"),
            Self::AddKey => "`ringway key add ID`".to_owned(),
            Self::RemoveKey => "`ringway key remove ID`".to_owned(),
            Self::Reload => "`ringway reload`".to_owned(),
        }
    }

    /// Returns the library's call that does the same, if there is one.
    fn call(self) -> Option<String> {
        Some(match self {
            Self::ShowProblems => "`Engine::problems`".to_owned(),
            Self::ShowCluster => "`EngineAdmin::cluster`".to_owned(),
            Self::ShowShards => "`EngineAdmin::placement`".to_owned(),
            Self::AddMember(node, address) => {
                format!("`EngineAdmin::add_member` for node {node} at {address}")
            }
            Self::RemoveMember(node) => format!("`EngineAdmin::remove_member` for node {node}"),
            Self::Promote(node) => format!("`EngineAdmin::set_member_role` for node {node}"),
            Self::RaiseLevel => "`EngineAdmin::raise_level`".to_owned(),
            Self::Leave => "`EngineAdmin::remove_member` for this node".to_owned(),
            Self::UndoDrain => "`EngineAdmin::plan_member` (`Drained(false)`)".to_owned(),
            Self::SetCopies(copies) => format!("`EngineAdmin::set_placement` (copies: {copies})"),
            Self::ResumeMoves => "`EngineAdmin::set_placement` (held: false)".to_owned(),
            Self::Pin(shard, node) => format!("`EngineAdmin::pin_shard` for shard {shard} and node {node}"),
            Self::Unpin(shard, node) => {
                format!("`EngineAdmin::unpin_shard` for shard {shard} and node {node}")
            }
            Self::SetZone(node, zone) => {
                format!("`EngineAdmin::plan_member` (`Zone({zone})`) for node {node}")
            }
            Self::AllowLeases(node) => format!(
                "`EngineAdmin::plan_member` (`Duty(Standalone)`, `Priority(100)`, `Drained(false)`) for node {node}"
            ),
            Self::SetLease { lease, shard: None, rule } => {
                format!("`EngineAdmin::set_lease` ({lease}: {rule})")
            }
            Self::SetLease { lease, shard: Some(shard), rule } => {
                format!("`EngineAdmin::set_shard_lease` ({lease}: {rule}) for shard {shard}")
            }
            Self::HandOver { shard: None, to, .. } => format!("`EngineAdmin::hand_lease_over` to node {to}"),
            Self::HandOver { shard: Some(shard), to, .. } => {
                format!("`EngineAdmin::hand_shard_lease_over` for shard {shard} to node {to}")
            }
            Self::ChooseWriter(shard) => format!("`EngineAdmin::hand_shard_lease_over` for shard {shard}"),
            Self::RecoverShard(shard) => format!("`EngineAdmin::recover_shard` for shard {shard}"),
            Self::AcceptTailLoss => "`ShardAdmin::accept_tail_loss`".to_owned(),
            Self::RemoveTail => "`ShardAdmin::remove_tail`".to_owned(),
            Self::Scrub => "`ShardAdmin::scrub`".to_owned(),
            Self::RestoreFile => "`ShardAdmin::restore_file`".to_owned(),
            Self::UpdateFile => "`Shard::commit` of `Batch::register`".to_owned(),
            Self::DeleteFile => "`Shard::commit` of `Batch::delete`".to_owned(),
            Self::RestoreMissingFiles => "`ShardAdmin::restore_missing_files`".to_owned(),
            Self::CreateBackup => "`Backups::create`".to_owned(),
            Self::Reload => "`Node::reload`".to_owned(),
            Self::RestoreBucket
            | Self::SetKeep(_)
            | Self::ForgetPast(_)
            | Self::ListDeletions(_)
            | Self::ConfirmDeletions
            | Self::DiscardDeletions
            | Self::RunEngine(..)
            | Self::AddKey
            | Self::RemoveKey => return None,
        })
    }
}

impl Advice {
    /// Returns the advice that `write` makes from the words of the parts.
    pub(crate) fn join(parts: &[Self], write: impl Fn(&mut dyn Iterator<Item = &str>) -> String) -> Self {
        Self {
            with_commands: write(&mut parts.iter().map(|part| part.with_commands.as_str())),
            with_calls: write(&mut parts.iter().map(|part| part.with_calls.as_str())),
            lacks_call: parts.iter().any(|part| part.lacks_call),
        }
    }

    /// Returns the text for an operator with these tools.
    pub(crate) fn text(&self, tools: Tools) -> String {
        match tools {
            Tools::Commands => self.with_commands.clone(),
            Tools::Calls if self.lacks_call => format!("{}; {START}", self.with_calls),
            Tools::Calls => self.with_calls.clone(),
        }
    }

    /// Returns the advice for an operator who may be unable to call the library.
    pub(super) fn without_calls(self) -> Self {
        Self { lacks_call: self.with_commands != self.with_calls, ..self }
    }
}

impl From<Action<'_>> for Advice {
    fn from(action: Action<'_>) -> Self {
        let with_commands = action.command();
        let call = action.call();
        let lacks_call = call.is_none();
        let name = || format!("the command {}", with_commands.replacen("ringway ", "", 1));
        Self { with_calls: call.unwrap_or_else(name), with_commands, lacks_call }
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Self {
        Self { with_commands: text.clone(), with_calls: text, lacks_call: false }
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}
