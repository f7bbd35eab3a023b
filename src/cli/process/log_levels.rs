//! Lists of modules and levels, as `RUST_LOG` and the key `log` have them.

use tracing_subscriber::filter::Targets;

/// Top-level modules of the library and the program.
const MODULES: &str = "auth broken capi cli cluster config daemon digest engine heap ids journal limits manifest \
    problems raft repair segment shard stats tail transfer transport uring wire";
/// Other crates that log.
const CRATES: [&str; 2] = ["openraft", "glommio"];
const EXAMPLE: &str = "such as `info` or `warn,ringway::raft=debug`";

/// Levels that a text selects.
pub(super) struct Levels {
    /// Filter of the log. `None` if the text selects nothing.
    pub(super) targets: Option<Targets>,
    /// Sentences about the words that were left out.
    pub(super) warnings: Vec<String>,
}

impl Levels {
    /// Parses a list. The library would take a word like `warning` for a module, and switch off all others.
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
        // The consensus library logs each of its steps, so it is off unless it is named.
        let consensus = if known.contains("openraft") { "" } else { "openraft=off," };
        let targets = (!known.is_empty()).then(|| parse(&format!("{consensus}{known}"))).transpose()?;
        Ok(Self { targets, warnings })
    }
}

/// Returns whether a name can select events. The filter compares the beginnings of names.
fn exists(name: &str) -> bool {
    let mut own = MODULES.split(' ').map(|module| format!("ringway::{module}::"));
    own.any(|module| module.starts_with(name) || name.starts_with(&module))
        || CRATES.iter().any(|other| name.starts_with(other))
}
