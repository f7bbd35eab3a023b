//! Reads the commands of a page, each with the result that the page shows.

use std::fs;
use std::path::Path;

/// Commands that report a state, which an election on a busy machine may disturb for a moment.
const REPORTS: [&str; 4] =
    ["ringway cluster", "ringway cluster --check", "ringway members", "ringway status"];

/// Way to run a command.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Run {
    Once,
    Repeated,
    InBackground,
}

/// Command of a page.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) command: String,
    pub(super) run: Run,
    pub(super) code: i32,
    pub(super) shown: Vec<String>,
}

impl Step {
    fn new(lines: &str) -> Self {
        let (command, remark) = lines.rsplit_once("  # ").unwrap_or((lines, ""));
        let command = command.trim_end().replace("cargo run -- ", "ringway ");
        let run = if remark.contains("until Ctrl-C") {
            Run::InBackground
        } else if remark.contains("after a moment") || REPORTS.contains(&command.as_str()) {
            Run::Repeated
        } else {
            Run::Once
        };
        let code = remark.split_once("exits with ").map_or(0, |(_, rest)| {
            let digits = rest.split(|letter: char| !letter.is_ascii_digit()).next();
            digits.and_then(|digits| digits.parse().ok()).expect("a number follows `exits with`")
        });
        Self { command, run, code, shown: Vec::new() }
    }
}

/// Returns the text of a file of this checkout.
pub(super) fn read(path: &str) -> String {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path));
    text.unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the commands of a page in their order.
pub(super) fn steps(page: &str) -> Vec<Step> {
    let (mut steps, mut differing, mut is_run) = (Vec::new(), Vec::new(), true);
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let mark = line.strip_prefix("<!-- ").and_then(|rest| rest.strip_suffix(" -->"));
        match mark.and_then(|mark| mark.split_once(": ")) {
            Some(("not run", _)) => is_run = false,
            Some(("first", command)) => steps.push(Step::new(command)),
            Some(("after", link)) => steps.extend(section(link)),
            Some(("may differ", text)) => differing.push(text),
            _ => assert!(mark.is_none(), "unknown mark: {line}"),
        }
        if line.trim_start() == "```sh" {
            let indent = &line[..line.len() - "```sh".len()];
            let inside = lines.by_ref().map(|line| line.strip_prefix(indent).unwrap_or(line));
            let inside = Vec::from_iter(inside.take_while(|line| *line != "```"));
            if is_run {
                steps.extend(block(&inside, &differing));
            }
            (differing, is_run) = (Vec::new(), true);
        }
    }
    steps
}

/// Returns the commands of the section to which a link leads.
fn section(link: &str) -> Vec<Step> {
    let (name, anchor) = link.split_once('#').expect("the link names a section");
    let page = read(&format!("docs/{name}"));
    let title = |text: &str| text.lines().next().unwrap_or_default().to_lowercase().replace(' ', "-");
    let found = page.split("\n## ").find(|text| title(text) == anchor);
    steps(found.unwrap_or_else(|| panic!("{link} does not exist")))
}

fn block(lines: &[&str], differing: &[&str]) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut lines = lines.iter().copied().filter(|line| !line.is_empty()).peekable();
    while let Some(line) = lines.next() {
        if let Some(shown) = line.strip_prefix("# ") {
            let shown = differing.iter().fold(shown.to_owned(), |shown, text| shown.replace(text, "…"));
            steps.last_mut().expect("a command comes before its output").shown.push(shown);
            continue;
        }
        let mut command = line.to_owned();
        while let Some(next) = lines.next_if(|next| goes_on(&command, next)) {
            command = format!("{command}\n{next}");
        }
        steps.push(Step::new(&command));
    }
    steps
}

/// Returns whether `next` is a further line of a command.
fn goes_on(command: &str, next: &str) -> bool {
    let is_in_document = command.matches("<<EOF").count() > command.matches("\nEOF").count();
    is_in_document || next.starts_with(' ') || ["done", "}"].contains(&next)
}

#[test]
fn marks_and_remarks_decide_what_runs_and_how() {
    let page = "<!-- not run: needs root -->\n```sh\ndpkg\n```\n```toml\na = 1\n```\n\
                <!-- first: touch a -->\n<!-- may differ: 7 GiB -->\n```sh\ndf    # exits with 8, after a moment\n\
                # 7 GiB free\nfor a in 1; do\n    cat <<EOF\nb\nEOF\ndone\nserve    # until Ctrl-C\n```\n";
    let steps = steps(page);
    let read = Vec::from_iter(steps.iter().map(|step| (step.command.as_str(), step.run, step.code)));
    let wanted = [
        ("touch a", Run::Once, 0),
        ("df", Run::Repeated, 8),
        ("for a in 1; do\n    cat <<EOF\nb\nEOF\ndone", Run::Once, 0),
        ("serve", Run::InBackground, 0),
    ];
    assert_eq!(read, wanted);
    assert_eq!(steps[1].shown, ["… free"]);
}
