//! Checks that the links of all Markdown files resolve, and that the pages which other files name exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::source::mentions;
use crate::{none, root};

/// Files and folders whose texts may name a page of the manual.
const CITING: [&str; 6] = ["src", "scripts", "include", "object-store", "Cargo.toml", "cbindgen.toml"];
/// Folders of the tree that have Markdown files. Others may have builds or the data of a trial.
const WITH_PAGES: [&str; 8] =
    ["benches", "docs", "examples", "kernel-notes", "object-store", "scripts", "src", "tests"];

/// Returns the lines outside of fenced blocks.
fn unfenced(text: &str) -> impl Iterator<Item = &str> {
    let mut is_fenced = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        !is_fenced && !is_fence
    })
}

/// Returns the targets of a page's links and images, without those in code.
fn targets(text: &str) -> Vec<String> {
    let prose = unfenced(text).collect::<Vec<_>>().join("\n");
    let plain: String = prose.split("\n\n").flat_map(|paragraph| paragraph.split('`').step_by(2)).collect();
    plain.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0.to_owned())).collect()
}

/// Returns the anchors that GitHub gives to the headings of a page.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in unfenced(text).filter(|line| line.starts_with('#')) {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'));
        let (mut anchor, mut repeats) = (name.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}

/// Returns the relative links of a page that lead to no file, or to no heading. `page` is its path in the tree.
pub fn dead_links(page: &Path, text: &str) -> Vec<String> {
    let resolves = |target: &str| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        if file.is_empty() {
            return anchors(text).contains(anchor);
        }
        let file = root().join(page).with_file_name(file);
        let has_anchor = |other: String| anchors(&other).contains(anchor);
        file.exists() && (anchor.is_empty() || fs::read_to_string(file).is_ok_and(has_anchor))
    };
    let dead = targets(text).into_iter().filter(|target| !target.contains("://") && !resolves(target));
    dead.map(|target| format!("{}: the link to {target} leads nowhere", page.display())).collect()
}

/// Returns the pages that a text names, by their paths in the tree or in the package, and that do not exist.
pub fn missing_pages(file: &Path, text: &str) -> Vec<String> {
    let named = ["docs/", "/usr/share/doc/ringway/"].map(|prefix| mentions(text, prefix, ".md"));
    // The package has `scripts/observe` beside the pages.
    let folder = |name: &str| if name.starts_with("observe/") { "scripts" } else { "docs" };
    let missing = named.into_iter().flatten().filter(|name| !root().join(folder(name)).join(name).is_file());
    missing.map(|name| format!("{}: the page {name} does not exist", file.display())).collect()
}

/// Returns the files at or below a path of the tree, without those of builds and caches.
fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(root().join(path)) else { return vec![path.to_owned()] };
    let names = entries.map(|entry| entry.expect("a readable folder").file_name());
    let sources = names.filter(|name| name != "target" && !name.as_encoded_bytes().starts_with(b"."));
    sources.flat_map(|name| files(&path.join(name))).collect()
}

/// Returns the text of a file, or an empty one if it is no text.
fn text_of(file: &Path) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_default()
}

#[test]
fn every_link_and_anchor_resolves() {
    let mut pages: Vec<_> = WITH_PAGES.iter().flat_map(|folder| files(Path::new(folder))).collect();
    pages.retain(|file| file.extension().is_some_and(|extension| extension == "md"));
    pages.extend(crate::pages("").into_keys().map(PathBuf::from));
    assert!(pages.len() > 40, "the pages were found");
    none(pages.iter().flat_map(|page| dead_links(page, &text_of(page))));
}

#[test]
fn every_named_page_exists() {
    let citing = CITING.iter().flat_map(|path| files(Path::new(path)));
    none(citing.flat_map(|file| missing_pages(&file, &text_of(&file))));
}
