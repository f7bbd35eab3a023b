//! Lists the public API as lines. Each line is one fact on which a program may rely. So an API is compatible with an
//! earlier one if it has all lines of the earlier one.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::types::{Document, list, text};

/// Traits that the compiler implements automatically and that programs require. Other automatic traits are not listed.
const AUTOMATIC: [&str; 3] = ["Send", "Sync", "marker::Unpin"];
/// Traits that a derive adds, but that no stable program can name.
const INTERNAL: [&str; 2] = ["clone::TrivialClone", "marker::StructuralPartialEq"];

#[derive(Default)]
pub struct Listing {
    pub facts: BTreeSet<String>,
    /// Types by their other names, such as former ones.
    aliases: BTreeMap<String, String>,
}

impl Listing {
    pub fn new(document: &Document) -> Self {
        let mut listing = Self::default();
        listing.module(document, document.root(), "");
        listing.facts = listing.facts.iter().map(|fact| listing.resolved(fact)).collect();
        listing
    }

    /// Returns the lines of an earlier listing that no longer hold.
    pub fn lacks<'a>(&self, earlier: &'a str) -> Vec<&'a str> {
        earlier.lines().filter(|line| !self.facts.contains(&self.resolved(line))).collect()
    }

    /// Replaces former names of types in a signature by their present names. The item itself is not replaced, because
    /// its module is written before it.
    pub fn resolved(&self, fact: &str) -> String {
        let is_signature = !fact.starts_with("exhaustive") && !fact.starts_with("required");
        let aliases = self.aliases.iter().filter(|_| is_signature);
        aliases.fold(plain(fact), |fact, (alias, name)| replaced(&fact, alias, name))
    }

    fn add(&mut self, fact: String) {
        self.facts.insert(plain(fact.trim_end()));
    }

    fn module(&mut self, document: &Document, module: &Value, path: &str) {
        for item in document.items(&module["inner"]["module"]["items"]) {
            let imported = &item["inner"]["use"];
            if path.is_empty() && imported["name"] == "internal" {
                continue;
            }
            if imported["is_glob"] == true {
                let target = document.item(&imported["id"]).expect("a module of this crate");
                self.module(document, target, path);
            } else if imported.is_null() {
                self.item(document, item, &format!("{path}{}", text(&item["name"])));
            } else {
                self.import(document, imported, path);
            }
        }
    }

    fn import(&mut self, document: &Document, imported: &Value, path: &str) {
        let name = text(&imported["name"]);
        let Some(target) = document.item(&imported["id"]) else {
            self.add(format!("use {path}{name} = {}", text(&imported["source"])));
            return;
        };
        let own = text(&target["name"]);
        self.item(document, target, &format!("{path}{name}"));
        if own != name {
            self.aliases.insert(name, own);
        }
    }

    fn item(&mut self, document: &Document, item: &Value, path: &str) {
        let (kind, inner) = item["inner"].as_object().and_then(|kinds| kinds.iter().next()).expect("a kind");
        match kind.as_str() {
            "module" => {
                self.add(format!("mod {path}"));
                self.module(document, item, &format!("{path}::"));
            }
            "function" => self.function(document, inner, path, (&[], "Self")),
            "constant" => self.add(format!("const {path}: {}", document.of(&inner["type"]))),
            "static" => self.add(format!("static {path}: {}", document.of(&inner["type"]))),
            "struct" | "enum" | "union" => {
                let defaults = list(&inner["generics"]["params"]).iter().map(|parameter| {
                    let default = &parameter["kind"]["type"]["default"];
                    let default = (!default.is_null()).then(|| format!(" = {}", document.of(default)));
                    text(&parameter["name"]) + &default.unwrap_or_default()
                });
                let parameters = defaults.collect::<Vec<_>>().join(", ");
                let parameters = if parameters.is_empty() { parameters } else { format!("<{parameters}>") };
                self.add(format!("{kind} {path}{parameters}"));
                self.content(document, item, path);
                self.implementations(document, &inner["impls"], path);
            }
            "trait" => self.definition(document, inner, path),
            "type_alias" => self.alias(document, &inner["type"], path),
            "macro" | "proc_macro" => self.add(format!("macro {path}")),
            _ => panic!("rustdoc describes {path} in a way that this test does not know yet: {kind}"),
        }
    }

    /// Adds another name of a type. It has everything that the type has, but it cannot build a struct whose fields have
    /// no names.
    fn alias(&mut self, document: &Document, of: &Value, path: &str) {
        let target = document.item(&of["resolved_path"]["id"]).filter(|target| {
            target["inner"].get("enum").is_some() || target["inner"]["struct"]["kind"].get("plain").is_some()
        });
        let Some(target) = target.filter(|_| list(&of["resolved_path"]["args"]).is_empty()) else {
            self.add(format!("type {path} = {}", document.of(of)));
            return;
        };
        self.item(document, target, path);
        let name = path.rsplit("::").next().unwrap_or_default();
        self.aliases.insert(name.to_owned(), document.of(of));
    }

    /// Adds each field or variant. If a program may rely on there being no others, one more line lists them all.
    fn content(&mut self, document: &Document, item: &Value, path: &str) {
        let inner = &item["inner"];
        let variants = &inner["enum"]["variants"];
        let kind =
            if inner.get("struct").is_some() { &inner["struct"]["kind"] } else { &inner["variant"]["kind"] };
        let (parts, is_hidden) = match (kind.get("tuple"), kind.get("plain").or(kind.get("struct"))) {
            _ if !variants.is_null() => (variants, inner["enum"]["has_stripped_variants"] == true),
            (Some(fields), _) => (fields, list(fields).iter().any(Value::is_null)),
            (_, Some(plain)) => (&plain["fields"], plain["has_stripped_fields"] == true),
            _ => (&inner["union"]["fields"], false),
        };
        let mut names = Vec::new();
        for part in document.items(parts) {
            let name = text(&part["name"]);
            let path = format!("{path}::{name}");
            if let Some(field) = part["inner"].get("struct_field") {
                self.add(format!("field {path}: {}", document.of(field)));
            } else {
                self.add(format!("variant {path}"));
                self.content(document, part, &path);
            }
            names.push(name);
        }
        let is_open = |attribute: &Value| text(attribute).trim_matches(['#', '[', ']']) == "non_exhaustive";
        if !is_hidden && !list(&item["attrs"]).iter().any(is_open) {
            names.sort();
            self.add(format!("exhaustive {path}: {}", names.join(" ")));
        }
    }

    fn implementations(&mut self, document: &Document, ids: &Value, path: &str) {
        for implementation in document.items(ids) {
            let inner = &implementation["inner"]["impl"];
            if !inner["trait"].is_null() {
                let name = document.path(&inner["trait"]);
                let is_nameable = match inner["is_synthetic"] == true {
                    true => AUTOMATIC.contains(&name.as_str()),
                    false => !INTERNAL.contains(&name.as_str()),
                };
                if is_nameable && inner["blanket_impl"].is_null() && inner["is_negative"] == false {
                    self.add(format!("impl {name} for {path}"));
                }
                continue;
            }
            let (demands, own) = (document.demands(&inner["generics"]), document.of(&inner["for"]));
            for item in document.items(&inner["items"]) {
                self.member(document, item, path, (&demands, &own));
            }
        }
    }

    fn definition(&mut self, document: &Document, inner: &Value, path: &str) {
        self.add(format!("trait {path}: {}", document.bounds(&inner["bounds"])));
        let mut required = Vec::new();
        for item in document.items(&inner["items"]) {
            self.member(document, item, path, (&[], "Self"));
            let (inner, name) = (&item["inner"], text(&item["name"]));
            let is_given = inner["function"]["has_body"] == true
                || !inner["assoc_type"]["type"].is_null()
                || !inner["assoc_const"]["value"].is_null();
            if !is_given {
                required.push(name);
            }
        }
        required.sort();
        self.add(format!("required by {path}: {}", required.join(" ")));
    }

    /// Adds an item of a trait or of a type's own `impl`. `around` has the bounds and the type of that `impl`.
    fn member(&mut self, document: &Document, item: &Value, path: &str, around: (&[String], &str)) {
        let (inner, path) = (&item["inner"], format!("{path}::{}", text(&item["name"])));
        if let Some(function) = inner.get("function") {
            self.function(document, function, &path, around);
        } else if let Some(constant) = inner.get("assoc_const") {
            self.add(format!("const {path}: {}", document.of(&constant["type"])));
        } else {
            self.add(format!("type {path}: {}", document.bounds(&inner["assoc_type"]["bounds"])));
        }
    }

    fn function(&mut self, document: &Document, function: &Value, path: &str, around: (&[String], &str)) {
        let header = &function["header"];
        let unsafe_or_not = if header["is_unsafe"] == true { "unsafe " } else { "" };
        let async_or_not = if header["is_async"] == true { "async " } else { "" };
        let inputs = list(&function["sig"]["inputs"]).iter().map(|input| document.of(&input[1]));
        let inputs = inputs.collect::<Vec<_>>().join(", ");
        let output = document.output(&function["sig"]["output"]);
        let mut demands = [around.0, &document.demands(&function["generics"])].concat();
        demands.sort();
        let demands =
            if demands.is_empty() { String::new() } else { format!(" where {}", demands.join(", ")) };
        let signature = replaced(&format!("({inputs}){output}{demands}"), "Self", around.1);
        self.add(format!("{async_or_not}{unsafe_or_not}fn {path}{signature}"));
        if header["is_const"] == true {
            self.add(format!("const fn {path}"));
        }
    }
}

/// Replaces the name of a type. Items of the same name that have a module before it stay.
fn replaced(text: &str, name: &str, by: &str) -> String {
    let is_of_name = |character: char| character.is_alphanumeric() || character == '_';
    let (mut out, mut rest) = (String::new(), text);
    while let Some(at) = rest.find(name) {
        let (before, after) = (&rest[..at], &rest[at + name.len()..]);
        let is_other =
            before.ends_with(is_of_name) || before.ends_with("::") || after.starts_with(is_of_name);
        out += before;
        out += if is_other { name } else { by };
        rest = after;
    }
    out + rest
}

/// Writes the type parameters of derives, such as `__D`, in the usual way (`D`). A program cannot tell them apart.
fn plain(fact: &str) -> String {
    fact.replace("__", "")
}
