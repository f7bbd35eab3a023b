//! The program `ringway`: the commands, on top of the library's public modules and `internal`.

mod cli;

use ringway::internal::{daemon, s3};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    s3::return_memory_by(|| mimalloc::collect(true));
    cli::main()
}
