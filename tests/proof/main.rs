//! Checks the safety of Ringway on real processes, disks and connections. `scripts/prove.sh` runs this program, and
//! docs/internals/proof.md describes the run.
//!
//! The driver (`faults`, `cluster`) starts this program again for each node (`node`, `clients`, `objects`, `journal`).
//! The nodes send their calls as `notes`. `history` checks the calls, and `copies` the files on the disks and in the
//! backups.
//!
//! Before that, `moves` cuts the power under the `movers`: pulls, imports, cuts, backups and restores.
//!
//! A second cluster runs the program `ringway`. The clients in `s3` call its `endpoints` from the driver.
//!
//! `scripts/rehearse.sh` runs the `rehearsal`. There these clients reach nodes with default settings by a `balancer`.

mod balancer;
#[path = "../support/calls.rs"]
mod calls;
mod clients;
mod cluster;
mod copies;
mod disk;
mod endpoints;
mod faults;
mod history;
mod host;
mod journal;
mod movers;
mod moves;
mod network;
mod node;
mod notes;
mod objects;
mod rehearsal;
mod s3;

use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;
use std::{env, fs};

use history::{Evidence, Shared};
use notes::now;

use support::chance::Chance;

const USAGE: &str =
    "usage: scripts/prove.sh [--calls 100000] [--faults 200] [--power-cuts 50] [--pulls 3] [--seed N]
    [--older BINARY] [--broken flushes|barrier] [--only library|s3] [--dir DIR]";

/// Part of a run. Each part has its own cluster, directory and history.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The commands that move many files, and nodes that embed the library.
    Library,
    /// Nodes that run the program `ringway`, with its endpoint for S3.
    S3,
}

/// Settings of a run.
struct Options {
    /// Least number of answered calls.
    calls: u64,
    faults: u64,
    /// Number of power cuts among the faults.
    power_cuts: u64,
    /// Number of runs of each command that moves files, on each file system.
    pulls: u64,
    seed: u64,
    /// Program of the last release, with which the cluster begins.
    older: Option<PathBuf>,
    /// Fault of the product that the run has to find.
    broken: Option<String>,
    parts: Vec<Part>,
    /// Directory in which the run creates its own one.
    dir: PathBuf,
}

impl Options {
    fn parse(args: &[String]) -> Result<Self, String> {
        let (seed, dir) = (now() % 1_000_000, env::temp_dir());
        let mut options = Self {
            calls: 100_000,
            faults: 200,
            power_cuts: 50,
            pulls: 3,
            seed,
            older: None,
            broken: None,
            parts: vec![Part::Library, Part::S3],
            dir,
        };
        for pair in args.chunks(2) {
            let [flag, value] = pair else {
                return Err(format!("{} is unknown, or lacks its value", pair[0]));
            };
            let number = || value.parse().map_err(|_| format!("{flag} takes a number, not {value}"));
            let path = || fs::canonicalize(value).map_err(|error| format!("{flag} {value}: {error}"));
            match flag.as_str() {
                "--calls" => options.calls = number()?,
                "--faults" => options.faults = number()?,
                "--power-cuts" => options.power_cuts = number()?,
                "--pulls" => options.pulls = number()?,
                "--seed" => options.seed = number()?,
                "--older" => options.older = Some(path()?),
                "--dir" => options.dir = path()?,
                "--only" if value == "library" => options.parts = vec![Part::Library],
                "--only" if value == "s3" => options.parts = vec![Part::S3],
                "--broken" if ["flushes", "barrier"].contains(&value.as_str()) => {
                    options.broken = Some(value.clone());
                }
                _ => return Err(format!("{flag} {value} is unknown")),
            }
        }
        if !(1..=options.faults).contains(&options.power_cuts) {
            return Err("--power-cuts must be at least 1, and at most --faults".to_owned());
        }
        Ok(options)
    }
}

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    if let [role, number, has_journal, dir] = &args[..]
        && role == "node"
    {
        node::run(number.parse().expect("the number of a node"), Path::new(dir), has_journal == "true");
        return ExitCode::SUCCESS;
    }
    if args.first().is_some_and(|role| role == "rehearse") {
        return rehearsal::main(&args);
    }
    let options = Options::parse(&args).map_err(|why| format!("{why}\n{USAGE}"));
    match options.and_then(|options| host::isolate(&args, &host::TOOLS).map(|()| options)) {
        Ok(options) => prove(&options),
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}

fn prove(options: &Options) -> ExitCode {
    let dir = tempfile::Builder::new().prefix("ringway-proof-").tempdir_in(&options.dir);
    let dir = dir.expect("--dir is writable").keep();
    println!("seed {}, in {}", options.seed, dir.display());
    let mut parts = options.parts.iter();
    let is_passed = match options.broken {
        Some(_) => parts.any(|part| run_part(*part, options, &dir).lock().shows_fault()),
        None => parts.all(|part| run_part(*part, options, &dir).lock().findings.is_empty()),
    };
    match (&options.broken, is_passed) {
        (None, true) => println!("passed"),
        (Some(broken), true) => println!("the build without {broken} has failed, as it must"),
        (None, false) => println!("FAILED: seed {}; the evidence is in {}", options.seed, dir.display()),
        (Some(broken), false) => {
            println!("FAILED: no call or file shows the lack of {broken}: {}", dir.display())
        }
    }
    if !is_passed {
        return ExitCode::FAILURE;
    }
    fs::remove_dir_all(dir).expect("the directory of the run");
    ExitCode::SUCCESS
}

/// Runs a part, and prints its table. A part that passes removes its directory, which makes space for the next one.
fn run_part(part: Part, options: &Options, dir: &Path) -> Shared {
    let name = if part == Part::S3 { "s3" } else { "library" };
    let (dir, began) = (dir.join(name), Instant::now());
    println!("part {name}");
    fs::create_dir(&dir).expect("a new folder");
    host::mount_live(&dir);
    let (history, mut chance) = (Shared::new(&dir), Chance(options.seed));
    // The history is checked after a failed step too, because it may show the cause.
    let step = |name: &str, run: &mut dyn FnMut()| {
        if panic::catch_unwind(AssertUnwindSafe(run)).is_err() {
            history.lock().find(Evidence::Run, format!("{name} did not reach its end; the reason is above"));
        }
    };
    match part {
        Part::Library => {
            step("the run of the moves", &mut || moves::run(options, &dir, &history, &mut chance));
            step("the run of the cluster", &mut || faults::run(options, &dir, &history, &mut chance));
            history.lock().check();
        }
        Part::S3 => {
            step("the run of S3", &mut || faults::run_s3(options, &dir, &history, &mut chance));
            s3::check(&mut history.lock());
        }
    }
    history.lock().print();
    println!("{:>8}  seconds", began.elapsed().as_secs());
    host::unmount_live(&dir);
    if options.broken.is_none() && history.lock().findings.is_empty() {
        fs::remove_dir_all(dir).expect("the directory of the part");
    }
    history
}
