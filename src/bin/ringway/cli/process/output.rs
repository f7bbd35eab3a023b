//! Standard output: text for people, or one JSON document with a `version` field.

use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use clap::ValueEnum;
use serde::Serialize;

use super::exit::Failure;
use crate::daemon::Document;

/// Time for which a server waits until standard output takes its first line.
const ANNOUNCE_TIME: Duration = Duration::from_secs(3);

/// How results are written.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Output {
    /// For people.
    #[default]
    Text,
    /// One JSON document with a `version` field.
    Json,
}

/// Prints a result in the requested format.
pub(crate) fn print<T: Serialize>(
    output: Output,
    body: &T,
    text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), Failure> {
    write(|out| render(out, output, body, text))
}

/// Closes standard output to other users if it is a file. A command calls this before it makes or prints a secret,
/// because a shell creates the file of `>FILE` for all to read.
pub(crate) fn make_private() -> Result<(), Failure> {
    let close = || {
        let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let facts = file.metadata()?;
        if facts.is_file() && facts.permissions().mode() & 0o077 != 0 {
            file.set_permissions(Permissions::from_mode(0o600))?;
        }
        io::Result::Ok(())
    };
    close().map_err(|error| {
        Failure::failed(format!(
            "other users could read the secret in the file of standard output, whose mode cannot be changed: \
             {error}; create the file with `umask 077`"
        ))
    })
}

/// Prints the line with which a server begins. If the reader has stalled, the server goes on, and the line comes later.
/// Standard output is often a part of the log, so its failure does not stop the server either.
pub(crate) fn announce<T: Serialize>(output: Output, body: &T, text: &str) {
    if let Err(failure) = print_in_background(output, body, text) {
        tracing::warn!("{text}, and cannot print that: {}", failure.message);
    }
}

fn print_in_background<T: Serialize>(output: Output, body: &T, text: &str) -> Result<(), Failure> {
    let mut line = Vec::new();
    render(&mut line, output, body, |out| writeln!(out, "{text}"))?;
    let (done, printed) = mpsc::channel();
    let print = move || drop(done.send(write(|out| out.write_all(&line))));
    thread::Builder::new().name("ringway-stdout".to_owned()).spawn(print)?;
    printed.recv_timeout(ANNOUNCE_TIME).unwrap_or_else(|_| {
        tracing::warn!("standard output is not read; the line with the address waits for its reader");
        Ok(())
    })
}

fn render<T: Serialize>(
    out: &mut dyn Write,
    output: Output,
    body: &T,
    text: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    match output {
        Output::Text => text(&mut InOrder(out)),
        Output::Json => serde_json::to_writer(&mut *out, &Document::of(body))
            .map_err(io::Error::from)
            .and_then(|()| writeln!(out)),
    }
}

/// Writer that passes texts through `in_order`. `write!` never splits a character between two calls.
pub(super) struct InOrder<W>(pub(super) W);

impl<W: Write> Write for InOrder<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match str::from_utf8(bytes) {
            Ok(text) if !text.is_ascii() => self.0.write_all(in_order(text).as_bytes()).map(|()| bytes.len()),
            Ok(_) | Err(_) => self.0.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Escapes the characters with which a path could reorder or break the line that shows it.
fn in_order(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => shown.extend(letter.escape_unicode()),
            _ => shown.push(letter),
        }
    }
    shown
}

/// Writes to standard output. A closed pipe is not a failure, but a full disk is.
pub(crate) fn write(text: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match text(&mut out).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Failure::from(error).at("standard output"))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Returns a number with the name of the thing counted. The name gets an `s` unless the number is 1.
pub(crate) fn count(number: impl Into<u128>, name: &str) -> String {
    let number = number.into();
    format!("{number} {name}{}", if number == 1 { "" } else { "s" })
}

/// Returns a number of bytes in binary units, for people.
pub(crate) fn bytes(count: u64) -> String {
    indicatif::HumanBytes(count).to_string()
}

/// Returns a path as a shell reads it back: in quotes if it has more than letters, digits and a few signs.
pub(crate) fn shell_word(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "/._-+@%:,=".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        text
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Returns a text with its control characters escaped.
pub(crate) fn shown(text: &str) -> String {
    let escaped =
        |letter: char| if letter.is_control() { letter.escape_default().to_string() } else { letter.into() };
    text.chars().map(escaped).collect()
}

/// Returns numbers with commas between them.
pub(crate) fn list(nodes: &[u64]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_of_one_is_singular() {
        assert_eq!([0_u32, 1, 2].map(|number| count(number, "node")), ["0 nodes", "1 node", "2 nodes"]);
    }

    #[test]
    fn a_path_is_quoted_when_a_shell_would_split_it() {
        let cases = [
            ("/a/b-1.toml", "/a/b-1.toml"),
            ("/my root/x", "'/my root/x'"),
            ("it's", r"'it'\''s'"),
            ("", "''"),
        ];
        for (path, word) in cases {
            assert_eq!(shell_word(Path::new(path)), word);
        }
    }
}
