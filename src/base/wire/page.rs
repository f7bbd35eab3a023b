//! Access to docs/internals/formats.md, for the tests of the modules whose formats the page shows.

/// Returns the bytes of the page's example with this name, in hexadecimal.
#[must_use]
pub fn vector(name: &str) -> String {
    let fence = format!("```{name}");
    let lines =
        include_str!("../../../docs/internals/formats.md").lines().skip_while(|line| *line != fence).skip(1);
    let bytes = lines.take_while(|line| *line != "```").filter_map(|line| line.split_whitespace().nth(2));
    bytes.collect()
}
