//! `ringway up --s3`: gives each node an endpoint, and tells clients where that is.

use std::fs;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;

use super::args::Up;
use super::plan::Plan;
use super::ports::ports;
use super::root::write_durably;
use crate::cli::access::s3_keys::{self, KEYS_FILE};
use crate::cli::access::secret::write_private;
use crate::cli::process::exit::{Failure, at};
use crate::cli::process::output::shell_word;

use ringway::internal::text;

/// File in the root with the variables.
const VARIABLES_FILE: &str = "s3.env";

/// Writes the key, and gives the nodes without an endpoint one. Returns whether there were any.
pub(super) fn configure(args: &Up, plan: &Plan, stop: &AtomicBool) -> Result<bool, Failure> {
    s3_keys::provide(&plan.root.join(KEYS_FILE))?;
    let lacking = Vec::from_iter(plan.nodes.iter().filter(|local| local.s3.is_none()));
    if lacking.is_empty() {
        return Ok(false);
    }
    let count = plan.nodes.len();
    let free = match args.port {
        // The nodes do not run yet, so their ports look free too.
        0 => {
            let is_taken = |port: &SocketAddr| {
                plan.nodes
                    .iter()
                    .any(|one| [Some(one.listen), Some(one.admin), one.s3].contains(&Some(*port)))
            };
            Vec::from_iter(ports(0, 4 * count, stop)?.into_iter().filter(|port| !is_taken(port)))
        }
        first => ports(first, 3 * count, stop)?.split_off(2 * count),
    };
    for local in lacking {
        let text = fs::read(&local.config)
            .and_then(|saved| Ok(text::decode(&saved).strict()?))
            .map_err(at(&local.config))?;
        let listen = free[local.node as usize - 1];
        write_durably(
            &local.config,
            format!("{text}\n[s3]\nlisten = \"{listen}\"\nkeys_file = \"../{KEYS_FILE}\"\n").as_bytes(),
        )?;
    }
    Ok(true)
}

/// Returns the lines for a client's shell, and writes them to the root. There are none without an endpoint.
pub(super) fn variables(plan: &Plan) -> Result<String, Failure> {
    let urls = Vec::from_iter(plan.nodes.iter().filter_map(|local| Some(format!("http://{}", local.s3?))));
    let Some(first) = urls.first().filter(|_| plan.root.join(KEYS_FILE).exists()) else {
        return Ok(String::new());
    };
    let key = s3_keys::provide(&plan.root.join(KEYS_FILE))?;
    let lines = [
        ("AWS_ENDPOINT_URL", &first[..]),
        ("AWS_ACCESS_KEY_ID", &key.id),
        ("AWS_SECRET_ACCESS_KEY", &key.secret),
        ("AWS_REGION", "us-east-1"),
        ("RINGWAY_S3_ENDPOINTS", &urls.join(",")),
    ];
    let text = String::from_iter(
        lines.map(|(name, value)| format!("export {name}={}\n", shell_word(value.as_ref()))),
    );
    write_private(&plan.root.join(VARIABLES_FILE), &text).map(|()| text)
}
