//! Finds what rustdoc shows of the crate, and what is wrong with it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::types::{Document, list, text};

/// Modules whose names an embedder need not read.
const ASIDE: [&str; 2] = ["admin::", "status::"];
/// Second paths that an example of 0.1.19 uses (`src/api/old_examples.rs`).
const OLD_PATHS: [&str; 3] = ["engine", "engine::ChangeOptions", "engine::Durability"];
/// Handles that have hidden methods.
const HANDLES: [&str; 3] = ["Engine", "Shard", "View"];
/// Methods of std, of executors and of storage engines that share their name with a hidden method.
const FOREIGN: [&str; 3] = ["batch", "checkpoint", "find"];

pub struct Documented<'a> {
    document: &'a Document,
    /// Items that have a page, modules included, with their paths.
    pages: Vec<(String, &'a Value)>,
}

impl<'a> Documented<'a> {
    pub fn new(document: &'a Document) -> Self {
        Self { document, pages: exported(document, document.root(), "", |item| !is_hidden(item)) }
    }

    /// Returns the paths of all pages outside of `admin` and `status`.
    pub fn embedders_names(&self) -> Vec<&str> {
        let paths = self.pages.iter().map(|(path, _)| path.as_str());
        paths.filter(|path| !ASIDE.iter().any(|module| path.starts_with(module))).collect()
    }

    /// Returns the hidden or the shown methods of the type at a path, without those of traits.
    pub fn methods(&self, path: &str, hidden: bool) -> BTreeSet<String> {
        let page = self.pages.iter().filter(|page| page.0 == path);
        let blocks = page.flat_map(|page| parts(self.document, page.1));
        let mut names = BTreeSet::new();
        for block in blocks.filter(|block| block["inner"]["impl"].get("trait") == Some(&Value::Null)) {
            let methods = parts(self.document, block).into_iter();
            let methods = methods.filter(|method| (is_hidden(block) || is_hidden(method)) == hidden);
            names.extend(methods.map(|method| text(&method["name"])));
        }
        names
    }

    /// Returns the signatures and links that lead to no page, and the names with a wrong path.
    pub fn gaps(&self) -> BTreeSet<String> {
        let (document, mut found) = (self.document, self.wrong_paths());
        let mut shown = vec![("the crate".to_owned(), document.root())];
        for (path, page) in &self.pages {
            self.add_shown(path, page, &mut shown);
        }
        let ids: BTreeSet<_> = shown.iter().map(|(_, item)| item["id"].as_u64()).collect();
        let lacks_page = |id: &Value| !document.is_foreign(id) && !ids.contains(&id.as_u64());
        for (path, item) in &shown {
            let types = types_in(&item["inner"]).into_iter().filter(|one| lacks_page(&one["id"]));
            found.extend(types.map(|one| format!("{path} names {}", text(&one["path"]))));
            let links = item["links"].as_object().into_iter().flatten().filter(|(_, id)| lacks_page(id));
            found.extend(links.map(|(link, _)| format!("{path} links to {link}")));
        }
        found
    }

    /// Returns the names that have two paths, and the hidden ones outside of `internal`.
    fn wrong_paths(&self) -> BTreeSet<String> {
        let mut all = exported(self.document, self.document.root(), "", |_| true);
        all.retain(|(path, _)| !OLD_PATHS.contains(&path.as_str()));
        let mut found = BTreeSet::new();
        for (path, item) in &all {
            let others = all.iter().filter(|(other, same)| other < path && same["id"] == item["id"]);
            found.extend(others.map(|(other, _)| format!("{path} is also {other}")));
            if path.split("::").next() != Some("internal") && self.pages.iter().all(|page| page.0 != *path) {
                found.insert(format!("{path} is hidden outside of `internal`"));
            }
        }
        found
    }

