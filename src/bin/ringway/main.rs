//! The program `ringway`. It uses the library's public modules, and `internal`. The folders are layers, from the bottom
//! up:
//!
//! 1. `s3` serves the objects to clients of S3.
//! 2. `daemon` is the node as a process: its configuration file, its admin endpoint and its background jobs.
//! 3. `cli` has the commands.

mod cli;
mod daemon;
mod embedded;
mod s3;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    cli::main()
}
