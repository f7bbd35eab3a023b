//! Runs the commands of README and of the guides, and fails if they do not print what the pages show.
//!
//! All blocks of a page that are fenced as `sh` run in their order, in one shell and an empty folder. A command has to
//! succeed. Lines that begin with `# ` under it are its output; without such lines the output is not compared.
//! The program that is built already stands in for `cargo run --`.
//!
//! | in the output | meaning |
//! |---|---|
//! | `…` | stands for any text, and alone in a line for any lines |
//! | a duration, a date, a hexadecimal id, the number of an entry, a term or a cut | may differ, as may blanks |
//! | a line of standard error | follows standard output, and may be left out |
//!
//! | in the remark after a command | meaning |
//! |---|---|
//! | `exits with N` | The command has this exit code. |
//! | `after a moment` | The command is repeated until the page is right. So is each report of `page::REPORTS`. |
//! | `until Ctrl-C` | The command runs on, and the next one starts when the output is there. |
//!
//! | line before a block | meaning |
//! |---|---|
//! | `<!-- not run: REASON -->` | The block cannot run here. |
//! | `<!-- first: COMMAND -->` | This command runs before the block, for example to cause a fault. |
//! | `<!-- after: PAGE#SECTION -->` | The blocks of that section of a page in docs/ run before the block. |
//! | `<!-- may differ: TEXT -->` | This text of the block's output counts as `…`. |
//!
//! `page` reads the commands, `shell` runs them, `output` compares, and `pages` has the tests. `--nocapture` shows what
//! each command prints.

mod output;
mod page;
mod pages;
mod shell;
