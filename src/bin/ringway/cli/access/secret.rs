//! `ringway secret new`, and the files of secrets and tokens that the other commands read and write.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::Subcommand;
use ringway::internal::text;
use ringway::internal::{create_flushed, replace_durably};
use serde::Serialize;

use crate::cli::process::exit::{Failure, at};
use crate::cli::process::output::{Output, print};
pub(crate) use crate::daemon::access::secret::{read, read_private, read_with_token};

/// Beginning of a token of `ringway token`.
pub(crate) const TOKEN_START: &str = "ringway.";

/// `ringway secret`.
#[derive(Subcommand, Debug)]
pub(crate) enum SecretCommand {
    /// Write a new random secret to a file that only its owner can read.
    New {
        /// File to create; an existing file is never overwritten.
        file: PathBuf,
    },
}

#[derive(Serialize)]
struct Made {
    secret_file: String,
}

pub(crate) fn run(file: &Path, output: Output) -> Result<(), Failure> {
    new(file)?;
    let made = Made { secret_file: file.display().to_string() };
    print(output, &made, |out| writeln!(out, "created secret: {}", made.secret_file))
}

/// Writes a new secret. An existing file is never overwritten.
pub(crate) fn new(path: &Path) -> Result<(), Failure> {
    let mut random = [0; 32];
    read_random(&mut random)?;
    let text = hex::encode(random) + "\n";
    create_flushed(path, text.as_bytes(), 0o600).map_err(|error| {
        match error.kind() == io::ErrorKind::AlreadyExists {
            true => Failure::failed("the file exists and is kept; choose another name").at(path.display()),
            false => at(path)(error),
        }
    })
}

/// Replaces a file durably by one that only its owner can read.
pub(crate) fn write_private(path: &Path, text: &str) -> Result<(), Failure> {
    replace_durably(path, text.as_bytes(), 0o600).map_err(at(path))
}

/// Reads the token for an admin endpoint from a file that has one, or that has the secret from which it is derived.
pub(crate) fn read_token(path: &Path) -> Result<String, Failure> {
    let saved = read_private("secret or token", path)?;
    let text = text::decode(&saved).lossy;
    if text.starts_with(TOKEN_START) { Ok(text.trim().to_owned()) } else { Ok(read_with_token(path)?.1) }
}

/// Fills `out` with random bytes.
pub(crate) fn read_random(out: &mut [u8]) -> io::Result<()> {
    const SOURCE: &str = "/dev/urandom";
    let unread = |error: io::Error| io::Error::new(error.kind(), format!("{SOURCE}: {error}"));
    File::open(SOURCE).and_then(|mut file| file.read_exact(out)).map_err(unread)
}
