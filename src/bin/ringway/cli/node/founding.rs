//! `ringway config permit`, without which a sole first member founds no cluster.

use std::path::Path;

use ringway::internal::Permit;
use serde::Serialize;

use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::output::{Output, print};
use crate::daemon;

#[derive(Serialize)]
struct Permitted {
    file: String,
}

/// Writes a new permit for the node of a configuration.
pub(crate) fn permit(config: &Path, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(config)?;
    let refused = |why| Err(Failure::new(Exit::Config, why).at(config.display()));
    if loaded.node.members.len() > 1 {
        return refused("several first members need no permit; start all of them, and one with --bootstrap");
    }
    let permit = Permit::of(config, &loaded.node.root);
    if permit.is_needless() {
        return refused("the node's data root has a cluster already; a permit is for an empty root");
    }
    let file = permit.write(&loaded.secret_file).map_err(at(config))?.display().to_string();
    let permitted = Permitted { file };
    print(output, &permitted, |out| {
        writeln!(out, "created {}\nWith --bootstrap, the node now founds a cluster, once.", permitted.file)
    })
}
