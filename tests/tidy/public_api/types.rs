//! Writes the types and bounds in rustdoc's JSON as a program would, independent of the imports in the source.
//!
//! A type of this crate or of the prelude is written as its name alone. Another type of std has its module before it
//! (`io::Error`), a type of another crate its crate (`rkyv::Archive`).

use serde_json::Value;

const PRELUDE: [&str; 13] = [
    "Box", "Clone", "Copy", "Drop", "Fn", "FnMut", "FnOnce", "Option", "Result", "Send", "String", "Sync",
    "Vec",
];
const STD: [&str; 3] = ["alloc", "core", "std"];

/// Document that rustdoc wrote.
pub struct Document(Value);

impl Document {
    pub fn new(text: &str) -> Self {
        Self(serde_json::from_str(text).expect("rustdoc writes JSON"))
    }

    pub fn root(&self) -> &Value {
        self.item(&self.0["root"]).expect("the crate")
    }

    /// Returns the item with this id, unless it belongs to another crate or is private.
    pub fn item(&self, id: &Value) -> Option<&Value> {
        self.0["index"].get(id.to_string())
    }

    /// Returns whether the item with this id belongs to another crate.
    pub fn is_foreign(&self, id: &Value) -> bool {
        self.0["paths"].get(id.to_string()).is_some_and(|summary| summary["crate_id"] != 0)
    }

    /// Returns the items with these ids.
    pub fn items<'a>(&'a self, ids: &'a Value) -> impl Iterator<Item = &'a Value> {
        list(ids).iter().filter_map(|id| self.item(id))
    }

    /// Returns the name of a type or a trait with its generic arguments.
    pub fn path(&self, path: &Value) -> String {
        let Some(summary) = self.0["paths"].get(path["id"].to_string()) else {
            // An alias, or a type without a public path, has only the name that the source uses.
            let name = path["path"].as_str().unwrap_or_default();
            return name.rsplit("::").next().unwrap_or_default().to_owned() + &self.arguments(&path["args"]);
        };
        let parts: Vec<_> = list(&summary["path"]).iter().filter_map(Value::as_str).collect();
        let (of_crate, name) = (parts[0], parts[parts.len() - 1]);
        let (arguments, is_std) = (self.arguments(&path["args"]), STD.contains(&of_crate));
        // The source may use this alias or the type that it means.
        if parts.starts_with(&["std", "io"]) && name == "Result" {
            return format!("Result{}, io::Error>", arguments.strip_suffix('>').unwrap_or_default());
        }
        let is_alias = summary["kind"] == "type_alias";
        if summary["crate_id"] == 0 || is_std && PRELUDE.contains(&name) && !is_alias {
            return format!("{name}{arguments}");
        }
        let module = if is_std { parts[1] } else { of_crate };
        format!("{module}::{name}{arguments}")
    }

    fn arguments(&self, arguments: &Value) -> String {
        if let Some(call) = arguments.get("parenthesized") {
            return format!("({}){}", self.all(&call["inputs"]), self.output(&call["output"]));
        }
        let Some(angle) = arguments.get("angle_bracketed") else { return String::new() };
        let argument = |argument: &Value| match (argument.get("type"), argument.get("const")) {
            (Some(of), _) => self.of(of),
            (_, Some(constant)) => text(&constant["expr"]),
            _ => argument.get("lifetime").map_or("_".to_owned(), text),
        };
        let constraint = |one: &Value| {
            let equal = &one["binding"]["equality"];
            let bounds = &one["binding"]["constraint"];
            match equal.get("type") {
                Some(of) => format!("{} = {}", text(&one["name"]), self.of(of)),
                None => format!("{}: {}", text(&one["name"]), self.bounds(bounds)),
            }
        };
        let constraints = list(&angle["constraints"]).iter().map(constraint);
        let all: Vec<_> = list(&angle["args"]).iter().map(argument).chain(constraints).collect();
        if all.is_empty() { String::new() } else { format!("<{}>", all.join(", ")) }
    }

