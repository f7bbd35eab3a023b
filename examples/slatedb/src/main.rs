//! SlateDB, unchanged, on three processes. Each process has a node of Ringway, and can become the database's writer.
//!
//! ```sh
//! cargo run -p ringway-slatedb-example -- kills 3
//! cargo run --release -p ringway-slatedb-example -- bench
//! ```
//!
//! `node.rs` has all that an embedder needs. The other files start the processes and give them commands. The data lie
//! below `TMPDIR`. `scripts/bench-slatedb.sh` uses this program to compare Ringway with MinIO.

mod bench;
mod compare;
mod kills;
mod node;
mod processes;

use std::process::ExitCode;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn run(arguments: &[&str]) -> Result {
    match arguments {
        ["kills", rounds] => kills::run(rounds.parse()?),
        ["bench"] => bench::run(),
        ["s3", endpoint, bucket] => compare::run_on_s3(endpoint, bucket),
        ["node", id, root, addresses @ ..] => node::run(id.parse()?, root.as_ref(), addresses),
        _ => Err("usage: ringway-slatedb-example kills ROUNDS | bench".into()),
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Err(error) = run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{error}");
    ExitCode::FAILURE
}