    /// Returns the old paths and hidden methods in a program or a manual. The text tells no types, so a method name
    /// that other types have too counts only on a variable that is named after the handle.
    pub fn doubles_in(&self, text: &str) -> Vec<String> {
        let text: String = text.lines().map(str::trim).collect();
        let text = text.replace("admin().", " ").replace("admin.", " ");
        let others = self.pages.iter().filter(|(path, _)| !path.ends_with("Admin"));
        let shown: BTreeSet<_> = others.flat_map(|(path, _)| self.methods(path, false)).collect();
        let mut doubles = vec!["ringway::engine::".to_owned()];
        for handle in HANDLES {
            for name in self.methods(handle, true) {
                let is_shared = shown.contains(&name) || FOREIGN.contains(&name.as_str());
                let variable = if is_shared { handle.to_lowercase() } else { String::new() };
                doubles.extend([format!("{variable}.{name}("), format!("`{handle}::{name}`")]);
            }
        }
        doubles.retain(|double| text.contains(double));
        doubles
    }

    /// Adds an item with the fields, variants, implementations and methods that its page shows.
    fn add_shown(&self, path: &str, item: &'a Value, shown: &mut Vec<(String, &'a Value)>) {
        let block = &item["inner"]["impl"];
        // rustdoc leaves out the implementation of a trait if it is between a shown type and one without a page.
        let has_page = |one: &&Value| {
            self.document.is_foreign(&one["id"]) || self.pages.iter().any(|page| page.1["id"] == one["id"])
        };
        let is_automatic = block["is_synthetic"] == true || !block["blanket_impl"].is_null();
        // The derive of rkyv cannot be hidden, and the stored forms that it names are no part of the API.
        let is_stored = text(&block["trait"]["path"]).ends_with("Archive");
        if is_hidden(item) || is_stored || is_automatic || !types_in(block).iter().all(has_page) {
            return;
        }
        shown.push((path.to_owned(), item));
        for part in parts(self.document, item) {
            let path = part["name"].as_str().map_or(path.to_owned(), |name| format!("{path}::{name}"));
            self.add_shown(&path, part, shown);
        }
    }
}

fn is_hidden(item: &Value) -> bool {
    list(&item["attrs"]).iter().any(|attribute| text(attribute).contains("doc(hidden)"))
}

/// Returns the items in and below a module that `counts` accepts, with their paths.
fn exported<'a>(
    document: &'a Document,
    module: &'a Value,
    above: &str,
    counts: fn(&Value) -> bool,
) -> Vec<(String, &'a Value)> {
    let mut found = Vec::new();
    for entry in document.items(&module["inner"]["module"]["items"]).filter(|entry| counts(entry)) {
        let import = entry["inner"].get("use");
        let item = import.and_then(|import| document.item(&import["id"])).unwrap_or(entry);
        let path = format!("{above}{}", text(&import.unwrap_or(entry)["name"]));
        if import.is_some_and(|import| import["is_glob"] == true) {
            found.extend(exported(document, item, above, counts));
        } else if counts(item) {
            found.extend(exported(document, item, &format!("{path}::"), counts));
            found.push((path, item));
        }
    }
    found
}

/// Returns the fields, variants and implementations of a type, or the items of a trait or an implementation.
fn parts<'a>(document: &'a Document, item: &'a Value) -> Vec<&'a Value> {
    let places =
        ["/kind/plain/fields", "/kind/struct/fields", "/kind/tuple", "/variants", "/impls", "/items"];
    let kinds = item["inner"].as_object().into_iter().flatten().filter(|(kind, _)| *kind != "module");
    let ids = kinds.flat_map(|(_, inner)| places.map(|place| inner.pointer(place))).flatten();
    ids.flat_map(|ids| document.items(ids)).collect()
}

/// Returns the types and traits that a declaration names.
fn types_in(value: &Value) -> Vec<&Value> {
    let own = (value.get("path").is_some() && value.get("id").is_some()).then_some(value);
    let inner = value.as_object().into_iter().flat_map(|fields| fields.values()).chain(list(value));
    inner.flat_map(types_in).chain(own).collect()
}