    fn all(&self, types: &Value) -> String {
        list(types).iter().map(|one| self.of(one)).collect::<Vec<_>>().join(", ")
    }

    /// Returns ` -> T`, or nothing for a function that returns nothing.
    pub fn output(&self, output: &Value) -> String {
        if output.is_null() { String::new() } else { format!(" -> {}", self.of(output)) }
    }

    /// Returns a type as it is written in a program.
    pub fn of(&self, of: &Value) -> String {
        let Some((kind, inner)) = of.as_object().and_then(|kinds| kinds.iter().next()) else {
            return text(of);
        };
        let mutable = |word| if inner["is_mutable"] == true { "mut " } else { word };
        match kind.as_str() {
            "resolved_path" => self.path(inner),
            "generic" | "primitive" => text(inner),
            "tuple" if list(inner).len() == 1 => format!("({},)", self.all(inner)),
            "tuple" => format!("({})", self.all(inner)),
            "slice" => format!("[{}]", self.of(inner)),
            "array" => format!("[{}; {}]", self.of(&inner["type"]), text(&inner["len"])),
            "impl_trait" => format!("impl {}", self.bounds(inner)),
            "dyn_trait" => {
                let traits = list(&inner["traits"]).iter().map(|one| self.path(&one["trait"]));
                let lifetime = inner["lifetime"].as_str().map(str::to_owned);
                format!("(dyn {})", traits.chain(lifetime).collect::<Vec<_>>().join(" + "))
            }
            "raw_pointer" => format!("*{}{}", mutable("const "), self.of(&inner["type"])),
            "borrowed_ref" => {
                let lifetime = inner["lifetime"].as_str().map_or(String::new(), |name| format!("{name} "));
                format!("&{lifetime}{}{}", mutable(""), self.of(&inner["type"]))
            }
            "qualified_path" => {
                let (of, name) = (self.of(&inner["self_type"]), text(&inner["name"]));
                if inner["trait"].is_null() {
                    format!("{of}::{name}")
                } else {
                    format!("<{of} as {}>::{name}", self.path(&inner["trait"]))
                }
            }
            "function_pointer" => {
                let inputs = list(&inner["sig"]["inputs"]).iter().map(|input| self.of(&input[1]));
                let inputs = inputs.collect::<Vec<_>>().join(", ");
                format!("fn({inputs}){}", self.output(&inner["sig"]["output"]))
            }
            _ => panic!("rustdoc describes a type in a way that this test does not know yet: {of}"),
        }
    }

    pub fn bounds(&self, bounds: &Value) -> String {
        let bound = |bound: &Value| match bound.get("trait_bound") {
            Some(of) if of["modifier"] == "maybe" => format!("?{}", self.path(&of["trait"])),
            Some(of) => self.path(&of["trait"]),
            None => bound.get("outlives").map_or("use<..>".to_owned(), text),
        };
        let mut bounds: Vec<_> = list(bounds).iter().map(bound).collect();
        bounds.sort();
        bounds.join(" + ")
    }

    /// Returns the bounds of generic parameters, such as `T: Send`, whether they are written at the parameter or after
    /// `where`.
    pub fn demands(&self, generics: &Value) -> Vec<String> {
        let mut demands = Vec::new();
        for parameter in list(&generics["params"]) {
            let of = &parameter["kind"]["type"];
            if of["is_synthetic"] == false && !list(&of["bounds"]).is_empty() {
                demands.push(format!("{}: {}", text(&parameter["name"]), self.bounds(&of["bounds"])));
            }
        }
        for predicate in list(&generics["where_predicates"]) {
            if let Some(bound) = predicate.get("bound_predicate") {
                demands.push(format!("{}: {}", self.of(&bound["type"]), self.bounds(&bound["bounds"])));
            }
        }
        demands
    }
}

/// Returns the elements of an array, and an empty slice for any other value.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a string without its quotes, and any other value as JSON.
pub fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
