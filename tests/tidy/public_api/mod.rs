//! Checks that the public names are compatible with the released ones. `released_api.txt` lists those of Rust, and
//! `released_names.txt` the others (`names`). Only `scripts/released-names.sh` writes these lists.
//!
//! The tests of the Rust API fail in these cases:
//! - An item vanished or changed its signature.
//! - An exhaustive struct or enum got a field or a variant.
//! - A trait requires more of its implementations.
//! - The module `engine` got a name.
//! - Another addition is not in the list yet, so that nothing would notice its loss.
//!
//! The module `internal`, and items that only the feature `sim` makes public, are not part of the API.
//!
//! The other tests keep the documented part of the API small and complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

mod documented;
mod header;
mod listing;
mod names;
mod types;

use documented::Documented;
use listing::Listing;
use types::Document;

const RELEASED: &str = "tests/tidy/public_api/released_api.txt";
/// Number of names in `engine`. Programs import them with a glob, so a new one could collide with their own.
const ENGINE_NAMES: usize = 307;
/// Hidden names that a1e0b5a6 exports from `engine`, and that have moved to `internal`. They are not released.
const MOVED: &str = "Attributes HandOverDelay ImportWriter OfferedDirectory Outline ProcessGroup Shape WriterOffer \
    check_root cuts ignore_terminal_stops is_cut_file is_log_file raise_open_files sync_together walk_folders \
    walk_readable";
const NAMES_MAX: usize = 64;
const SHARD_METHODS_MAX: usize = 20;
const JSON: [&str; 5] = ["-Z", "unstable-options", "--output-format", "json", "--document-hidden-items"];

fn rustdoc() -> PathBuf {
    fs::canonicalize("tests/tidy/public_api/rustdoc.sh").expect("the script is beside this test")
}

fn parsed(json: &Path) -> Document {
    Document::new(&fs::read_to_string(json).expect("rustdoc wrote it"))
}

