//! Keeps the documented part of the Rust API small and complete, and the C header compatible with the released one.
//!
//! The module `internal`, and items that only the feature `sim` makes public, are not part of the API. No name
//! has two paths, also not by `internal`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

mod documented;
mod header;
mod types;

use documented::Documented;
use types::Document;

const NAMES_MAX: usize = 74;
const SHARD_METHODS_MAX: usize = 21;
const JSON: [&str; 5] = ["-Z", "unstable-options", "--output-format", "json", "--document-hidden-items"];

fn rustdoc() -> PathBuf {
    fs::canonicalize("tests/tidy/public_api/rustdoc.sh").expect("the script is beside this test")
}

fn parsed(json: &Path) -> Document {
    Document::new(&fs::read_to_string(json).expect("rustdoc wrote it"))
}

/// Description of this checkout's API. Parsing takes seconds, so the tests share it.
static TODAY: LazyLock<Document> = LazyLock::new(|| {
    parsed(Path::new(&std::env::var_os("RINGWAY_API").expect("scripts/public-api.sh names the JSON")))
});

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
        "mod inner {
            pub struct Shard; pub struct Twice; pub struct Page;
            impl Shard {
                /// [`Self::apply`], [`String`]
                pub fn list(&self) -> Option<Page> { None }
                #[doc(hidden)] pub fn apply(&self, _: Page) {}
                #[doc(hidden)] pub fn find(&self) {}
            }
        }
        pub use inner::{Shard, Twice};
        #[doc(hidden)] pub mod internal { pub use crate::inner::{Page, Shard}; }
        #[doc(hidden)] pub mod ids { pub struct Forgotten; }
        pub mod admin { pub use crate::inner::Twice; }
        pub mod testing { pub enum Fault { Lost { page: crate::inner::Page } } }",
    );
    let documented = Documented::new(&document);
    assert_eq!(documented.embedders_names().len(), 5);
    assert_eq!(Vec::from_iter(documented.methods("Shard", false)), ["list"]);
    let gaps = [
        "Shard::list links to `Self::apply`",
        "Shard::list names Page",
        "admin::Twice is also Twice",
        "ids is hidden outside of `internal`",
        "ids::Forgotten is hidden outside of `internal`",
        "internal::Shard is also Shard",
        "testing::Fault::Lost::page names crate::inner::Page",
    ];
    assert_eq!(Vec::from_iter(documented.gaps()), gaps);
    let doubles = documented.doubles_in("use ringway::engine::Shard; one.apply(page); shard\n  .find()");
    assert_eq!(doubles, ["ringway::engine::", ".apply(", "shard.find("]);
    assert!(documented.doubles_in("shard.admin().apply(page); shard.list(); text.find('a')").is_empty());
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
