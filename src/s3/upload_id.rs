//! Ids of uploads: `TIME-rNODE-RANDOM[-CONDITION]...-BUCKET`. An id alone tells a node how to treat a request.

use std::time::{Duration, SystemTime};

use super::call::digest_of;
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Error, Result};
use super::wire::head::Head;
use crate::base::ids::NodeId;
use crate::base::limits::LABEL_BYTES_MAX;

/// Mark before the node at which an upload has begun. By it, 0.1.19 knows that the shard keeps the upload.
const NODE: &str = "r";
/// Marks of the conditions in an id, whose other fields are hexadecimal. Clients send the id in each address.
const MATCHES: &str = "m";
const NONE_MATCHES: &str = "n";
const TAGS_BYTES_MAX: usize = 200;

/// Returns the id of an upload that begins now, in the bucket with this id. The ids of a node sort by their times.
///
/// The id carries the conditions of the beginning to whichever node commits the upload.
pub(super) fn new_id(node: NodeId, bucket: u64, conditions: &Conditions) -> Result<String> {
    let micros = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
    let mut id = format!("{micros:014x}-{NODE}{node}-{}", crate::store::blocking::random::new_cluster_id());
    for (mark, tags) in [(MATCHES, &conditions.matches), (NONE_MATCHES, &conditions.none_matches)] {
        let Some(tags) = tags else { continue };
        Code::InvalidArgument
            .unless(tags.len() <= TAGS_BYTES_MAX, "a condition of an upload has at most 200 bytes")?;
        id.extend(["-", mark, &hex::encode(tags.as_bytes())]);
    }
    Ok(format!("{id}-{bucket}"))
}

/// Returns the conditions with which the upload of a request has begun.
fn first_conditions(head: &Head) -> Conditions {
    let tags = |mark| {
        let field = upload_id(head).split('-').find_map(|field| field.strip_prefix(mark))?;
        String::from_utf8(hex::decode(field).ok()?).ok()
    };
    let mut conditions = Conditions::default();
    conditions.matches = tags(MATCHES);
    conditions.none_matches = tags(NONE_MATCHES);
    conditions
}

/// Returns the conditions of a write, with those of its upload.
pub(super) fn conditions_of(head: &Head) -> Result<Conditions> {
    Ok(Conditions::of(head, "")?.and(first_conditions(head)))
}

pub(super) fn upload_id(head: &Head) -> &str {
    head.parameter("uploadId").unwrap_or_default()
}

/// Returns the node at which the upload of a request has begun.
pub(super) fn first_node(head: &Head) -> Option<NodeId> {
    upload_id(head).split('-').nth(1)?.strip_prefix(NODE)?.parse().ok().map(NodeId)
}

/// Returns the name of an upload in its shard. It stands for the whole id, and sorts by the time.
pub(super) fn name_of(id: &str) -> String {
    format!("{:016x}{}", micros_of(id), digest_of(&[id]))
}

/// Returns the text by which an object names its upload. An id with long conditions fits into no label.
pub(super) fn label_of(id: &str) -> String {
    if id.len() <= LABEL_BYTES_MAX { id.to_owned() } else { name_of(id) }
}

pub(super) fn beginning_of(id: &str) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_micros(micros_of(id))
}

fn micros_of(id: &str) -> u64 {
    id.split('-').next().and_then(|time| u64::from_str_radix(time, 16).ok()).unwrap_or_default()
}

pub(super) fn unknown() -> Error {
    Code::NoSuchUpload.because("the upload was completed or aborted, has expired, or has lost its bucket")
}
