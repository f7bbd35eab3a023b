//! Metadata of objects: the segment's id is the tag, and its labels are the attributes.

use std::time::{Duration, UNIX_EPOCH};

use object_store::path::Path;
use object_store::{Attribute, Attributes, ObjectMeta, Result};
use ringway::{Digest, SegmentId, SegmentInfo};

use crate::errors::refused;

/// Names of the labels of the standard attributes. They are stored, so they must not change.
const NAMES: [(Attribute, &str); 6] = [
    (Attribute::CacheControl, "cache-control"),
    (Attribute::ContentDisposition, "content-disposition"),
    (Attribute::ContentEncoding, "content-encoding"),
    (Attribute::ContentLanguage, "content-language"),
    (Attribute::ContentType, "content-type"),
    (Attribute::StorageClass, "storage-class"),
];
/// Beginning of the labels that hold a user's metadata.
const USER_PREFIX: &str = "meta-";

/// Returns the metadata of a segment. It has no version, as that would promise that old versions can be read.
pub fn meta(info: &SegmentInfo) -> Result<ObjectMeta> {
    Ok(ObjectMeta {
        location: Path::parse(&info.path)?,
        last_modified: (UNIX_EPOCH + Duration::from_nanos(info.sealed_at.0)).into(),
        size: info.bytes,
        e_tag: Some(tag(info.id, info.root)),
        version: None,
    })
}

/// Returns the tag of a segment. Its id alone may mean other content after a recovery, or in a restored cluster.
pub fn tag(id: SegmentId, root: Digest) -> String {
    format!("{id}-{:.32}", root.to_string())
}

/// Returns a list of tags with the segment's tag in the place of its id, which was the tag in earlier releases.
pub fn renewed(tags: &str, info: &SegmentInfo) -> String {
    let renew = |one: &str| if one == info.id.to_string() { tag(info.id, info.root) } else { one.to_owned() };
    Vec::from_iter(tags.split(',').map(str::trim).map(renew)).join(",")
}

/// Returns the labels that store attributes.
pub fn labels(key: &Path, attributes: &Attributes) -> Result<Vec<(String, String)>> {
    let name = |attribute: &Attribute| {
        if let Attribute::Metadata(name) = attribute {
            return Ok(format!("{USER_PREFIX}{name}"));
        }
        let name = NAMES.into_iter().find(|(known, _)| known == attribute).map(|(_, name)| name.to_owned());
        name.ok_or_else(|| refused(key, format!("the attribute {attribute:?} is unknown")))
    };
    attributes.iter().map(|(attribute, value)| Ok((name(attribute)?, value.to_string()))).collect()
}

/// Returns the attributes among a segment's labels.
pub fn attributes(info: &SegmentInfo) -> Attributes {
    let attribute = |name: &str| match name.strip_prefix(USER_PREFIX) {
        Some(name) => Some(Attribute::Metadata(name.to_owned().into())),
        None => NAMES.into_iter().find(|(_, known)| *known == name).map(|(attribute, _)| attribute),
    };
    info.labels.iter().filter_map(|(name, value)| Some((attribute(name)?, value.clone()))).collect()
}
