//! Runs a scene that returns what its checkers found, with the seeds that `support::seeds` selects.

use std::panic::{AssertUnwindSafe, catch_unwind};

use support::seeds::Seeds;

use super::checks::Found;

/// Extent of a campaign that has passed.
pub struct Ran {
    /// Number of seeds that ran.
    pub count: u64,
    /// Whether enough seeds ran for the assertions about their sums.
    pub is_complete: bool,
}

/// Checks that the scene passes with each selected seed, and reports all seeds that fail.
///
/// With LOG set, the product's log goes to standard error.
pub fn campaign(seeds: Seeds, scene: impl Fn(u64) -> Result<(), Found>) -> Ran {
    #[cfg(feature = "daemon")]
    if std::env::var_os("LOG").is_some() {
        let log = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_ansi(false);
        let _set_before = log.with_writer(std::io::stderr).try_init();
    }
    let mut failed = Vec::new();
    let mut count = 0;
    for seed in &seeds {
        count += 1;
        let why = match catch_unwind(AssertUnwindSafe(|| scene(seed))) {
            Ok(Ok(())) => continue,
            Ok(Err(found)) => format!("{}: {}", found.checker, found.what),
            Err(_) => "a panic, printed above".to_owned(),
        };
        eprintln!("seed {seed} fails: {why}\nreplay: {}", seeds.replay_command(seed));
        failed.push(seed);
    }
    eprintln!("{count} seeds");
    assert!(failed.is_empty(), "seeds {failed:?} fail");
    Ran { count, is_complete: seeds.is_complete() }
}
