//! Command line of the rehearsal, and its two forms.

use std::path::PathBuf;
use std::{env, fs};

use super::steps::{ROUND, Step};
use crate::notes::now;

pub const USAGE: &str = "usage: scripts/rehearse.sh [--long] [--restarts 18] [--minutes N] [--seed N]
    [--steps kill-all,kill-twice,kill,freeze,stop,drain,wipe] [--binary PATH] [--older PATH] [--dir DIR]";
/// Number of nodes that hold each shard, in both forms.
pub const COPIES: usize = 3;

/// Settings of a rehearsal.
pub struct Options {
    /// Whether the cluster has five nodes, many shards and cores, and slow links.
    pub is_long: bool,
    /// Least number of restarts.
    pub restarts: u64,
    /// Least duration of the steps.
    pub minutes: u64,
    /// Steps of each round.
    pub round: Vec<Step>,
    pub seed: u64,
    /// Program that takes the place of this build.
    pub binary: Option<PathBuf>,
    /// Program with which the cluster begins.
    pub older: Option<PathBuf>,
    /// Directory in which the run creates its own one.
    pub dir: PathBuf,
}

impl Options {
    pub fn parse(args: &[String]) -> Result<Self, String> {
        let is_long = args.iter().any(|arg| arg == "--long");
        let mut options = Self {
            is_long,
            restarts: 18,
            minutes: if is_long { 20 } else { 0 },
            round: ROUND.to_vec(),
            seed: now() % 1_000_000,
            binary: None,
            older: None,
            dir: env::temp_dir(),
        };
        let mut args = args.iter().filter(|arg| *arg != "--long");
        while let Some(flag) = args.next() {
            let value = args.next().ok_or(format!("{flag} is unknown, or lacks its value"))?;
            let number = || value.parse().map_err(|_| format!("{flag} takes a number, not {value}"));
            let path = || fs::canonicalize(value).map_err(|error| format!("{flag} {value}: {error}"));
            let step = |name| {
                ROUND.into_iter().find(|step| step.name() == name).ok_or(format!("{name:?} is no step"))
            };
            match flag.as_str() {
                "--restarts" => options.restarts = number()?,
                "--minutes" => options.minutes = number()?,
                "--seed" => options.seed = number()?,
                "--steps" => options.round = value.split(',').map(step).collect::<Result<_, _>>()?,
                "--binary" => options.binary = Some(path()?),
                "--older" => options.older = Some(path()?),
                "--dir" => options.dir = path()?,
                _ => return Err(format!("{flag} is unknown")),
            }
        }
        if options.restarts > 0 && options.round.iter().all(|step| *step == Step::Freeze) {
            return Err("these --steps restart no node; give --restarts 0".to_owned());
        }
        Ok(options)
    }

    /// Returns the numbers of the nodes.
    pub fn nodes(&self) -> Vec<usize> {
        (1..=if self.is_long { 5 } else { COPIES }).collect()
    }

    /// Returns the names of the buckets that stay.
    pub fn buckets(&self) -> Vec<String> {
        (0..if self.is_long { 8 } else { 2 }).map(|number| format!("data-{number}")).collect()
    }
}
