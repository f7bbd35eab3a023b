//! Names the flaw of a file of access keys. The parser's own message may quote a secret, so it is never shown.

const FORM: &str = "each `[[key]]` has the texts `id` and `secret`, and may have `read_only` and `buckets`";

/// Returns the line and the flaw of a text that the parser has refused.
pub(super) fn explain(text: &str, error: &toml::de::Error) -> String {
    let before = text.bytes().take(error.span().map_or(0, |span| span.start));
    let index = before.filter(|byte| *byte == b'\n').count();
    let lines = Vec::from_iter(text.lines().map(str::trim_ascii));
    let (earlier, rest) = lines.split_at(index.min(lines.len()));
    let (line, later) = rest.split_first().unwrap_or((&"", &[]));
    format!("line {}: {}", index + 1, flaw(earlier, line, later))
}

/// Returns whether one of these lines sets a field, before the next header.
fn has_field<'a>(lines: impl Iterator<Item = &'a &'a str>, field: &str) -> bool {
    let mut fields = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    fields.any(|(name, _)| name.trim() == field)
}

fn flaw(earlier: &[&str], line: &str, later: &[&str]) -> &'static str {
    const HEADER: &str = "each key begins with the line `[[key]]`";
    let (name, value) = line.split_once('=').unwrap_or((line, ""));
    match name.trim() {
        "[[key]]" if !has_field(later.iter(), "id") => "this key has no `id`",
        "[[key]]" if !has_field(later.iter(), "secret") => "this key has no `secret`",
        _ if line.contains(['“', '”', '„', '‘', '’']) => "the quotes are curly; type straight ones",
        _ if line.contains(['\u{a0}', '\u{200b}', '\u{feff}']) => {
            "the line has an invisible character, such as a no-break space; type it again"
        }
        name if name.starts_with('[') => HEADER,
        _ if !line.contains('=') => "a field has the form `name = value`, and a remark begins with `#`",
        _ if !earlier.iter().any(|line| line.starts_with('[')) => HEADER,
        name if has_field(earlier.iter().rev(), name) => {
            "the field is given twice; begin each key with `[[key]]`"
        }
        "read_only" => "`read_only` is `true` or `false`, in lower case and without quotes",
        "buckets" => "`buckets` is a list of texts, such as [\"logs\", \"shop\"]",
        "id" | "secret" if value.contains('\\') => "a text with a backslash needs single quotes",
        "id" | "secret" => "the value is a text between two quotes, with nothing after them",
        _ => FORM,
    }
}

#[cfg(test)]
mod tests {
    use super::super::rules::Keys;

    const SOUND: &str =
        "[[key]]\nid = \"a\"\nsecret = \"73737373\"\nread_only = true\nbuckets = [\"logs\"]\n";

    /// All of these got one sentence about the names of the fields.
    #[test]
    fn a_flaw_is_named_with_its_line() {
        for (from, to, told) in [
            ("true", "True", "line 4: `read_only` is `true`"),
            ("true", "'yes'", "line 4: `read_only` is `true`"),
            ("\"7", "\"\\7", "line 3: a text with a backslash"),
            ("\"a\"", "“a”", "line 2: the quotes are curly"),
            ("\"73737373\"", "73737373", "line 3: the value is a text"),
            ("id =", "id\u{a0}=", "line 2: the line has an invisible"),
            ("id =", "id:", "line 2: a field has the form"),
            ("id =", "name =", "line 2: each `[[key]]` has"),
            ("id =", "#", "line 1: this key has no `id`"),
            ("secret =", "#", "line 1: this key has no `secret`"),
            ("[[key]]", "[key]", "line 1: each key begins"),
            ("[[key]]", "", "each key begins"),
            ("read_only = true", "id = 'b'", "line 4: the field is given twice"),
            ("[\"logs\"]", "'logs'", "line 5: `buckets` is a list"),
            ("", "\0", "UTF-16"),
        ] {
            for mark in ["", "\u{feff}"] {
                let why = Keys::parse(format!("{mark}{}", SOUND.replace(from, to)).as_bytes()).err().unwrap();
                assert!(why.contains(told), "{to}: {why}");
            }
        }
    }

    /// Version 0.1.19 has started with such a file.
    #[test]
    fn a_comment_in_latin_1_is_accepted() {
        assert_eq!(
            Keys::parse(&[b"# Zo\xeb\n", SOUND.as_bytes()].concat()).map(|keys| keys.key.len()),
            Ok(1)
        );
    }

    #[test]
    fn no_slip_of_one_character_shows_the_secret() {
        for at in 0..SOUND.len() {
            for slip in ["", "\n", "\"", "\\", "=", "[", "“"] {
                let why = Keys::parse([&SOUND[..at], slip, &SOUND[at + 1..]].concat().as_bytes()).err();
                assert!(why.is_none_or(|why| !why.contains("73")), "{at} {slip}");
            }
        }
    }
}
