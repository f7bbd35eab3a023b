//! Runs cargo from inside of a test.

use std::process::Command;

/// Returns a command for cargo without the variables that describe this package. The build script of `ring` watches
/// them, so cargo would build it and all of its dependants again.
pub fn command() -> Command {
    let mut command = Command::new(env!("CARGO"));
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") || text == "OUT_DIR" {
            command.env_remove(name);
        }
    }
    command
}
