//! Paths that begin with `~`. A shell expands them; a configuration file, a service manager and `--option=~/x` do not.

use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};

/// Words of the refusal, after the path.
pub const NOT_EXPANDED: &str =
    "a path: only `~/` at its start is expanded, and $HOME has to be set; write the directory in full";

/// Replaces `~` at the start of a path by the home directory. A path that exists as written stays as it is. `base` is
/// the directory that relative paths belong to.
///
/// Returns none for what only a shell expands: `~user`, `$HOME` and other variables, and `~` without a home.
pub fn expand(base: &Path, given: &Path, home: Option<OsString>) -> Option<PathBuf> {
    let Some(Component::Normal(first)) = given.components().next() else { return Some(given.to_owned()) };
    let first = first.to_str().unwrap_or_default();
    if !first.starts_with(['~', '$']) || base.join(given).symlink_metadata().is_ok() {
        return Some(given.to_owned());
    }
    let home = home.map(PathBuf::from).filter(|home| first == "~" && home.is_absolute())?;
    let rest = given.strip_prefix("~").ok()?;
    Some(home.join(rest).components().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tilde_is_the_home_directory_unless_the_path_exists() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::create_dir_all(dir.path().join("~/there")).expect("made");
        let of = |given: &str, home: Option<&str>| {
            let expanded = expand(dir.path(), Path::new(given), home.map(OsString::from));
            expanded.map(|path| path.to_str().expect("utf-8").to_owned())
        };
        let some = |path: &str| Some(path.to_owned());
        for (given, home, expected) in [
            ("~/ringway", Some("/home/u"), some("/home/u/ringway")),
            ("~", Some("/home/u"), some("~")),
            ("~/there", Some("/home/u"), some("~/there")),
            ("~/ringway", None, None),
            ("~/ringway", Some("relative"), None),
            ("~other/ringway", Some("/home/u"), None),
            ("$HOME/ringway", Some("/home/u"), None),
            ("data/~", Some("/home/u"), some("data/~")),
            ("./~x", Some("/home/u"), some("./~x")),
            ("/data/x", None, some("/data/x")),
        ] {
            assert_eq!(of(given, home), expected, "{given:?} with {home:?}");
        }
    }
}
