//! DeleteObject and DeleteObjects. A key that does not exist counts as deleted, unless the deletion has `If-Match`.
//! So one racer wins, and its token tells its retry from the losers.

use std::collections::BTreeSet;

use hyper::StatusCode;

use super::answer::{Answer, Body, document, empty};
use super::attempt::Attempt;
use super::call::Call;
use super::commit::Change;
use super::payload::Payload;
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Error, Result};
use super::wire::names::path_of;
use super::wire::xml::{Element, Xml};
use crate::handles::shard::Shard;
use crate::shard::types::batch::Batch;

/// Most keys of a request, as in S3, and of one batch. With the longest keys, that fits into an entry of the log.
const KEYS_MAX: usize = 1000;
const BATCH_KEYS_MAX: usize = 500;

pub(super) async fn one(call: &Call, shard: &Shard) -> Result<Answer> {
    delete(call, shard, &call.head.key, &Conditions::of(&call.head, "")?).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

pub(super) async fn many(call: &Call, shard: &Shard, body: Body) -> Result<Answer> {
    let asked = Element::parse(&Payload::of_request(call, body, None)?.document().await?, "Delete")?;
    let objects: Option<Vec<_>> =
        asked.all("Object").map(|object| Some((object.value("Key")?, object))).collect();
    let objects = objects.filter(|all| (1..=KEYS_MAX).contains(&all.len()));
    let objects = objects
        .ok_or_else(|| Code::MalformedXML.because("a request deletes 1 to 1,000 objects with keys"))?;
    let is_plain = |object: &Element| check(object).is_ok() && object.value("ETag").is_none();
    let plain = objects.iter().filter(|(_, object)| is_plain(object));
    let paths = BTreeSet::from_iter(plain.filter_map(|(key, _)| path_of(&call.head.bucket, key).ok()));
    for (done, paths) in Vec::from_iter(paths).chunks(BATCH_KEYS_MAX).enumerate() {
        let attempt = Attempt::of(call, &call.head.bucket, &Conditions::default(), || paths.join("\n"));
        let deleted =
            attempt.commit(shard, || async { Ok(paths.iter().fold(Batch::new(), Batch::delete)) }).await;
        let partly = |why| Code::InternalError.because(format_args!("only some keys are deleted: {why}"));
        deleted.map_err(|error| if done == 0 { Error::from(error) } else { partly(error) })?;
    }
    let is_quiet = asked.value("Quiet").is_some_and(|quiet| quiet.trim() == "true");
    let mut xml = Xml::new("DeleteResult");
    for (key, object) in objects {
        let done = match (check(object), object.value("ETag")) {
            (Ok(()), tag @ Some(_)) => delete(call, shard, key, &Conditions::of_tag(tag)).await,
            (done, _) => done,
        };
        if done.is_err() || !is_quiet {
            xml.group(if done.is_ok() { "Deleted" } else { "Error" }, |xml| {
                xml.leaf("Key", key).maybe("VersionId", object.value("VersionId"));
                done.err().inspect(|error| error.write(xml));
            });
        }
    }
    Ok(document(xml))
}

/// Refuses a version, a condition that is no tag, and a slip that would lose a condition or a part of a key.
fn check(object: &Element) -> Result<()> {
    let is_known =
        object.children.iter().all(|child| ["Key", "VersionId", "ETag"].contains(&child.name.as_str()));
    Code::NotImplemented.unless(is_known, "a deletion can depend on the ETag only")?;
    let is_sound = |child: &Element| child.children.is_empty() && object.all(&child.name).count() == 1;
    Code::MalformedXML.unless(
        object.text.trim().is_empty() && object.children.iter().all(is_sound),
        "an `Object` has `Key`, `ETag` and `VersionId` at most once, each with a text, and no text of its own",
    )?;
    Code::NoSuchVersion
        .unless(object.value("VersionId").is_none_or(|id| id == "null"), "a bucket keeps no versions")
}

async fn delete(call: &Call, shard: &Shard, key: &str, conditions: &Conditions) -> Result<()> {
    let Ok(path) = path_of(&call.head.bucket, key) else { return conditions.check_write(None) };
    let change = Change::new(call, shard, &path, conditions, String::new);
    change.commit(|| async { Ok(Batch::new().delete(&path)) }).await.map(drop)
}
