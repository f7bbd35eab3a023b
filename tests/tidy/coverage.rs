//! Checks that the modules and files which docs/internals/coverage.md names exist.

use crate::{none, read, root};

/// Returns the names in the last column of the page's tables.
fn named(page: &str) -> impl Iterator<Item = &str> {
    let cells = page.lines().filter_map(|line| line.strip_suffix('|')?.rsplit('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2))
}

/// Returns whether `name` is a path of the tree, or a module of the library, the program or the tests.
fn exists(name: &str) -> bool {
    if name.contains('/') {
        return root().join(name).exists();
    }
    let module = name.replace("::", "/");
    let is_file = |top, end| root().join(format!("{top}/{module}{end}")).is_file();
    [".rs", "/mod.rs", "/main.rs"]
        .into_iter()
        .any(|end| ["src", "src/bin/ringway", "tests"].into_iter().any(|top| is_file(top, end)))
}

#[test]
fn every_named_module_exists() {
    let page = read("docs/internals/coverage.md");
    assert!(named(&page).count() > 100, "the tables were found");
    let missing = named(&page).filter(|name| !exists(name));
    none(missing.map(|name| format!("docs/internals/coverage.md: `{name}` does not exist")));
}

#[test]
fn a_missing_module_or_file_is_found() {
    let page = "`prose`\n| `a command` | `tidy::coverage`, `tidy::gone`, `base::wire`, `src/lib.rs`, `src/gone.rs` |\n";
    let missing: Vec<_> = named(page).filter(|name| !exists(name)).collect();
    assert_eq!(missing, ["tidy::gone", "src/gone.rs"]);
}
