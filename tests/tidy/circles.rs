//! Circles of imports, between folders and between files. An import counts for the file that defines the name, however
//! many re-exports lie between. Tests do not count. `owners` sees to it that calls of methods need an import.

use std::collections::{BTreeMap, BTreeSet};

use super::layers::layers;
use super::source::{Source, close, inline_modules, name_at, words};
use super::{none, product, read};

/// Largest number of files in a circle, from `shard` up to `api`.
const CIRCLE_FILES_MAX: usize = 8;

/// Path of a module or an item, from the crate root.
type Path<'a> = Vec<&'a str>;
/// Modules, each with those that it imports.
type Graph<'a> = BTreeMap<Path<'a>, BTreeSet<Path<'a>>>;

/// Returns the paths that begin a text. `a::{b, c::d}` has two.
pub fn expand(text: &str) -> Vec<Path<'_>> {
    let text = text.trim_start();
    if text.starts_with('{') {
        let mut depth = 0;
        let parts = text[1..close(text, 0)].split(|character| {
            depth += i32::from(character == '{') - i32::from(character == '}');
            character == ',' && depth == 0
        });
        return parts.filter(|part| !part.trim().is_empty()).flat_map(expand).collect();
    }
    let name = name_at(text);
    let ends = text[name.len()..].strip_prefix("::").map_or(vec![Vec::new()], expand);
    ends.into_iter().map(|end| [vec![name], end].concat()).collect()
}

/// Returns a file's module and the paths that it names. A path into another crate seems to lead into the module itself.
fn named(source: &Source) -> (Path<'_>, BTreeSet<Path<'_>>) {
    let file = source.path.trim_start_matches("src/").trim_end_matches(".rs").trim_end_matches("/mod");
    let (module, code): (Path<'_>, _) = (file.split('/').collect(), &source.code);
    // The program is a crate of its own, in `bin/ringway`.
    let root = if module[0] == "bin" { 2 } else { 0 };
    let starts =
        words(code, "use").map(|at| at + 3).chain(words(code, "crate::")).chain(words(code, "super::"));
    let counts = |at: &usize| {
        !code[..*at].ends_with("::") && !code[..*at].ends_with("(in ") && inline_modules(code, *at) == 0
    };
    let paths = starts.filter(counts).flat_map(|at| expand(&code[at..])).map(|path| {
        let mut absolute = module.clone();
        for name in path {
            match name {
                "crate" => absolute.truncate(root),
                "super" => _ = absolute.pop(),
                "self" | "" => {}
                name => absolute.push(name),
            }
        }
        absolute
    });
    (module.clone(), paths.collect())
}

/// Returns the file that defines the item at a path.
fn definer<'a>(files: &Graph<'a>, path: &[&'a str]) -> Option<Path<'a>> {
    let (file, rest) = path.split_at((1..=path.len()).rfind(|end| files.contains_key(&path[..*end]))?);
    let is_below = |inner: &&Path<'_>| {
        inner.starts_with(file) && inner.get(..=file.len()).is_some_and(|child| files.contains_key(child))
    };
    match files[file].iter().filter(is_below).find(|inner| inner.last() == rest.first()) {
        Some(inner) => definer(files, inner),
        None => Some(file.to_vec()),
    }
}

fn imports(sources: &[Source]) -> Graph<'_> {
    let files: Graph<'_> =
        sources.iter().filter(|source| !source.path.contains("tests")).map(named).collect();
    let definers = |file| files[file].iter().filter_map(|path| definer(&files, path)).collect();
    files.keys().map(|file| (file.clone(), definers(file))).collect()
}

/// Returns the groups of more than `max` modules in which each one reaches all others.
fn circles(graph: &Graph<'_>, max: usize) -> Vec<String> {
    let reach = |from| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![from]);
        while let Some(next) = open.pop() {
            open.extend(graph[next].iter().filter(|to| graph.contains_key(*to) && seen.insert(*to)));
        }
        (from, seen)
    };
    let reached: BTreeMap<&Path<'_>, _> = graph.keys().map(reach).collect();
    let groups = reached.iter().map(|(from, all)| {
        all.iter().filter(|to| reached[*to].contains(from)).map(|to| to.join("/")).collect::<Vec<_>>()
    });
    let large: BTreeSet<_> = groups.filter(|group| group.len() > max).collect();
    large.into_iter().map(|group| format!("a circle of imports: {}", group.join(" "))).collect()
}

/// Returns the circles among folders with the same parent. The parent's own files belong to none of them.
fn folder_circles(sources: &[Source]) -> Vec<String> {
    let (files, mut graph) = (imports(sources), Graph::new());
    let folders: BTreeSet<_> =
        files.keys().flat_map(|file| (1..file.len()).map(|end| &file[..end])).collect();
    for (from, imported) in &files {
        for to in imported {
            let Some(fork) = from.iter().zip(to).position(|(one, other)| one != other) else { continue };
            if folders.contains(&from[..=fork]) {
                graph.entry(from[..=fork].to_vec()).or_default().insert(to[..=fork].to_vec());
            }
        }
    }
    circles(&graph, 1)
}

#[test]
fn no_folders_import_each_other_in_a_circle() {
    none(folder_circles(&product()));
}

#[test]
fn circles_of_files_are_small_from_the_shard_up() {
    let layers = layers(&read("docs/internals/architecture.md"));
    let upper = layers["shard"]..=layers["api"];
    let mut sources = product();
    sources.retain(|source| layers.get(source.folder()).is_some_and(|place| upper.contains(place)));
    // The handlers of a server and its table of routes name each other.
    sources.retain(|source| !["s3", "daemon"].contains(&source.folder()));
    none(circles(&imports(&sources), CIRCLE_FILES_MAX));
}

#[test]
fn a_circle_of_folders_is_found_however_it_is_written() {
    let found = |closing: &str| {
        folder_circles(&[
            Source::new("src/room/mod.rs", "pub use a::A;"),
            Source::new("src/room/a/mod.rs", "pub use one::A;"),
            Source::new("src/room/a/one.rs", "use crate::room::b::two::B;"),
            Source::new("src/room/b/two.rs", "use crate::room::c::deep::three::C;"),
            Source::new("src/room/c/deep/three.rs", closing),
        ])
    };
    for closing in [
        "use crate::room::a::one::A;",
        "use crate::room::A;",
        "use crate::{ids::{X, Y}, room::{c::D, a::{self, one}}};",
        "fn f() { super::super::super::a::one::g() }",
    ] {
        assert_eq!(found(closing), ["a circle of imports: room/a room/b room/c"], "{closing}");
    }
    for open in ["use std::a::A;", "// use crate::room::A;", "mod tests { use crate::room::A; }"] {
        assert!(found(open).is_empty(), "{open}");
    }
}

#[test]
fn a_circle_of_nine_files_is_found_and_one_of_eight_is_not() {
    for (count, expected) in [(8, 0), (9, 1)] {
        let file =
            |at| Source::new(&format!("src/room/f{at}.rs"), &format!("use super::f{}::A;", (at + 1) % count));
        let sources: Vec<_> = (0..count).map(file).collect();
        assert_eq!(circles(&imports(&sources), CIRCLE_FILES_MAX).len(), expected);
    }
}
