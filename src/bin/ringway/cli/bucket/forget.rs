//! `ringway bucket forget`: erases the past of a bucket or of one key, and waits until the nodes have confirmed that.

use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use ringway::admin::trash::TrashSelection;

use super::restore::bucket_name;
use crate::cli::client::args::{Within, WriteArgs};
use crate::cli::client::endpoint::{Endpoint, cluster_client};
use crate::cli::files::trash::trashed;
use crate::cli::process::confirm::Consent;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, bytes, count, list as numbers, print, shown};
use crate::daemon::buckets::{ForgetBody, Forgotten};
use crate::daemon::routes;

/// Pause between two questions to the nodes.
const PAUSE: Duration = Duration::from_millis(200);

/// `ringway bucket forget`.
#[derive(Args, Debug)]
pub(crate) struct ForgetBucket {
    #[command(flatten)]
    node: WriteArgs,
    /// Name of the bucket, which may be deleted.
    #[arg(value_parser = bucket_name)]
    name: String,
    /// Erase only the earlier versions of this key. Restores then lack the key.
    #[arg(long)]
    key: Option<String>,
    #[command(flatten)]
    within: Within,
    #[command(flatten)]
    consent: Consent,
}

pub(super) fn run(args: &ForgetBucket, output: Output) -> Result<(), Failure> {
    let endpoint = cluster_client(&args.node)?.patient();
    let mut body =
        ForgetBody { bucket: args.name.clone(), key: args.key.clone(), dry_run: false, index: None };
    args.consent.ask(|| loss(&endpoint, args, &body))?;
    let end = Instant::now() + Duration::from_millis(args.within.millis());
    let mut done = endpoint.retry::<routes::ForgetBucket>(&body)?;
    body.index = done.index;
    while done.unconfirmed.iter().any(|node| node.is_working) && Instant::now() + PAUSE < end {
        thread::sleep(PAUSE);
        // The versions are erased, so a failure here must not hide that.
        let Ok(later) = endpoint.call::<routes::ForgetBucket>(&body) else { continue };
        done.versions += later.versions;
        done.bytes += later.bytes;
        done.confirmed = later.confirmed;
        done.unconfirmed = later.unconfirmed;
    }
    print(output, &done, |out| write_done(out, args, &done))?;
    if done.unconfirmed.is_empty() {
        return check_key(&endpoint, args, &done);
    }
    let nodes = numbers(&Vec::from_iter(done.unconfirmed.iter().map(|one| one.node)));
    let why = format!(
        "node {nodes} may still have the erased versions; repeat the command until every node has confirmed"
    );
    Err(Failure::new(Exit::Incomplete, why))
}

/// Fails if the key had nothing, and was meant as a folder or as a path with the bucket, which has versions.
fn check_key(endpoint: &Endpoint, args: &ForgetBucket, done: &Forgotten) -> Result<(), Failure> {
    let Some(key) = args.key.as_ref().filter(|_| done.versions == 0 && !done.has_present) else {
        return Ok(());
    };
    let folder = format!("{}/", args.name);
    let plain = key.trim_end_matches(['*', '/']);
    let mut meant = TrashSelection::default();
    meant.paths.extend(plain.starts_with(&folder).then(|| plain.to_owned()));
    meant.paths.extend((plain != key).then(|| format!("{folder}{plain}").trim_end_matches('/').to_owned()));
    if meant.paths.is_empty() {
        return Ok(());
    }
    let Some(kept) = trashed(endpoint, done.shard, &meant)?.files.into_iter().next() else { return Ok(()) };
    Err(Failure::failed(format!(
        "no version has the key {key:?}, and those of {:?} stay; `--key` takes one whole key, without its bucket",
        kept.path.strip_prefix(&folder).unwrap_or(&kept.path)
    )))
}

/// Says which versions would go. Returns `None` if it is certain that none would.
fn loss(endpoint: &Endpoint, args: &ForgetBucket, body: &ForgetBody) -> Result<Option<String>, Failure> {
    let found = endpoint.retry::<routes::ForgetBucket>(&ForgetBody { dry_run: true, ..body.clone() })?;
    let what = match (found.versions, found.unconfirmed.first()) {
        (0, None) => return Ok(None),
        (0, Some(silent)) => format!("the versions that the silent node {} may have", silent.node),
        (1.., _) => amount(&found),
    };
    let effect = match args.key {
        Some(_) => "restores then lack that key, and delete a version that is newer than their time",
        None => "no restore then reaches an earlier time",
    };
    Ok(Some(format!("this erases the past of {} for good: {what}; {effect}", subject(args))))
}

fn write_done(out: &mut dyn Write, args: &ForgetBucket, done: &Forgotten) -> io::Result<()> {
    writeln!(out, "erased the past of {}: {}", subject(args), amount(done))?;
    if done.has_present {
        writeln!(
            out,
            "the key's present version stays; to erase it too, delete the key and repeat the command"
        )?;
    }
    if !done.confirmed.is_empty() {
        writeln!(out, "confirmed by node {}", numbers(&done.confirmed))?;
    }
    done.unconfirmed
        .iter()
        .try_for_each(|one| writeln!(out, "not confirmed by node {}: {}", one.node, shown(&one.why)))
}

fn subject(args: &ForgetBucket) -> String {
    match &args.key {
        Some(key) => format!("key {key:?} in bucket {}", args.name),
        None => format!("bucket {}", args.name),
    }
}

fn amount(found: &Forgotten) -> String {
    format!("{} of {}", count(found.versions, "version"), bytes(found.bytes))
}
