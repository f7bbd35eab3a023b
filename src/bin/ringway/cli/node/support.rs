//! `ringway support`: collects what a person needs who helps from afar. No answer of a node has a secret in it.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use clap::Args;
use ringway::internal::write_anew;
use serde::Serialize;
use serde_json::Value;

use crate::cli::client::args::ReadArgs;
use crate::cli::client::endpoint::{Endpoint, RequestError, read_client};
use crate::cli::process::exit::{Failure, at};
use crate::cli::process::output::{Output, print};
use crate::daemon::routes;

/// Documents of a node, by the names of their files.
const DOCUMENTS: [(&str, Fetch); 5] = [
    ("status.json", Endpoint::document::<routes::Status>),
    ("cluster.json", Endpoint::document::<routes::Cluster>),
    ("overview.json", Endpoint::document::<routes::Overview>),
    ("members.json", Endpoint::document::<routes::Members>),
    ("log.json", Endpoint::document::<routes::Log>),
];

type Fetch = fn(&Endpoint) -> Result<Value, RequestError>;

/// `ringway support`.
#[derive(Args, Debug)]
pub(crate) struct Support {
    #[command(flatten)]
    node: ReadArgs,
    /// Directory to make.
    dir: PathBuf,
}

#[derive(Serialize)]
struct Collected {
    files: Vec<String>,
}

pub(crate) fn run(args: &Support, output: Output) -> Result<(), Failure> {
    let endpoint = read_client(&args.node)?;
    DirBuilder::new().mode(0o700).create(&args.dir).map_err(at(&args.dir))?;
    let mut collected = Collected { files: Vec::new() };
    let mut keep = |name: &str, text: &str| -> Result<(), Failure> {
        let path = args.dir.join(name);
        write_anew(&path, text.as_bytes(), 0o600).map_err(at(&path))?;
        collected.files.push(path.display().to_string());
        Ok(())
    };
    keep("version", env!("CARGO_PKG_VERSION"))?;
    for (name, fetch) in DOCUMENTS {
        // A part that fails is worth knowing too.
        let text = match fetch(&endpoint) {
            Ok(document) => serde_json::to_string_pretty(&document).map_err(Failure::failed)?,
            Err(error) => format!("{{\"error\": {}}}", Value::from(Failure::from(error).message)),
        };
        keep(name, &text)?;
    }
    keep("metrics.txt", &endpoint.get::<routes::Metrics>()?.0)?;
    print(output, &collected, |out| collected.files.iter().try_for_each(|file| writeln!(out, "{file}")))
}
