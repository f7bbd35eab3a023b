//! Parses the filter of the log, which `RUST_LOG` or the key `log` gives.
//!
//! A filter is a list of directives with commas between them: `LEVEL`, `TARGET` or `TARGET=LEVEL`. The target of an
//! event is the path of the module that logs it, or a fixed one for a whole folder.

use ringway::internal::FIXED_LOG_TARGETS;
use tracing_subscriber::filter::Targets;

use crate::s3::LOG_TARGET;

/// Names that a filter may have after `ringway::`.
const MODULES: &str = "admin auth backup broken buckets capi cli cluster config copy cuts daemon digest engine growing \
    handles heap host ids internal journal limits manifest node offline problems raft repair replica root segment \
    shard stats status tail testing transfer transport trash types uring wire";
/// Modules that log and have moved, as `former=present`. A filter with a former name still selects their events.
const MOVED: &str = "
    engine::capabilities=host::capabilities  engine::cuts=cuts  engine::digesting=copy::digesting  engine::pull=copy
    engine::node=node  engine::offline=offline  engine::root=root  engine::duties=node::control::duties
    engine::node::core_node=node::state::core_node  engine::node::place=node::shards::place
    engine::node::open=node::shards::open  engine::membership::level_keeper=node::state::level_keeper
    engine::membership=node::control::membership  engine::membership::cluster_=node::control::cluster_
    engine::placing=node::control::placing  engine::placing::change=node::control::placing::progress
    engine::placing::follow=node::shards::follow  engine::placing::hooks=engine::hooks
    engine::generation=offline::generation  engine::generation::watch=node::generation
    engine::generation::shard=node::control::recovery  engine::generation::shard::switch=node::shards::switch
    cli::cache=cli::copy::cache  cli::certs=cli::access::certs  cli::renewal=cli::access::renewal  cli::run=cli::command
    cli::join=cli::node::join  cli::join_add=cli::node::applicant  cli::node_config=cli::node::start
    cli::reload=cli::node::reload  cli::systemd=cli::node::systemd  cli::placement=cli::cluster::placement
    cli::open_files=cli::process::open_files  cli::output=cli::process::output  cli::stop=cli::process::stop
    cli::verify=cli::offline::verify  daemon::file=daemon::config  daemon::file_members=daemon::config::members
    daemon::elsewhere=daemon::admin::elsewhere  daemon::connection_table=daemon::http::connection_table
    raft::serve_log=raft::serve  shard::tail=growing  shard::proposals=replica::proposals
    shard::fencing=replica::proposals::fencing  shard::objects::request=types::content";
/// Other crates that log.
const CRATES: [&str; 2] = ["openraft", "glommio"];
const EXAMPLE: &str = "such as `info` or `warn,ringway::raft=debug`";

/// Parsed filter.
pub(super) struct Levels {
    /// Level of each target. `None` if no directive can select events.
    pub(super) targets: Option<Targets>,
    /// Warning for each directive that was left out.
    pub(super) warnings: Vec<String>,
}

impl Levels {
    /// Parses a filter, and leaves out the directives with unknown targets. `tracing-subscriber` would take a misspelt
    /// level such as `warning` for a target, and switch off all other targets.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let parse = |part: &str| {
            let wrong = |error| format!("{text:?} is no list of modules and levels, {EXAMPLE}: {error}");
            part.parse::<Targets>().map_err(wrong)
        };
        let mut known = Vec::new();
        let mut warnings = Vec::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            if parse(part)?.iter().all(|(module, _)| exists(module)) {
                known.push(part);
            } else {
                warnings.push(format!("{part:?} has no effect: it names no level and no module, {EXAMPLE}"));
            }
        }
        let known = known.join(",");
        // openraft logs each of its steps, so it is off unless a directive names it.
        let consensus = if known.contains("openraft") { "" } else { "openraft=off," };
        let targets = (!known.is_empty()).then(|| parse(&format!("{consensus}{known}"))).transpose()?;
        Ok(Self { targets: targets.map(|given| with_folders(with_moved(&given), &given)), warnings })
    }
}

/// Raises a fixed target to the level of any directive for a module below it, which would else select nothing.
fn with_folders(moved: Targets, given: &Targets) -> Targets {
    let mut all = moved.clone();
    for (name, level) in &moved {
        let is_below = |folder: &&str| name.strip_prefix(folder).is_some_and(|rest| rest.starts_with("::"));
        let folder = FIXED_LOG_TARGETS.into_iter().chain([LOG_TARGET]).find(is_below);
        if let (Some(folder), Some(level)) = (folder, level.into_level())
            && !all.would_enable(folder, &level)
            // A directive for the folder itself wins against one that covers the module only from above.
            && (is_named(given, name) || moved.iter().all(|(other, _)| other != folder))
        {
            all = all.with_target(folder, level);
        }
    }
    all
}

/// Returns whether a filter names a module, by its present path or by a former one.
fn is_named(given: &Targets, module: &str) -> bool {
    given.iter().any(|(name, _)| {
        let has_moved_there = |(former, present): (String, String)| {
            name.strip_prefix(&former).is_some_and(|rest| present + rest == module)
        };
        name == module || moves().any(has_moved_there)
    })
}

/// Returns the former and the present path of each module that has moved.
fn moves() -> impl Iterator<Item = (String, String)> {
    let pairs = MOVED.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.map(|(former, present)| (format!("ringway::{former}"), format!("ringway::{present}")))
}

/// Gives the present path of each moved module the level that the filter has for its former path.
fn with_moved(given: &Targets) -> Targets {
    let mut entries: Vec<_> = given.iter().collect();
    // The most specific directive has to win. It comes last, because a later entry replaces one of the same target.
    entries.sort_by_key(|(name, _)| name.len());
    let mut all = given.clone();
    for (name, level) in entries {
        for (former, present) in moves() {
            // The directive covers the former path, and does not cover the present one.
            let is_above = former.starts_with(name) && !present.starts_with(name);
            all.extend(
                name.strip_prefix(&former).or(is_above.then_some("")).map(|rest| (present + rest, level)),
            );
        }
    }
    all.with_targets(given)
}

/// Returns whether the target of a directive can select events. It selects those whose targets begin with it.
fn exists(name: &str) -> bool {
    let mut own = MODULES.split(' ').map(|module| format!("ringway::{module}::"));
    own.any(|module| module.starts_with(name) || name.starts_with(&module))
        || CRATES.iter().any(|other| name.starts_with(other))
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    fn selects(filter: &str, target: &str) -> bool {
        let targets = Levels::parse(filter).expect("a filter").targets.expect("it has a directive");
        targets.would_enable(target, &Level::DEBUG)
    }

    #[test]
    fn a_module_below_a_fixed_target_raises_the_level_of_that_target() {
        assert!(selects("warn,ringway::segment::landing=debug", "ringway::segment"));
        assert!(selects("warn,ringway::daemon::s3::relay=debug", LOG_TARGET));
        assert!(selects("warn,ringway::engine::digesting=debug", "ringway::copy"));
        assert!(selects("debug,ringway::segment::landing=off", "ringway::segment"));
        assert!(!selects("warn,ringway::segment::landing=debug", "ringway::transfer"));
    }
}
