//! Decisions about headers. One is refused if a success would be a false promise, and any other one passes.
//!
//! A list of allowed headers would break each client that gains one. `tests/s3/model.py` compares with S3's model.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::error::{Code, Result};
use super::head::Head;
use super::operation::{Operation, among};

/// Id and name of the owner of everything.
pub(crate) const OWNER: &str = "ringway";
pub(crate) const NO_GRANTS: &str = "only access keys give rights, and the owner `ringway` has all of them";
pub(crate) const NO_TAGS: &str = "Ringway stores no tags";

/// Headers, without `x-amz-`, that an operation obeys or that ask for what happens anyway.
const OF_S3: &str = "api-version bucket-namespace bypass-governance-retention checksum-algorithm checksum-mode \
    checksum-type content-sha256 copy-source date decoded-content-length metadata-directive mfa mp-object-size \
    object-annotation-directive object-ownership optional-object-attributes request-payer sdk-checksum-algorithm \
    security-token tagging-count tagging-directive te trailer transition-default-minimum-object-size user-agent";
/// Headers of HTTP, of the SDKs and of usual proxies.
const OF_HTTP: &str = "accept accept-encoding accept-language amz-sdk-invocation-id amz-sdk-request amz-sdk-retry \
    authorization cache-control connection content-disposition content-encoding content-language content-length \
    content-md5 content-type cookie date expect expires forwarded host keep-alive origin pragma range referer te \
    transfer-encoding user-agent via x-forwarded-for x-forwarded-host x-forwarded-port x-forwarded-proto x-real-ip";
/// Words in the name of an `x-amz-` header that ask for a lacking feature. Each has the values that ask for nothing.
const LACKING: [(&str, &str, &str); 10] = [
    ("acl", "private bucket-owner-read bucket-owner-full-control", NO_GRANTS),
    ("append", "false", "Ringway appends to no object"),
    ("encryption", "false", "Ringway does not encrypt stored objects"),
    ("expected-bucket-owner", OWNER, "Ringway has no accounts, and the owner of each bucket is `ringway`"),
    ("object-lock", "false off", "Ringway locks no objects"),
    ("rename", "", "Ringway renames no objects; copy and delete"),
    ("storage-class", "standard reduced_redundancy", "every object has the class STANDARD"),
    ("tagging", "", NO_TAGS),
    ("website-redirect-location", "", "Ringway stores no redirects"),
    ("write-offset", "", "Ringway appends to no object"),
];

static PLAIN: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let of_s3 = OF_S3.split_whitespace().map(|name| format!("x-amz-{name}"));
    of_s3.chain(OF_HTTP.split_whitespace().map(str::to_owned)).collect()
});

enum Decision {
    Passes,
    Unknown,
    Refused(&'static str),
}

/// Checks the headers of a request. Returns the names of those that pass without being known.
pub(crate) fn check(operation: Operation, head: &Head) -> Result<Vec<&str>> {
    let mut unknown = Vec::new();
    for (name, value) in &head.headers {
        match decide(operation, name.as_str(), value.to_str().unwrap_or("?")) {
            Decision::Passes => {}
            Decision::Unknown => unknown.push(name.as_str()),
            Decision::Refused(why) => {
                // The value may be a key for encryption.
                let message = format!("{operation} cannot do what the header `{name}` asks for: {why}");
                return Err(Code::NotImplemented.because(message).with("Header", name));
            }
        }
    }
    Ok(unknown)
}

fn decide(operation: Operation, name: &str, value: &str) -> Decision {
    let passes_if = |holds, why| if holds { Decision::Passes } else { Decision::Refused(why) };
    if PLAIN.contains(name) || among("x-amz-meta-* x-ringway-*", name) {
        return Decision::Passes;
    } else if has_words(name, "if") {
        return passes_if(is_checked(operation, name), "the operation does not check this condition");
    } else if name == "content-range" {
        return Decision::Refused("Ringway writes whole objects only");
    }
    let Some(own) = name.strip_prefix("x-amz-") else { return Decision::Unknown };
    if own == "copy-source-range" {
        passes_if(operation != Operation::CopyObject, "only UploadPartCopy copies a range")
    } else if own.starts_with("checksum-") {
        let lacks_content = operation.copies() || operation == Operation::CreateMultipartUpload;
        passes_if(!lacks_content, "the request has no content to compare a checksum with")
    } else if own.starts_with("grant-") {
        let is_owner =
            |one: &str| one.trim().strip_prefix("id=").is_some_and(|id| id.trim_matches('"') == OWNER);
        passes_if(value.split_terminator(',').all(is_owner), NO_GRANTS)
    } else if let Some((_, idle, why)) = LACKING.into_iter().find(|(words, ..)| has_words(own, words)) {
        passes_if(value.is_empty() || among(idle, &value.to_ascii_lowercase()), why)
    } else {
        Decision::Unknown
    }
}

fn is_checked(operation: Operation, condition: &str) -> bool {
    use Operation as O;
    let reads = matches!(operation, O::GetObject | O::HeadObject);
    let stores = matches!(
        operation,
        O::PutObject | O::CopyObject | O::CreateMultipartUpload | O::CompleteMultipartUpload
    );
    match condition {
        "if-match" => reads || stores || operation == O::DeleteObject,
        "if-none-match" => reads || stores,
        "if-modified-since" | "if-unmodified-since" | "if-range" => reads,
        _ => condition.strip_prefix("x-amz-copy-source-if-").is_some_and(|kind| {
            operation.copies() && among("match none-match modified-since unmodified-since", kind)
        }),
    }
}

/// Returns whether a name has these whole words. `exif-date` has no `if`.
fn has_words(name: &str, words: &str) -> bool {
    format!("-{name}-").contains(&format!("-{words}-"))
}
