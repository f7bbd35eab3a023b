//! Renders JSON schemas as the tables of docs/reference/http.md.
//!
//! A type that is used once is shown in that place, with the paths of its fields. Any other type has a section.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use support::page::paragraphs;

/// Name of the type whose values the section "Problems" lists.
pub(super) const PROBLEM_KIND: &str = "ProblemKind";

/// Schemas of all types of the page.
pub(super) struct Tables {
    definitions: Map<String, Value>,
    /// Names of the types that have a section.
    shared: BTreeSet<String>,
}

/// Type of a field, taken apart.
struct Shape<'a> {
    /// Number of lists around the values.
    depth: usize,
    is_nullable: bool,
    /// Name of the values' type in Rust, or else in JSON.
    name: &'a str,
}

impl Tables {
    /// Takes the definitions by their names, and one reference to a type for each of its uses by a route. The types in
    /// `linked` get a section in any case.
    pub(super) fn new(definitions: Map<String, Value>, uses: &[&Value], linked: &[Value]) -> Self {
        let mut counts = BTreeMap::new();
        for schema in definitions.values().chain(uses.iter().copied()) {
            count_uses(schema, &mut counts);
        }
        let repeated = counts.into_iter().filter(|(_, count)| *count > 1).map(|(name, _)| name);
        let shared = repeated.chain(linked.iter().filter_map(referenced));
        let has_content = |name: &&str| !is_empty(&definitions[*name]);
        let shared = shared.filter(has_content).map(str::to_owned).collect();
        Self { definitions, shared }
    }

    /// Returns the tables of a body or an answer, or the link to its type. The text is empty if there are no fields.
    pub(super) fn document(&self, title: &str, schema: &Value) -> String {
        let name = referenced(schema).expect("a document is a struct or an enum");
        if self.shared.contains(name) {
            return format!("\nThe {title} is {}.\n", link(name, name));
        }
        self.tables(title, name)
    }

    /// Returns the sections of the shared types, in the order of their names.
    pub(super) fn sections(&self) -> String {
        let section = |name: &String| format!("\n### {name}\n{}", self.tables("field", name));
        self.shared.iter().filter(|name| *name != PROBLEM_KIND).map(section).collect()
    }

    /// Returns the values of an enum without fields, each with its meaning. Any other type has none.
    pub(super) fn values(&self, name: &str) -> Vec<(&str, String)> {
        let definition = &self.definitions[name];
        let variants = definition["oneOf"].as_array().map_or(&[][..], Vec::as_slice);
        let has_bare_values = variants.iter().chain([definition]).any(|one| one["enum"].is_array());
        assert!(!has_bare_values, "a variant of {name} has no doc comment");
        variants.iter().filter_map(|one| Some((one["const"].as_str()?, meaning(one, name)))).collect()
    }

    fn tables(&self, title: &str, name: &str) -> String {
        let definition = &self.definitions[name];
        let values = self.values(name);
        if !values.is_empty() {
            let rows: String =
                values.iter().map(|(value, about)| format!("| `{value}` | {about} |\n")).collect();
            return format!("\n| value | meaning |\n|---|---|\n{rows}");
        }
        let Some(variants) = definition["oneOf"].as_array() else {
            return self.table(title, name, definition);
        };
        let variant = |schema: &Value| {
            let (tag, value) =
                properties(schema).find(|(_, field)| is_tag(field)).expect("an enum has a tag");
            let about =
                paragraphs(&format!("With `\"{tag}\": {}`: {}", value["const"], meaning(schema, name)));
            format!("\n{about}\n{}", self.table(title, name, schema))
        };
        variants.iter().map(variant).collect()
    }

    fn table(&self, title: &str, name: &str, object: &Value) -> String {
        let rows = self.rows("", name, object);
        if rows.is_empty() { rows } else { format!("\n| {title} | type | meaning |\n|---|---|---|\n{rows}") }
    }

