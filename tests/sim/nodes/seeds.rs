//! Seeds of a campaign: the default range of a test, or the seeds that the environment names.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::checks::Found;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

/// Runs one of `parts` equal parts of the seeds, and reports all seeds that fail. Returns the number of seeds that ran.
///
/// The seeds are 1 to `seeds`, FIRST_SEED to SEEDS, or SEED alone. With LOG set, the product's log goes to standard
/// error.
pub fn campaign(seeds: u64, (part, parts): (u64, u64), run: impl Fn(u64) -> Result<(), Found>) -> u64 {
    #[cfg(feature = "daemon")]
    if std::env::var_os("LOG").is_some() {
        let log = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_ansi(false);
        let _set_before = log.with_writer(std::io::stderr).try_init();
    }
    let range = number("FIRST_SEED").unwrap_or(1)..=number("SEEDS").unwrap_or(seeds);
    let range = number("SEED").map_or(range, |seed| seed..=seed);
    let mut failed = Vec::new();
    let mut count = 0;
    for seed in range.filter(|seed| seed % parts == part) {
        count += 1;
        let why = match catch_unwind(AssertUnwindSafe(|| run(seed))) {
            Ok(Ok(())) => continue,
            Ok(Err(found)) => format!("{}: {}", found.checker, found.what),
            Err(_) => "a panic, printed above".to_owned(),
        };
        eprintln!("SEED={seed} fails: {why}");
        failed.push(seed);
    }
    eprintln!("{count} seeds");
    assert!(failed.is_empty(), "seeds {failed:?} fail; SEED=n replays one");
    count
}
