//! Types and the folders that have their methods. A call of a method needs no import, so a type with methods in several
//! folders would let these call each other where `circles` cannot see it.

use std::collections::BTreeSet;

use super::source::{Source, body_of, name_at, words};
use super::{none, product};

/// Types that may have methods outside of their folder, each with the beginnings of those other paths.
const SHARED: [(&[&str], &[&str]); 2] = [
    // Calls of the handles that need a higher layer, or that only tests and old examples make.
    (
        &["Engine", "EngineAdmin", "Shard", "ShardAdmin"],
        &["src/flows/backup/", "src/embed/", "src/api/", "src/flows/undelete/"],
    ),
    // Released builders, one of which needs a module of its type's own layer.
    (&["NewSegment"], &["src/shard/types/"]),
];

/// Folders of the store that have no state. Their functions stand above all parts, and take the store.
const STATELESS: [&str; 4] = ["growing", "healing", "recovery", "reuse"];

fn folder(source: &Source) -> &str {
    source.path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

/// Returns the type of the block that begins with `impl` here, unless the block implements a trait.
fn inherent(code: &str, at: usize) -> Option<&str> {
    let head = code[at + "impl".len()..body_of(code, at)?].trim_start();
    let mut depth = 0;
    let after_generics = head.find(|character| {
        let before = depth;
        depth += i32::from(character == '<') - i32::from(character == '>');
        before == 0 && depth == 0
    })?;
    let is_item = at == 0 || code[..at].ends_with('\n');
    (is_item && words(head, "for").next().is_none()).then(|| name_at(head[after_generics..].trim_start()))
}

fn strays(sources: &[Source]) -> Vec<String> {
    let mut types = BTreeSet::new();
    for source in sources {
        for word in ["struct", "enum"] {
            let names =
                words(&source.code, word).map(|at| name_at(source.code[at + word.len()..].trim_start()));
            types.extend(names.map(|name| (folder(source), name)));
        }
    }
    let mut found = Vec::new();
    for source in sources {
        for at in words(&source.code, "impl") {
            let Some(name) = inherent(&source.code, at) else { continue };
            // A macro or rkyv defines the types that no file spells out.
            let is_elsewhere =
                types.iter().any(|(_, other)| *other == name) && !types.contains(&(folder(source), name));
            let is_shared = |(names, paths): &(&[&str], &[&str])| {
                names.contains(&name) && paths.iter().any(|path| source.path.starts_with(path))
            };
            if is_elsewhere && !SHARED.iter().any(is_shared) {
                found.push(source.finding(at, &format!("`{name}` has methods outside of its folder")));
            }
        }
    }
    found
}

/// Finds the parts of the shard or the store that name their whole, through which they could call any other part.
fn wholes(source: &Source) -> Vec<String> {
    let whole = match folder(source) {
        _ if source.path.starts_with("src/shard/types/") => return Vec::new(),
        part if part.starts_with("src/shard/") => "Shard",
        part if part.strip_prefix("src/store/segment/").is_some_and(|name| !STATELESS.contains(&name)) => {
            "Store"
        }
        _ => return Vec::new(),
    };
    let places = [whole, "Parts"].into_iter().flat_map(|name| words(&source.code, name));
    let advice = format!("a part names the whole `{whole}`: hold a lower part, or tell an event");
    places.map(|at| source.finding(at, &advice)).collect()
}

/// Finds the parameters that take a tuple apart, which only hides arguments.
fn tuples(source: &Source) -> Vec<String> {
    let code = &source.code;
    let has_tuple = |at: &usize| {
        let Some(open) = body_of(code, *at) else { return false };
        let head: String = code[*at..open].split_whitespace().collect();
        !name_at(code[at + 2..].trim_start()).is_empty() && head.contains("):(")
    };
    words(code, "fn")
        .filter(has_tuple)
        .map(|at| source.finding(at, "a tuple hides arguments: list them, or name a type"))
        .collect()
}

#[test]
fn a_type_has_methods_only_in_its_own_folder() {
    none(strays(&product()));
}

#[test]
fn no_part_of_the_shard_or_the_store_knows_the_whole() {
    none(product().iter().flat_map(wholes));
}

#[test]
fn no_tuple_hides_arguments() {
    none(product().iter().flat_map(tuples));
}

#[test]
fn a_method_in_another_folder_is_found() {
    let found = |path, text| {
        strays(&[Source::new("src/room/state.rs", "struct Inner<T>(T);"), Source::new(path, text)]).len()
    };
    for text in ["impl Inner<u8> {}", "impl<T: Into<u8>> Inner<T> {}"] {
        assert_eq!(found("src/room/part/work.rs", text), 1, "{text}");
        assert_eq!(found("src/other/work.rs", text), 1, "{text}");
        assert_eq!(found("src/room/work.rs", text), 0, "{text}");
    }
    for text in ["impl Drop for Inner<u8> {}", "struct Inner;\nimpl Inner {}", "fn f() -> impl Inner {}"] {
        assert_eq!(found("src/room/part/work.rs", text), 0, "{text}");
    }
}

#[test]
fn a_part_that_holds_the_shard_is_found() {
    assert_eq!(
        wholes(&Source::new("src/shard/health/state.rs", "struct A(Weak<Parts>, Shard, ShardId);")).len(),
        2
    );
    assert!(wholes(&Source::new("src/shard/reactions.rs", "impl Shard {}")).is_empty());
}

#[test]
fn a_part_that_holds_the_store_is_found() {
    let found = |path| wholes(&Source::new(path, "struct A(Weak<Parts>, Store, StoreOptions);")).len();
    assert_eq!(found("src/store/segment/pins/state.rs"), 2);
    assert_eq!(found("src/store/segment/open.rs"), 0);
    assert_eq!(found("src/store/segment/healing/scrub.rs"), 0);
}

#[test]
fn a_tuple_among_the_parameters_is_found() {
    let found = |text| tuples(&Source::new("src/room/a.rs", text)).len();
    assert_eq!(found("fn f(&self, (a, b): (u8, u8)) {}"), 1);
    assert_eq!(found("fn f(key: (u8, u8)) -> (u8, u8) { all.map(|(a, b): (u8, u8)| a + b) }"), 0);
}
