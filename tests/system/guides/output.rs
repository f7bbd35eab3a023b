//! Compares the output of a command with the lines that a page shows.

/// Fewest hexadecimal digits of an id. Shorter words may be English.
const ID_DIGITS_MIN: usize = 8;
/// Words before a number that an election or a slow machine changes.
const NUMBERED: [&str; 3] = ["entry", "term", "cut"];

/// Output of a command.
pub(super) struct Output {
    pub(super) standard: String,
    pub(super) errors: String,
}

impl Output {
    /// Returns whether the page shows this output. Standard error has progress and warnings that depend on the machine,
    /// so the page need not show all of it.
    pub(super) fn is(&self, shown: &[String]) -> bool {
        let lines = |text: &str| Vec::from_iter(text.lines().map(blurred).filter(|line| !line.is_empty()));
        let (shown, standard) = (lines(&shown.join("\n")), lines(&self.standard));
        let printed = [standard.clone(), lines(&self.errors)].concat();
        shown.is_empty() || lines_fit(&shown, &printed, standard.len())
    }
}

/// Returns whether `shown` are lines of `printed`, in their order and with all of the first `required` ones.
fn lines_fit(shown: &[String], printed: &[String], required: usize) -> bool {
    let goes_on =
        |shown: &[String], taken: usize| lines_fit(shown, &printed[taken..], required.saturating_sub(taken));
    match shown.split_first() {
        None => required == 0,
        Some((first, rest)) if first == "…" => (0..=printed.len()).any(|taken| goes_on(rest, taken)),
        Some((first, rest)) => printed.first().is_some_and(|line| {
            (fits(first, line) && goes_on(rest, 1)) || (required == 0 && goes_on(shown, 1))
        }),
    }
}

fn fits(pattern: &str, line: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('…') else { return pattern == line };
    let Some(rest) = line.strip_prefix(head) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| fits(tail, rest))
}

/// Returns a line with single blanks, and with one sign for each duration, date and id.
fn blurred(line: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    for word in line.split_whitespace() {
        let core = word.trim_matches(|letter: char| !letter.is_alphanumeric());
        let is_unit = ["s", "ms"].contains(&core) && words.pop_if(|last| is_number(last)).is_some();
        let is_serial = is_number(core) && words.last().is_some_and(|last| NUMBERED.contains(&last.as_str()));
        let may_differ = is_unit || is_serial || differs(core);
        words.push(if may_differ { word.replacen(core, "¤", 1) } else { word.to_owned() });
    }
    words.join(" ")
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|letter| letter.is_ascii_digit() || letter == '.')
}

/// Returns whether a word is a duration such as `12s`, a date such as `2026-12-24T18:00:00Z`, or an id.
fn differs(word: &str) -> bool {
    let is_duration = word.strip_suffix(['s', 'm', 'h']).is_some_and(is_number);
    let is_date = word.starts_with("20") && word.contains('T') && word.ends_with('Z');
    let is_id = word.len() >= ID_DIGITS_MIN && word.chars().all(|letter| letter.is_ascii_hexdigit());
    is_duration || is_date || is_id
}

#[test]
fn only_times_ids_and_gaps_may_differ() {
    let is = |shown: &str, standard: &str, errors: &str| {
        let output = Output { standard: standard.to_owned(), errors: errors.to_owned() };
        output.is(&Vec::from_iter(shown.lines().map(str::to_owned)))
    };
    assert!(is(
        "in 2.5 s, for 3s: 5d2fc2f1 20261224T180000Z",
        "in 17 ms,  for 2m: 0e7d644e 20270101T094930Z",
        ""
    ));
    assert!(is("node … leads\n…\nend", "node 3 leads\na\nb\nend", "a warning"));
    assert!(is("(log entry 5);", "(log entry 17);", ""));
    assert!(is("a\nfailed", "a", "progress\nfailed"));
    assert!(!is("3 of 3 nodes", "2 of 3 nodes", ""));
    assert!(!is("a", "a\nb", "") && !is("a\nb", "a", "") && !is("b\na", "a\nb", ""));
    assert!(!is("node … leads", "node 3 follows", "") && !is("…\nend", "a", ""));
}
