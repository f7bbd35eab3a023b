//! Event log of a run as a rolling digest. `TRACE=1` prints it line by line.
//!
//! Two runs of one seed must have the same digest. If they differ, compare their traces: the first different line shows
//! where a source of chance outside of the seed had an effect.

use std::fmt::Write as _;

use ringway::{Nanos, NodeId};

/// Event log of a run.
#[derive(Debug)]
pub struct Trace {
    digest: u64,
    events: u64,
    print: bool,
}

/// Returns a fast digest of bytes. It detects accidental changes, not deliberate ones.
#[must_use]
pub fn hash(bytes: &[u8]) -> u64 {
    let mut state = 0xcbf2_9ce4_8422_2325_u64 ^ bytes.len() as u64;
    let (words, rest) = bytes.as_chunks();
    for word in words {
        state = mix(state, u64::from_le_bytes(*word));
    }
    for byte in rest {
        state = mix(state, u64::from(*byte));
    }
    state
}

fn mix(state: u64, word: u64) -> u64 {
    (state ^ word).wrapping_mul(0x9fb2_1c65_1e98_df25).rotate_left(29)
}

impl Trace {
    /// Returns an empty log. It is printed if the environment sets `TRACE=1`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let print = std::env::var_os("TRACE").is_some_and(|value| value != "0");
        Self { digest: mix(0, seed), events: 0, print }
    }

    /// Adds one event of a node, with its numbers.
    pub fn note(&mut self, now: Nanos, node: NodeId, what: &str, numbers: &[u64]) {
        self.events += 1;
        self.digest = mix(mix(self.digest, now.0), node.0);
        self.digest = mix(self.digest, hash(what.as_bytes()));
        for number in numbers {
            self.digest = mix(self.digest, *number);
        }
        if self.print {
            let mut line = format!("{:>14} n{} {what}", now.0, node.0);
            for number in numbers {
                let _infallible = write!(line, " {number}");
            }
            eprintln!("{line}");
        }
    }

    /// Returns the digest of all events so far.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the number of events.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.events
    }
}
