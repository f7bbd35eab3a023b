//! Questions before something is removed. Scripts are not asked: there is a question only if a person can answer it.

use std::io::{self, BufRead, IsTerminal, Write};

use super::exit::{Exit, Failure};
use super::limit;

/// Asks whether to go on, unless the answer was given with `--yes`.
pub(crate) fn confirm(question: &str, yes: bool) -> Result<(), Failure> {
    if yes || !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(());
    }
    eprint!("{question} [y/N] ");
    io::stderr().flush()?;
    let mut answer = String::new();
    limit::uncounted(|| io::stdin().lock().read_line(&mut answer))?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new(Exit::Interrupted, "nothing was changed")),
    }
}
