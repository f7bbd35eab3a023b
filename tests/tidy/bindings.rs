//! Finds a `let` that makes a tuple only to take it apart, and so packs several statements into one.

use super::source::{Source, words};
use super::{none, product};

/// Returns the text after the parentheses with which it begins, and whether these have a comma of their own.
fn after_parentheses(text: &str) -> Option<(&str, bool)> {
    let inside = text.trim_start().strip_prefix('(')?;
    let mut depth = 0;
    let mut has_comma = false;
    for (place, character) in inside.char_indices() {
        match character {
            ')' if depth == 0 => return Some((inside[place + 1..].trim_start(), has_comma)),
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            ',' if depth == 0 => has_comma = true,
            _ => {}
        }
    }
    None
}

/// Returns whether the text after a `let` binds a tuple that it spells out. A `let … else` tests, and may do so.
fn is_packed(text: &str) -> Option<bool> {
    let (mut rest, _) = after_parentheses(text)?;
    if let Some(types) = rest.strip_prefix(':') {
        rest = after_parentheses(types)?.0;
    }
    let (end, is_tuple) = after_parentheses(rest.strip_prefix('=')?)?;
    Some(is_tuple && end.starts_with(';'))
}

fn packed(source: &Source) -> Vec<String> {
    let places =
        words(&source.code, "let").filter(|at| is_packed(&source.code[at + "let".len()..]) == Some(true));
    places.map(|at| source.finding(at, "write one binding in each `let`")).collect()
}

#[test]
fn each_let_of_the_product_has_one_binding() {
    none(product().iter().flat_map(packed));
}

#[test]
fn a_packed_let_is_found() {
    let found = |text| packed(&Source::new("src/a.rs", text)).len();
    assert_eq!(found("let (a, mut b) =\n(f(1, 2), 0); let (c, d): (u8, u8) = (0, 1);"), 2);
    assert_eq!(
        found("let (a, b) = f(1, 2); let (Some(a), 1) = (a, b) else { return }; let (a, b) = (c).d;"),
        0
    );
}
