//! Problems of all members, below the table of `ringway cluster`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ringway::engine::{ClusterReport, Problem};

/// Level from which on the members tell each other their problems.
const LEVEL: u32 = 9;

/// Writes each problem once, with the nodes that have it.
pub(super) fn write_problems(out: &mut dyn Write, report: &ClusterReport) -> io::Result<()> {
    let mut lines = BTreeMap::<String, Vec<String>>::new();
    let mut untold = Vec::new();
    for member in &report.members {
        if !member.tells_problems {
            untold.extend(member.version.as_ref().map(|_| member.node.to_string()));
        }
        for line in Problem::lines(&member.problems) {
            lines.entry(line).or_default().push(member.node.to_string());
        }
    }
    for (line, nodes) in &lines {
        writeln!(out, "problem on {}: {line}", named(nodes))?;
    }
    if !untold.is_empty() {
        let why = if report.level < LEVEL { format!(" below level {LEVEL}") } else { String::new() };
        writeln!(
            out,
            "the problems of {} are not shown{why}; `ringway status` there shows them",
            named(&untold)
        )?;
    }
    Ok(())
}

fn named(nodes: &[String]) -> String {
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, nodes.join(", "))
}
