//! Parses the filter of the log, which `RUST_LOG` or the key `log` gives.
//!
//! A filter is a list of directives with commas between them: `LEVEL`, `TARGET` or `TARGET=LEVEL`. The target of an
//! event is the path of the module that logs it.

use tracing_subscriber::filter::Targets;

/// Top-level modules of the library and the program.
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
        let (mut known, mut warnings) = (Vec::new(), Vec::new());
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
        Ok(Self { targets: targets.map(with_moved), warnings })
    }
}

/// Gives the present path of each moved module the level that the filter has for its former path.
fn with_moved(given: Targets) -> Targets {
    let mut entries: Vec<_> = given.iter().collect();
    // The most specific directive has to win. It comes last, because a later entry replaces one of the same target.
    entries.sort_by_key(|(name, _)| name.len());
    let mut all = given.clone();
    for (name, level) in entries {
        for (former, present) in MOVED.split_whitespace().filter_map(|pair| pair.split_once('=')) {
            let (former, present) = (format!("ringway::{former}"), format!("ringway::{present}"));
            // The directive covers the former path, and does not cover the present one.
            let is_above = former.starts_with(name) && !present.starts_with(name);
            all.extend(
                name.strip_prefix(&former).or(is_above.then_some("")).map(|rest| (present + rest, level)),
            );
        }
    }
    all.with_targets(&given)
}

/// Returns whether the target of a directive can select events. It selects those whose targets begin with it.
fn exists(name: &str) -> bool {
    let mut own = MODULES.split(' ').map(|module| format!("ringway::{module}::"));
    own.any(|module| module.starts_with(name) || name.starts_with(&module))
        || CRATES.iter().any(|other| name.starts_with(other))
}
