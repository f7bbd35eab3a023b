//! Direction of imports. The tree in docs/internals/architecture.md gives the order of the folders of `src`.

use std::collections::BTreeMap;

use super::circles::expand;
use super::source::{Source, inline_modules, words};
use super::{none, product, read};

/// Folders that do not use a module, although it stands below them or beside them.
const APART: [(&str, &[&str]); 11] = [
    ("src/state/", &["uring"]),
    ("src/store/segment/", &["state", "store::records", "store::blocking"]),
    ("src/store/records/", &["state", "store::segment", "store::blocking"]),
    ("src/net/auth/", &["uring", "state", "store"]),
    ("src/net/transport/", &["state", "store"]),
    ("src/net/transfer/", &["state::cluster"]),
    ("src/raft/", &["store::segment", "store::blocking", "net::transfer"]),
    ("src/flows/pull/", &["raft", "state::cluster", "handles"]),
    ("src/flows/cuts/", &["raft", "net", "flows::pull"]),
    ("src/flows/directory/", &["raft", "state::cluster", "handles"]),
    ("src/api/capi/", &["uring", "state", "store", "net", "raft", "shard", "node", "handles", "flows"]),
];

/// Modules of the library that the program may name. The feature `sim` opens further ones to the compiler.
const PUBLIC: [&str; 3] = ["admin", "internal", "status"];

/// Folders of `src`, each with its place from the bottom up.
pub type Layers = BTreeMap<String, usize>;

pub fn layers(architecture: &str) -> Layers {
    let tree = architecture.lines().skip_while(|line| *line != "src/").skip(1);
    let branches = tree.take_while(|line| !line.starts_with("```"));
    let folders = branches.filter_map(|line| line.strip_prefix("├── ").or(line.strip_prefix("└── ")));
    let names = folders.map(|line| line.split('/').next().unwrap_or_default().to_owned());
    names.zip(0..).collect()
}

/// Returns the paths that begin with `root`, without it, and their places.
fn paths<'a>(source: &'a Source, root: &'a str) -> Vec<(usize, Vec<&'a str>)> {
    let expanded =
        |at: usize| expand(&source.code[at + root.len()..]).into_iter().map(move |path| (at, path));
    words(&source.code, root).flat_map(expanded).collect()
}

fn imports(layers: &Layers, source: &Source) -> Vec<String> {
    let own = source.folder();
    if source.path == "src/lib.rs" {
        return Vec::new();
    }
    let Some(place) = layers.get(own) else {
        return vec![source.finding(0, &format!("the tree of docs/internals/architecture.md lacks `{own}`"))];
    };
    if own == "bin" {
        return inner_modules(source);
    }
    let mut found = climbs(source);
    for (at, path) in paths(source, "crate::") {
        let name = path[0];
        let apart = APART.iter().filter(|(folder, _)| source.path.starts_with(folder));
        let mut unknown = apart.flat_map(|(_, modules)| *modules);
        let is_used = |module: &&&str| path.starts_with(&module.split("::").collect::<Vec<_>>());
        let what = match (layers.get(name), unknown.find(is_used)) {
            // The interface for C is an embedder, and takes the documented paths.
            (None, _) if source.path.starts_with("src/api/capi/") => continue,
            (None, _) => format!("`{name}` is taken from the crate root: name its folder"),
            (Some(other), _) if other > place => format!("`{own}` uses `{name}`: imports point down only"),
            (_, Some(module)) => format!("this folder does not use `{module}`"),
            (Some(_), None) => continue,
        };
        found.push(source.finding(at, &what));
    }
    found
}

/// Finds the modules of the library that the program names, and an embedder could not.
fn inner_modules(source: &Source) -> Vec<String> {
    let is_inner = |path: &[&str]| {
        path.len() > 1 && path[0].starts_with(char::is_lowercase) && !PUBLIC.contains(&path[0])
    };
    let inner = paths(source, "ringway::").into_iter().filter(|(_, path)| is_inner(path));
    inner.map(|(at, path)| source.finding(at, &format!("`{}` is no public module", path[0]))).collect()
}

/// Finds each `super::super::…` that reaches the crate root, and so hides an import.
fn climbs(source: &Source) -> Vec<String> {
    let inside = source.path.trim_start_matches("src/").trim_end_matches(".rs").trim_end_matches("/mod");
    let file_depth = inside.split('/').count();
    let mut found = Vec::new();
    let mut passed = 0;
    for at in words(&source.code, "super::") {
        if at < passed {
            continue;
        }
        let climbed =
            source.code[at..].split("super::").skip(1).take_while(|part| part.is_empty()).count() + 1;
        passed = at + climbed * "super::".len();
        if climbed >= file_depth + inline_modules(&source.code, at) {
            found.push(source.finding(at, "`super::` climbs out of the folder: write `crate::`"));
        }
    }
    found
}

#[test]
fn every_import_points_down() {
    let layers = layers(&read("docs/internals/architecture.md"));
    none(product().iter().flat_map(|source| imports(&layers, source)));
}

const TREE: &str =
    "```text\nsrc/\n├── base/  a\n├── uring/\n├── state/\n├── store/\n└── bin/ringway/\n    ├── s3/\n```";

#[track_caller]
fn import(path: &str, text: &str, expected: usize) {
    let found = imports(&layers(TREE), &Source::new(path, text));
    assert_eq!(found.len(), expected, "{path}: {text}: {found:?}");
}

#[test]
fn an_import_upwards_or_from_the_root_is_found() {
    import("src/store/a.rs", "use crate::base::A;\nuse crate::store::b;\nuse crate::state::X;", 0);
    import("src/uring/mod.rs", "use crate::store::A;", 1);
    import("src/uring/mod.rs", "use crate::{base::{A, store}, state::B, store::D};", 2);
    import("src/uring/mod.rs", "use crate::NodeId;", 1);
    import("src/uring/mod.rs", "use crate::*;", 1);
    import("src/uring/mod.rs", "fn f() { crate::store::g() }", 1);
    import("src/uring/mod.rs", "#[cfg(test)] mod tests { use crate::store::A; }", 1);
    import("src/uring/mod.rs", "// use crate::store::A;\nconst S: &str = \"crate::store::A\";", 0);
    import("src/cellar/mod.rs", "", 1);
    import("src/lib.rs", "pub use crate::api::Node;", 0);
}

#[test]
fn an_import_between_folders_that_stay_apart_is_found() {
    import("src/state/a.rs", "use crate::uring::A;", 1);
    import("src/store/segment/a.rs", "use crate::store::{records::A, segment::B};", 1);
}

#[test]
fn the_program_names_public_modules_only() {
    import("src/bin/ringway/main.rs", "use crate::cli::A; use ringway::{Node, status::Problem, repeat};", 0);
    import("src/bin/ringway/cli/mod.rs", "use ringway::segment::A;", 1);
}

#[test]
fn a_climb_to_the_crate_root_is_found() {
    import("src/uring/a.rs", "use super::b::C; mod tests { use super::super::b; }", 0);
    import("src/uring/a/b.rs", "use super::super::c;", 0);
    import("src/uring/a.rs", "use super::super::store::A;", 1);
    import("src/uring/mod.rs", "use super::store::A;", 1);
    import("src/uring/mod.rs", "mod tests { use super::super::store::A; } use self::a::B;", 1);
}
