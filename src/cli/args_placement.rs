//! Arguments of the commands about the placement of the shards.

use std::str::FromStr;

use clap::Args;

use super::args::Steered;
use crate::daemon::units::Unit;

/// `ringway cluster replicas`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("rule").required(true).multiple(true))]
pub(crate) struct Replicas {
    #[command(flatten)]
    pub(crate) asked: Steered,
    /// Number of nodes that hold each shard, or `all`.
    #[arg(group = "rule")]
    pub(crate) copies: Option<Copies>,
    /// Number of shards that are copied at a time.
    #[arg(long, group = "rule")]
    pub(crate) moves: Option<u32>,
    /// Whether no new move begins, for the time of a maintenance.
    #[arg(long, group = "rule")]
    pub(crate) hold: Option<bool>,
    /// Silence of a node in seconds after which its shards get copies elsewhere; 0 means never.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", group = "rule")]
    #[arg(value_parser = Unit::Seconds.flag(0..=u32::MAX))]
    pub(crate) replace_after: Option<u32>,
    /// Change nothing, and show which shards would move.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask before the number of copies is lowered.
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// `ringway cluster pin` and `ringway cluster unpin`.
#[derive(Args, Debug)]
pub(crate) struct Pin {
    #[command(flatten)]
    pub(crate) asked: Steered,
    /// Shard.
    #[arg(long)]
    pub(crate) shard: u32,
    /// Node that the shard is kept on.
    #[arg(long)]
    pub(crate) node: u64,
}

/// Number of copies; 0 for one on every node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Copies(pub(crate) u32);

impl FromStr for Copies {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            _ if text == "all" => Ok(Self(0)),
            Ok(copies) if copies > 0 => Ok(Self(copies)),
            _ => Err("expected a number from 1, or `all`".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_copies_is_a_number_or_all() {
        assert_eq!((Copies::from_str("3"), Copies::from_str("all")), (Ok(Copies(3)), Ok(Copies(0))));
        for wrong in ["0", "", "-1", "three", "4294967296"] {
            assert!(Copies::from_str(wrong).is_err(), "{wrong}");
        }
    }
}
