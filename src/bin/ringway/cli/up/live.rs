//! `ringway up --watch`: the directory of a running engine as shard 0 of node 1.
//!
//! Only node 1 gets the section `register`. No other node can then make a cut that would replace the user's files.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ringway::ShardId;

use super::args::Up;
use super::import;
use super::plan::Plan;
use crate::cli::access::secret::read_token;
use crate::cli::client::endpoint::Endpoint;
use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::cuts::requests::{WaitBody, WaitReport};
use crate::daemon::{Loaded, NodeFile, Registering, StatusReport};
use crate::daemon::{presets, routes};

/// Time for one attempt to get the first cut.
const CUT_MILLIS: u64 = 3_600_000;
/// Pause between two attempts.
const RETRY: Duration = Duration::from_millis(100);

/// Directory that the command line names.
pub(super) struct Live {
    directory: PathBuf,
    engine: String,
}

impl Live {
    /// Checks the arguments, before the root is created.
    pub(super) fn of(args: &Up) -> Result<Option<Self>, Failure> {
        let (Some(dir), Some(engine)) = (&args.watch, &args.engine) else { return Ok(None) };
        import::check(dir, &args.root)?;
        Ok(Some(Self { directory: fs::canonicalize(dir)?, engine: engine.clone() }))
    }

    /// Refuses a directory beside which another cluster has its private folder.
    pub(super) fn check_unused(&self) -> Result<(), Failure> {
        let private = self.directory.with_file_name(".ringway");
        if !private.exists() {
            return Ok(());
        }
        let why = format!(
            "{} belongs to another root; give that --root, or move the directory to a parent folder of its own. If \
             that root is gone, remove this folder and {}",
            private.display(),
            self.directory.join(".ringway-cuts").display()
        );
        Err(Failure::new(Exit::Config, why))
    }

    /// Adds the directory to the configuration of node 1.
    pub(super) fn configure(&self, file: &mut NodeFile) {
        file.segments.insert("0".to_owned(), self.directory.clone());
        let section = Registering { engine: Some(self.engine.clone()), ..Registering::default() };
        file.register.insert("0".to_owned(), section);
    }

    /// Refuses a root that was made for another directory or engine.
    pub(super) fn check_same(&self, first: &Loaded, root: &Path) -> Result<(), Failure> {
        let markers = presets::patterns(&self.engine).unwrap_or_default().markers;
        let mut sections = first.cuts.iter();
        if first.node.segments.get(&ShardId(0)) == Some(&self.directory)
            && sections
                .any(|(shard, section)| *shard == 0 && section.rules.patterns().markers.starts_with(&markers))
        {
            return Ok(());
        }
        let directory = self.directory.display();
        let engine = &self.engine;
        let why = format!("the cluster there does not watch {directory} for {engine}; choose another --root");
        Err(Failure::new(Exit::Config, why).at(root.display()))
    }
}

/// Starts a thread that waits for a cut of the directory as it is now. An empty directory has none.
pub(super) fn first_cut(plan: &Plan) -> Result<JoinHandle<Option<u64>>, Failure> {
    let token = read_token(&plan.secret_file)?;
    let node = Endpoint::new(plan.nodes[0].admin, Duration::from_millis(CUT_MILLIS)).with_token(&token);
    let is_empty = |report: StatusReport| {
        report.status.ready && report.cuts.iter().all(|cuts| cuts.last.or(cuts.uncut_age_millis).is_none())
    };
    let wait = move || loop {
        match node.call::<routes::WaitForCut>(&WaitBody {
            shard: 0,
            timeout_millis: CUT_MILLIS,
            paths: Vec::new(),
        }) {
            Ok(WaitReport { cut, .. }) => return cut,
            Err(error) if error.is_conflict() && node.get::<routes::Status>().is_ok_and(is_empty) => {
                return None;
            }
            // The node logs its problems.
            Err(_) => thread::sleep(RETRY),
        }
    };
    Ok(thread::Builder::new().name("ringway-first-cut".to_owned()).spawn(wait)?)
}
