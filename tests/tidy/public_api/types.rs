//! Reads the JSON of rustdoc.

use serde_json::Value;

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
}

/// Returns the elements of an array, and an empty slice for any other value.
pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns a string without its quotes, and any other value as JSON.
pub fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