/// Description of this checkout's API, and its listing. Each takes seconds, so the tests share them.
static TODAY: LazyLock<Document> = LazyLock::new(|| {
    parsed(Path::new(&std::env::var_os("RINGWAY_API").expect("scripts/public-api.sh names the JSON")))
});
static LISTING: LazyLock<Listing> = LazyLock::new(|| Listing::new(&TODAY));

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "needs the JSON of rustdoc: scripts/public-api.sh"]
fn a_program_of_the_last_release_still_compiles() {
    let today = &*LISTING;
    let released = fs::read_to_string(RELEASED).expect("readable");
    assert!(released.lines().count() > 1000, "the whole API is listed");
    let broken = today.lacks(&released);
    assert!(broken.is_empty(), "released, and gone or changed since:\n{}", broken.join("\n"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "needs the JSON of rustdoc: scripts/public-api.sh"]
fn the_whole_api_is_listed_as_released() {
    let today = &*LISTING;
    are_listed(&today.facts, &crate::read(RELEASED).lines().map(|line| today.resolved(line)).collect());
}

#[track_caller]
fn are_listed(today: &BTreeSet<String>, released: &BTreeSet<String>) {
    let new: Vec<_> = today.difference(released).map(String::as_str).collect();
    assert!(
        new.is_empty(),
        "not listed; commit them, and run scripts/released-names.sh:\n{}",
        new.join("\n")
    );
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "needs the JSON of rustdoc: scripts/public-api.sh"]
fn the_module_engine_gets_no_new_name() {
    let (today, released) = (&*LISTING, crate::read(RELEASED));
    let names: BTreeSet<_> = today.facts.iter().filter_map(|fact| name_in_engine(fact)).collect();
    let listed: BTreeSet<_> = released.lines().filter_map(name_in_engine).collect();
    let new: Vec<_> = names.difference(&listed).collect();
    let advice = "export new names from the crate root, `admin`, `status` or `internal`";
    assert_eq!(names.len(), ENGINE_NAMES, "the names of `engine` are fixed; {advice}: {new:?}");
}

/// Returns the name in `engine` that a fact is about.
fn name_in_engine(fact: &str) -> Option<&str> {
    fact.split(' ').find_map(|word| word.strip_prefix("engine::")).map(crate::name_at)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "needs the JSON of rustdoc: scripts/public-api.sh"]
fn the_documented_api_is_small_and_has_no_gaps() {
    let documented = Documented::new(&TODAY);
    let (names, methods) = (documented.embedders_names(), documented.methods("Shard", false));
    println!("{} names, {} methods of Shard", names.len(), methods.len());
    crate::none(documented.gaps());
    assert!(names.contains(&"testing::TestCluster") && names.len() <= NAMES_MAX, "{names:?}");
    assert!(methods.contains("commit") && methods.len() <= SHARD_METHODS_MAX, "{methods:?}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "needs the JSON of rustdoc: scripts/public-api.sh"]
fn examples_and_manuals_use_the_documented_way_only() {
    let documented = Documented::new(&TODAY);
    let examples = crate::tree().into_iter().filter(|source| source.path.starts_with("examples/"));
    let manuals = ["", "docs", "docs/reference"].into_iter().flat_map(crate::pages);
    crate::none(examples.map(|source| (source.path, source.text)).chain(manuals).flat_map(|(path, text)| {
        documented.doubles_in(&text).into_iter().map(move |double| format!("{path}: {double}"))
    }));
}

#[test]
fn names_are_counted_and_gaps_and_doubles_are_found() {
    let document = document_of(
        "#[doc(hidden)] pub mod engine {
            pub struct Shard; pub struct Forgotten; pub struct Twice; #[doc(hidden)] pub struct Page;
            impl Shard {
                /// [`Self::apply`], [`String`]
                pub fn list(&self) -> Option<Page> { None }
                #[doc(hidden)] pub fn apply(&self, _: Page) {}
                #[doc(hidden)] pub fn find(&self) {}
            }
        }
        pub use engine::{Shard, Twice};
        pub mod admin { pub use crate::engine::Twice; }
        pub mod testing { pub enum Fault { Lost { page: crate::engine::Page } } }",
    );
    let documented = Documented::new(&document);
    assert_eq!(documented.embedders_names().len(), 5);
    assert_eq!(Vec::from_iter(documented.methods("Shard", false)), ["list"]);
    let gaps = [
        "Forgotten has no page",
        "Shard::list links to `Self::apply`",
        "Shard::list names Page",
        "admin::Twice has two pages",
        "testing::Fault::Lost::page names crate::engine::Page",
    ];
    assert_eq!(Vec::from_iter(documented.gaps()), gaps);
    let doubles = documented.doubles_in("use ringway::engine::Shard; one.apply(page); shard\n  .find()");
    assert_eq!(doubles, ["ringway::engine::", ".apply(", "shard.find("]);
    assert!(documented.doubles_in("shard.admin().apply(page); shard.list(); text.find('a')").is_empty());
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
    Listing::new(&document_of(source))
}

fn document_of(source: &str) -> Document {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("small.rs");
    fs::write(&path, source).expect("written");
    let mut command = Command::new(rustdoc());
    command.args(["--crate-type=lib", "--edition=2024"]).args(JSON).arg(&path).arg("-o").arg(dir.path());
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    parsed(&dir.path().join("small.json"))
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

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "writes the names of a commit to the lists: scripts/released-names.sh"]
fn write_lists() {
    let add = |list: &str, mut lines: BTreeSet<String>| {
        lines.extend(crate::read(list).lines().map(str::to_owned));
        fs::write(list, lines.into_iter().map(|line| line + "\n").collect::<String>()).expect("written");
    };
    let mut facts = LISTING.facts.clone();
    facts.retain(|fact| !MOVED.split_whitespace().any(|name| name_in_engine(fact) == Some(name)));
    add(RELEASED, facts);
    let sources = std::env::var_os("RELEASED_SOURCES").expect("the script names the sources");
    add(names::RELEASED, names::all(Path::new(&sources)));
}
