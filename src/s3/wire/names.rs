//! Names of buckets and keys, and their paths in a shard (docs/internals/formats.md).

use std::net::Ipv4Addr;

use super::error::{Code, Result};
pub(crate) use crate::base::buckets::BUCKET_RECORDS as RECORDS;
pub(crate) use crate::base::buckets::place_of;

/// Name of the file that stands for a key which ends with `/`.
pub(crate) const FOLDER_MARKER: &str = ".ringway-folder";
/// Beginnings of the names that Ringway keeps for itself.
const RESERVED: [&str; 2] = [".ringway", "ringlog-"];
pub(crate) const KEY_BYTES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 255;

/// Checks the name of a bucket by S3's rules.
pub fn check_bucket(name: &str) -> Result<()> {
    let is_plain = |one: char| one.is_ascii_lowercase() || one.is_ascii_digit();
    let is_label = |label: &str| {
        label.starts_with(is_plain)
            && label.ends_with(is_plain)
            && label.chars().all(|one| is_plain(one) || one == '-')
    };
    Code::InvalidBucketName.unless(
        (3..=63).contains(&name.len()) && name.split('.').all(is_label) && name.parse::<Ipv4Addr>().is_err(),
        "a bucket's name has 3 to 63 of a-z, 0-9, `-` and `.`, as a host name does, and is no address",
    )
}

pub(crate) fn record_of(bucket: &str) -> String {
    format!("{RECORDS}{bucket}")
}

/// Returns the path of a key, or why the key can have no file.
pub(crate) fn path_of(bucket: &str, key: &str) -> Result<String> {
    Code::KeyTooLongError
        .unless(key.len() <= KEY_BYTES_MAX, format_args!("a key has at most {KEY_BYTES_MAX} bytes"))?;
    let folder = key.strip_suffix('/');
    for name in folder.unwrap_or(key).split('/') {
        let flaw = match name {
            "" => "begins with `/`, or has `//`",
            "." | ".." => "has `.` or `..` between its slashes",
            _ if name.len() > NAME_BYTES_MAX => "has more than 255 bytes between two slashes",
            _ if name.contains(char::is_control) => "has a control character",
            _ if name.contains(['\u{fffe}', '\u{ffff}']) => "has a character that XML lacks",
            _ if RESERVED.iter().any(|start| name.starts_with(start)) => {
                "has a name that begins with `.ringway` or `ringlog-`"
            }
            _ => continue,
        };
        return Err(
            Code::InvalidArgument.because(format_args!("a key is the name of a file, and this one {flaw}"))
        );
    }
    Ok(format!("{bucket}/{key}{}", if folder.is_some() { FOLDER_MARKER } else { "" }))
}

/// Returns the key of a path in a bucket.
pub fn key_of<'a>(bucket: &str, path: &'a str) -> &'a str {
    let key = &path[bucket.len() + 1..];
    key.strip_suffix(FOLDER_MARKER).filter(|folder| folder.ends_with('/')).unwrap_or(key)
}

/// Returns the folders above a key whose markers have later paths than the key, although their keys are earlier.
pub(crate) fn overtaken_folders(key: &str) -> impl Iterator<Item = &str> {
    let splits = key.match_indices('/').map(|(at, _)| key.split_at(at + 1));
    splits.filter(|(_, rest)| !rest.is_empty() && *rest < FOLDER_MARKER).map(|(folder, _)| folder)
}

/// Returns the lowest text after this one.
pub fn successor(text: &str) -> String {
    format!("{text}\0")
}

/// Returns the lowest text after all texts with this beginning, if there is one.
pub fn beyond(prefix: &str) -> Option<String> {
    let (at, next) =
        prefix.char_indices().rev().find_map(|(at, last)| Some((at, (last..=char::MAX).nth(1)?)))?;
    Some(format!("{}{next}", &prefix[..at]))
}
