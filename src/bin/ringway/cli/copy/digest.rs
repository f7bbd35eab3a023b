//! `ringway digest`: prints the digests of files.

use std::fs;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use clap::Args;
use ringway::admin::host::{flat_digest, tree_digest};
use serde::Serialize;

use crate::cli::process::exit::Failure;
use crate::cli::process::output::{self, Output};

/// Name of the folder in which a pull stores its state.
const PRIVATE: &str = ".ringway";

/// `ringway digest`.
#[derive(Args, Debug)]
pub(crate) struct Digest {
    /// Files, or directories with all of their files.
    #[arg(required = true)]
    paths: Vec<PathBuf>,
    /// Print plain SHA-256 as `sha256sum` does, not the root of the digest tree.
    #[arg(long)]
    flat: bool,
}

#[derive(Serialize)]
struct FileDigests {
    digests: Vec<FileDigest>,
}

#[derive(Serialize)]
struct FileDigest {
    path: String,
    digest: String,
    kind: &'static str,
    bytes: u64,
    /// Path as the system returned it. `path` is its text for JSON, which cannot hold arbitrary bytes.
    #[serde(skip)]
    name: PathBuf,
}

/// Prints the digests of all readable files. If some files cannot be read, the command names them at the end and fails.
pub(crate) fn run(args: &Digest, output: Output) -> Result<(), Failure> {
    let mut files = Vec::new();
    let mut failures = Vec::new();
    for path in &args.paths {
        collect(path, &mut files, &mut failures);
    }
    let mut digests = Vec::new();
    for name in files {
        let read = if args.flat { flat_digest(&name) } else { tree_digest(&name) };
        let kind = if args.flat { "sha256" } else { "tree" };
        let path = name.display().to_string();
        match read {
            Ok((digest, bytes)) => {
                digests.push(FileDigest { path, digest: digest.to_string(), kind, bytes, name });
            }
            Err(error) => failures.push(Failure::from(error).at(path)),
        }
    }
    let report = FileDigests { digests };
    output::print(output, &report, |out| {
        report
            .digests
            .iter()
            .try_for_each(|line| write_line(out, &line.digest, line.name.as_os_str().as_bytes()))
    })?;
    let lines: Vec<_> = failures.iter().map(|failure| failure.message.clone()).collect();
    failures.into_iter().next().map_or(Ok(()), |first| Err(first.with_message(lines.join("\nringway: "))))
}

/// Writes a line in the format of sha256sum, with the name byte for byte. If the name contains a line break or a
/// backslash, these are escaped, and the line begins with a backslash.
fn write_line(out: &mut dyn Write, digest: &str, name: &[u8]) -> io::Result<()> {
    let escaped = |byte: &u8| match byte {
        b'\n' => b"\\n".to_vec(),
        b'\r' => b"\\r".to_vec(),
        b'\\' => b"\\\\".to_vec(),
        other => vec![*other],
    };
    let text: Vec<u8> = name.iter().flat_map(escaped).collect();
    let mark = if text == name { "" } else { "\\" };
    write!(out, "{mark}{digest}  ")?;
    out.write_all(&text)?;
    writeln!(out)
}

/// Adds the file `path`, or all regular files below the directory `path`, in the order of their names. Links in the
/// directory are not followed, and folders named `.ringway` are left out.
fn collect(path: &Path, files: &mut Vec<PathBuf>, failures: &mut Vec<Failure>) {
    match below(path) {
        Ok(None) => files.push(path.to_owned()),
        Ok(Some(inside)) => inside.iter().for_each(|path| collect(path, files, failures)),
        Err(error) => failures.push(Failure::from(error).at(path.display())),
    }
}

/// Returns the files and directories in a directory, without links. Returns `None` if the path is not a directory.
fn below(path: &Path) -> io::Result<Option<Vec<PathBuf>>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(None);
    }
    let mut entries = fs::read_dir(path)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    let mut inside = Vec::new();
    for entry in entries {
        let kind = entry.file_type()?;
        // The private state of a pull exists at one end only, so it would make the two ends differ.
        if (kind.is_file() || kind.is_dir()) && entry.file_name() != PRIVATE {
            inside.push(entry.path());
        }
    }
    Ok(Some(inside))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_private_folder_of_a_pull_is_not_digested() {
        let dir = tempfile::tempdir().expect("a directory");
        for folder in [".ringway", "sub"] {
            fs::create_dir(dir.path().join(folder)).expect("made");
            fs::write(dir.path().join(folder).join("file"), "").expect("written");
        }
        let mut files = Vec::new();
        let mut failures = Vec::new();
        collect(dir.path(), &mut files, &mut failures);
        assert_eq!((files, failures.len()), (vec![dir.path().join("sub/file")], 0));
    }

    #[test]
    fn a_name_is_written_as_sha256sum_writes_it() {
        let line = |name: &[u8]| {
            let mut out = Vec::new();
            write_line(&mut out, "d1", name).expect("memory");
            out
        };
        assert_eq!(line(b"a b"), b"d1  a b\n");
        assert_eq!(line(b"\xff"), b"d1  \xff\n");
        assert_eq!(line(b"a\nb"), b"\\d1  a\\nb\n");
        assert_eq!(line(b"a\r\\"), b"\\d1  a\\r\\\\\n");
    }
}
