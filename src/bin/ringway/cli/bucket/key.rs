//! `ringway key`: adds, lists and removes the access keys of the whole cluster, through any node.

use std::io::{self, Write};

use clap::{Args, Subcommand};

use super::restore::bucket_name;
use crate::cli::client::args::{ReadArgs, WriteArgs};
use crate::cli::client::endpoint::{Endpoint, cluster_client, read_client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::output::{Output, list as numbers, make_private, print, shell_word, shown};
use crate::daemon::keys::{KeyBody, KeyChanged, KeyRow};
use crate::daemon::routes;

/// Commands about access keys.
#[derive(Subcommand, Debug)]
pub(crate) enum KeyCommand {
    /// Add an access key to all nodes, and print its secret once.
    Add(AddKey),
    /// List the keys of the cluster, and those of the node's file.
    List(ListKeys),
    /// Remove an access key from all nodes.
    ///
    /// The command names each node that has not confirmed the removal, and then exits with 9. Otherwise no request
    /// of the key changes anything afterwards, also none that has begun.
    Remove(RemoveKey),
}

/// `ringway key add`.
#[derive(Args, Debug)]
pub(crate) struct AddKey {
    #[command(flatten)]
    node: WriteArgs,
    /// Id of the key, such as the name of a team.
    id: String,
    /// Bucket that the key may use. Can be repeated. Without it, the key may use all.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = bucket_name)]
    bucket: Vec<String>,
    /// Let the key only read.
    #[arg(long)]
    read_only: bool,
}

/// `ringway key list`.
#[derive(Args, Debug)]
pub(crate) struct ListKeys {
    #[command(flatten)]
    node: ReadArgs,
}

/// `ringway key remove`.
#[derive(Args, Debug)]
pub(crate) struct RemoveKey {
    #[command(flatten)]
    node: WriteArgs,
    /// Id of the key.
    id: String,
}

pub(crate) fn run(command: KeyCommand, output: Output) -> Result<(), Failure> {
    match command {
        KeyCommand::Add(args) => add(&args, output),
        KeyCommand::List(args) => list(&args, output),
        KeyCommand::Remove(args) => remove(&args, output),
    }
}

fn add(args: &AddKey, output: Output) -> Result<(), Failure> {
    let buckets = Some(args.bucket.clone()).filter(|buckets| !buckets.is_empty());
    let body = KeyBody { id: args.id.trim().to_owned(), remove: false, read_only: args.read_only, buckets };
    make_private()?;
    let endpoint = cluster_client(&args.node)?;
    let added = change(&endpoint, &body)?;
    print(output, &added, |out| {
        writeln!(out, "export AWS_ACCESS_KEY_ID={}", shell_word(added.id.as_ref()))?;
        writeln!(out, "export AWS_SECRET_ACCESS_KEY={}", added.secret.as_deref().unwrap_or_default())
    })?;
    if !added.unconfirmed.is_empty() {
        log::say(&format!(
            "node {} does not answer, and gets the key when it is back",
            numbers(&added.unconfirmed)
        ));
    }
    warn_of_absent(&endpoint, &args.bucket);
    Ok(())
}

/// Names the buckets that do not exist. That is no error, because the key may create them.
fn warn_of_absent(endpoint: &Endpoint, buckets: &[String]) {
    if buckets.is_empty() {
        return;
    }
    let listed = endpoint.get::<routes::Buckets>().ok();
    let rows = listed.as_ref().map_or(&[][..], |listed| &listed.buckets);
    for name in buckets.iter().filter(|name| !rows.iter().any(|row| row.name == **name && !row.is_deleted)) {
        log::say(&match listed.as_ref().is_some_and(|listed| listed.silent_shards.is_empty()) {
            true => format!("the bucket {name} does not exist; `ringway bucket create {name}` makes it"),
            false => format!("the bucket {name} may not exist: not every shard answers"),
        });
    }
}

fn remove(args: &RemoveKey, output: Output) -> Result<(), Failure> {
    let removed = change(
        &cluster_client(&args.node)?,
        &KeyBody { id: args.id.trim().to_owned(), remove: true, ..KeyBody::default() },
    )?;
    print(output, &removed, |out| writeln!(out, "removed key {}", shown(&removed.id)))?;
    if !removed.in_files_of.is_empty() {
        log::say(&format!(
            "the file of node {} has a key with this id, which is valid",
            numbers(&removed.in_files_of)
        ));
    }
    if removed.unconfirmed.is_empty() {
        return Ok(());
    }
    let why = format!(
        "node {} has not confirmed the removal; a stopped node never takes the key again, but one that is cut off \
         does until it is back, and a slow one may still commit a write of it; `ringway key list` asks again",
        numbers(&removed.unconfirmed)
    );
    Err(Failure::new(Exit::Incomplete, why))
}

fn list(args: &ListKeys, output: Output) -> Result<(), Failure> {
    let endpoint = read_client(&args.node)?;
    let listed = endpoint.retry::<routes::Keys>(&routes::NoBody)?;
    print(output, &listed, |out| {
        write_table(out, &listed.keys)?;
        listed.unconfirmed.iter().try_for_each(|node| {
            writeln!(out, "node {node} has not confirmed these keys: it does not answer")
        })
    })
}

fn change(endpoint: &Endpoint, body: &KeyBody) -> Result<KeyChanged, Failure> {
    Ok(endpoint.patient().retry::<routes::ChangeKey>(body)?)
}

fn write_table(out: &mut dyn Write, keys: &[KeyRow]) -> io::Result<()> {
    if keys.is_empty() {
        return writeln!(out, "no keys; `ringway key add ID` makes one");
    }
    let width = keys.iter().map(|key| key.id.len()).fold("key".len(), usize::max);
    writeln!(out, "{:width$}  kept in  may          buckets", "key")?;
    for key in keys {
        let place = if key.is_of_file { "file" } else { "cluster" };
        let rights = if key.read_only { "read" } else { "read, write" };
        let buckets = key.buckets.as_ref().map_or_else(|| "(all)".to_owned(), |buckets| buckets.join(","));
        writeln!(out, "{:width$}  {place:7}  {rights:11}  {}", shown(&key.id), shown(&buckets))?;
    }
    Ok(())
}