    /// Returns a row for each field of an object, and for the fields of the types that only this object has.
    fn rows(&self, prefix: &str, owner: &str, object: &Value) -> String {
        let mut rows = String::new();
        for (field, schema) in properties(object).filter(|(_, schema)| !is_tag(schema)) {
            let Shape { depth, is_nullable, name } = shape(schema);
            let path = format!("{prefix}{field}{}", "[]".repeat(depth));
            let mut about = meaning(schema, &format!("{owner}::{field}"));
            let mut inner = String::new();
            let mut kind = match (self.definitions.get(name), self.shared.contains(name)) {
                (None, _) => name.replace("integer", "number"),
                (Some(_), _) if name == PROBLEM_KIND => link("string", "Problems"),
                (Some(_), true) => link(if self.values(name).is_empty() { name } else { "string" }, name),
                (Some(definition), false) if self.values(name).is_empty() => {
                    assert!(definition["properties"].is_object(), "no table can show {name}: {definition}");
                    inner = self.rows(&format!("{path}."), name, definition);
                    "object".to_owned()
                }
                (Some(_), false) => {
                    about
                        .extend(self.values(name).iter().map(|(value, text)| format!(". `{value}`: {text}")));
                    "string".to_owned()
                }
            };
            if !object["required"].as_array().is_some_and(|required| required.contains(&json!(field))) {
                kind += ", optional";
            } else if is_nullable {
                kind += " or null";
            }
            let default = &schema["default"];
            if ![json!(null), json!(false), json!(0), json!(""), json!([])].contains(default) {
                about += &format!(". The default is `{default}`");
            }
            rows += &format!("| `{path}` | {kind} | {about} |\n{inner}");
        }
        rows
    }
}

/// Returns a link to a heading of the page.
pub(super) fn link(text: &str, heading: &str) -> String {
    format!("[{text}](#{})", heading.to_lowercase().replace(' ', "-").replace('/', ""))
}

/// Returns a doc comment as one line of the page, without its last full stop. A page of the manual that the comment
/// names in parentheses becomes a link.
pub(super) fn prose(comment: &str) -> String {
    let line = Vec::from_iter(comment.split_whitespace().filter(|word| *word != "-")).join(" ");
    let line = line.replace("`None`", "null").replace(". null", ". Null").replace("(docs/", "([details](../");
    let close =
        |part: &str| if part.starts_with("(../") { part.replacen(')', "))", 1) } else { part.to_owned() };
    line.split_inclusive("[details]").map(close).collect::<String>().trim_end_matches('.').to_owned()
}

fn meaning(schema: &Value, item: &str) -> String {
    prose(schema["description"].as_str().unwrap_or_else(|| panic!("{item} lacks a doc comment: {schema}")))
}

fn shape(schema: &Value) -> Shape<'_> {
    if let Some(name) = referenced(schema) {
        return Shape { depth: 0, is_nullable: false, name };
    }
    if let Some([some, none]) = schema["anyOf"].as_array().map(Vec::as_slice)
        && none["type"] == "null"
    {
        return Shape { is_nullable: true, ..shape(some) };
    }
    let is_nullable = schema["type"][1] == "null";
    let name = schema["type"].as_str().or(schema["type"][0].as_str());
    match name.unwrap_or_else(|| panic!("no table can show {schema}")) {
        "array" => {
            let item = shape(schema.get("items").unwrap_or(&schema["prefixItems"][0]));
            Shape { depth: item.depth + 1, is_nullable, name: item.name }
        }
        name => Shape { depth: 0, is_nullable, name },
    }
}

fn referenced(schema: &Value) -> Option<&str> {
    schema["$ref"].as_str()?.strip_prefix("#/$defs/")
}

fn count_uses<'a>(schema: &'a Value, counts: &mut BTreeMap<&'a str, usize>) {
    if let Some(name) = referenced(schema) {
        *counts.entry(name).or_default() += 1;
    }
    let members = schema.as_object().into_iter().flat_map(Map::values);
    members.chain(schema.as_array().into_iter().flatten()).for_each(|inner| count_uses(inner, counts));
}

fn properties(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object["properties"].as_object().into_iter().flatten()
}

fn is_empty(definition: &Value) -> bool {
    definition["type"] == "object" && properties(definition).next().is_none()
}

/// Returns whether a field is the one that tells the variants of an enum apart.
fn is_tag(field: &Value) -> bool {
    field["const"].is_string()
}
