//! Checks that the public API is compatible with that of the last release, which `released.txt` lists.
//!
//! The test fails in these cases:
//! - An item vanished or changed its signature.
//! - An exhaustive struct or enum got a field or a variant.
//! - A trait requires more of its implementations.
//!
//! Compatible additions pass. Items that only the feature `sim` makes public are not part of the API.
//!
//! For a new release, `scripts/public-api.sh --write` writes the list again.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

mod listing;
mod types;

use listing::Listing;
use types::Document;

const RELEASED: &str = "tests/tidy/public_api/released.txt";
const JSON: [&str; 5] = ["-Z", "unstable-options", "--output-format", "json", "--document-hidden-items"];

fn rustdoc() -> PathBuf {
    fs::canonicalize("tests/tidy/public_api/rustdoc.sh").expect("the script is beside this test")
}

fn listed(json: &Path) -> Listing {
    Listing::new(&Document::new(&fs::read_to_string(json).expect("rustdoc wrote it")))
}

fn today() -> Listing {
    listed(Path::new(&std::env::var_os("RINGWAY_API").expect("scripts/public-api.sh names the JSON")))
}

#[test]
#[ignore = "needs the JSON of rustdoc: scripts/public-api.sh"]
fn a_program_of_the_last_release_still_compiles() {
    let today = today();
    let released = fs::read_to_string(RELEASED).expect("readable");
    assert!(released.lines().count() > 1000, "the whole API is listed");
    let broken = today.lacks(&released);
    assert!(broken.is_empty(), "released, and gone or changed since:\n{}", broken.join("\n"));
}

const BEFORE: &str = "
    pub mod a {
        pub struct Ask { pub time: u64 }
        impl Ask { pub fn twice(&self, of: Option<&str>) -> Self { let _ = of; Self { time: self.time * 2 } } }
        #[derive(Clone)] pub enum Way { Copy, Link { path: String } }
        #[non_exhaustive] pub enum Open { One }
        pub trait Files { fn freeze(&self) -> std::io::Result<Ask>; }
        pub const fn most() -> usize { 1 }
    }";

static FACTS_BEFORE: LazyLock<String> =
    LazyLock::new(|| of_source(BEFORE).facts.iter().map(|fact| format!("{fact}\n")).collect());

fn of_source(source: &str) -> Listing {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("small.rs");
    fs::write(&path, source).expect("written");
    let mut command = Command::new(rustdoc());
    command.args(["--crate-type=lib", "--edition=2024"]).args(JSON).arg(&path).arg("-o").arg(dir.path());
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    listed(&dir.path().join("small.json"))
}

/// Applies one replacement to the source of a small crate. Returns the facts of its API that no longer hold.
fn lost(from: &str, to: &str) -> Vec<&'static str> {
    assert!(BEFORE.contains(from), "{from}");
    of_source(&BEFORE.replacen(from, to, 1)).lacks(&FACTS_BEFORE)
}

#[test]
fn each_kind_of_break_is_found() {
    assert_eq!(lost("pub time: u64", "pub time: u64, pub more: u64"), ["exhaustive a::Ask: time"]);
    assert_eq!(lost("Copy,", "Copy, Move,"), ["exhaustive a::Way: Copy Link"]);
    assert_eq!(lost("path: String", "path: String, deep: bool"), ["exhaustive a::Way::Link: path"]);
    assert_eq!(
        lost("-> Self {", "-> Ask where Self: Send {"),
        ["fn a::Ask::twice(&Ask, Option<&str>) -> Ask"]
    );
    assert_eq!(lost("fn freeze", "fn thaw(&self); fn freeze"), ["required by a::Files: freeze"]);
    assert_eq!(lost("const fn", "fn"), ["const fn a::most"]);
    assert_eq!(lost("#[derive(Clone)]", ""), ["impl Clone for a::Way"]);
    assert_eq!(lost("pub enum Open", "enum Open").len(), 6);
}

#[test]
fn compatible_changes_pass() {
    let nothing: [&str; 0] = [];
    assert_eq!(lost("One", "One, Two"), nothing);
    assert_eq!(lost("fn freeze", "fn thaw(&self) {} fn freeze"), nothing);
    assert_eq!(lost("std::io::Result<Ask>", "Result<Ask, std::io::Error>"), nothing);
    assert_eq!(lost("pub const fn", "pub type Asked = Ask; pub fn new() {} pub const fn"), nothing);
    let renamed = "pub struct Options { pub time: u64 } pub type Ask = Options;";
    assert_eq!(lost("pub struct Ask { pub time: u64 }", renamed), nothing);
}

#[test]
#[ignore = "writes the listing of a release: scripts/public-api.sh --write"]
fn write_listing() {
    let facts = today().facts;
    fs::write(RELEASED, facts.into_iter().map(|fact| fact + "\n").collect::<String>()).expect("written");
}
