//! Consent to a command that destroys data: an answer on a terminal, or `--yes`.
//!
//! A flag that exists only to request a removal, such as `pull --delete`, is that consent already.

use std::io::{self, BufRead, IsTerminal, Write};

use clap::Args;

use super::exit::{Exit, Failure};
use super::limit;

/// Flag of every command that may destroy data.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Consent {
    /// Do not ask. Without a terminal, the command needs this flag if something would go.
    #[arg(short, long)]
    yes: bool,
}

impl Consent {
    /// Returns once the command may go on. `loss` says what would go, or returns `None` if nothing would.
    ///
    /// With `--yes`, `loss` is not called: a command must work also where the node cannot tell the loss.
    pub(crate) fn ask(self, loss: impl FnOnce() -> Result<Option<String>, Failure>) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        let Some(loss) = loss()? else { return Ok(()) };
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            let why = format!("{loss}; nothing was changed; repeat the command with --yes");
            return Err(Failure::new(Exit::Usage, why));
        }
        eprint!("{loss}. Go on? [y/N] ");
        io::stderr().flush()?;
        let mut answer = String::new();
        limit::uncounted(|| io::stdin().lock().read_line(&mut answer))?;
        match answer.trim() {
            "y" | "Y" | "yes" => Ok(()),
            _ => Err(Failure::new(Exit::Interrupted, "nothing was changed")),
        }
    }
}
