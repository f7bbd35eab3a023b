//! Selects the files for node 1 and their shards. The files come from a directory or from the sample.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use ring::digest::{SHA256, digest};
use ringway::admin::directory::{SkipReason, Skipped};
use ringway::internal::{Found, walk};

use super::sample::Sample;
use crate::cli::process::exit::{Exit, Failure, at};

/// File to copy into node 1.
pub(super) struct Item {
    pub(super) shard: u32,
    /// Path relative to the imported directory, and to the shard's directory.
    pub(super) path: String,
    pub(super) bytes: u64,
    pub(super) modified: SystemTime,
    pub(super) content: Content,
}

/// Source of a file's content.
pub(super) enum Content {
    /// File found below the directory.
    File(Arc<Path>, Found),
    Sample(Sample),
}

/// Returns the shard of a path: the first eight bytes of the path's SHA-256, big-endian, modulo the number of shards.
/// The function must never change, because existing roots depend on it.
pub(super) fn shard_of(path: &str, shards: u32) -> u32 {
    let hash = digest(&SHA256, path.as_bytes());
    let first = hash.as_ref().first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
    u32::try_from(first % u64::from(shards)).expect("below the number of shards")
}

/// Refuses a directory that cannot be imported into the root. The check runs before the root is created.
pub(super) fn check(dir: &Path, root: &Path) -> Result<(), Failure> {
    let at = at(dir);
    let dir = fs::canonicalize(dir).map_err(at)?;
    fs::read_dir(&dir).map_err(at)?;
    refuse_root_inside(&dir, &resolved(root)?)
}

fn refuse_root_inside(dir: &Path, root: &Path) -> Result<(), Failure> {
    if !root.starts_with(dir) {
        return Ok(());
    }
    let why = format!(
        "the root {} is inside {}, which is to be imported or watched",
        root.display(),
        dir.display()
    );
    Err(Failure::new(Exit::Usage, why))
}

/// Resolves the links of a path that need not exist yet. The part that does not exist stays as it is.
fn resolved(path: &Path) -> Result<PathBuf, Failure> {
    let path = std::path::absolute(path).map_err(at(path))?;
    let found = path.ancestors().find_map(|part| Some((fs::canonicalize(part).ok()?, part)));
    let (there, part) = found.unwrap_or((PathBuf::from("/"), Path::new("/")));
    Ok(path.strip_prefix(part).map_or_else(|_| there.clone(), |rest| there.join(rest)))
}

/// Returns the files of a directory, and the entries that are not imported. The log names each of them.
pub(super) fn directory(dir: &Path, root: &Path, shards: u32) -> Result<(Vec<Item>, Vec<Skipped>), Failure> {
    let dir = fs::canonicalize(dir).map_err(at(dir))?;
    refuse_root_inside(&dir, root)?;
    let found = walk(&dir)?;
    for skipped in &found.skipped {
        tracing::warn!(path = skipped.path, why = %skipped.why, "not imported");
    }
    let dir: Arc<Path> = dir.into();
    let item = |found: Found| Item {
        shard: shard_of(&found.path, shards),
        path: found.path.clone(),
        bytes: found.facts.bytes,
        modified: found.facts.modified_at(),
        content: Content::File(Arc::clone(&dir), found),
    };
    Ok((found.files.into_iter().map(item).collect(), found.skipped))
}

/// Fails if the import lacks files or folders. Links and special files are none.
pub(super) fn check_whole(skipped: &[Skipped]) -> Result<(), Failure> {
    let mut lacking = skipped.iter().filter(|one| one.why == SkipReason::Name);
    let Some(first) = lacking.next() else { return Ok(()) };
    let why = format!(
        "the import lacks {} and {} more, because a shard cannot have such names; rename them, and import again",
        first.path,
        lacking.count()
    );
    Err(Failure::new(Exit::Incomplete, why))
}

/// Returns the files of the sample.
pub(super) fn sample(shards: u32) -> Vec<Item> {
    let item = |sample: Sample| Item {
        shard: shard_of(&sample.path(), shards),
        path: sample.path(),
        bytes: sample.bytes(),
        modified: sample.modified(),
        content: Content::Sample(sample),
    };
    Sample::all().map(item).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_missing_root_inside_the_imported_directory_is_detected() {
        let dir = tempfile::tempdir().expect("a directory");
        let source = dir.path().join("source");
        let link = dir.path().join("link");
        fs::create_dir(&source).expect("made");
        symlink(&source, &link).expect("made");
        for inside in ["new", "new/deeper", ""] {
            for way in [&source, &link] {
                let failure = check(&source, &way.join(inside)).expect_err("inside");
                assert_eq!(failure.exit, Exit::Usage, "{failure:?}");
            }
        }
        check(&source, &dir.path().join("source-too")).expect("beside it");
        let failure = check(&dir.path().join("none"), &dir.path().join("root")).expect_err("not there");
        assert!(failure.message.contains("none"), "{failure:?}");
    }

    #[test]
    fn a_path_keeps_its_shard_for_ever_and_every_shard_gets_its_part() {
        // The output of `printf a/b | sha256sum` begins with c14cddc033f64b9d.
        assert_eq!(
            shard_of("a/b", u32::MAX),
            u32::try_from(0xc14c_ddc0_33f6_4b9d % u64::from(u32::MAX)).expect("below")
        );
        let mut counts = [0; 4];
        for index in 0..1000 {
            counts[usize::try_from(shard_of(&format!("small/{index}"), 4)).expect("small")] += 1;
        }
        assert!(counts.iter().all(|count| (200..300).contains(count)), "{counts:?}");
    }
}
