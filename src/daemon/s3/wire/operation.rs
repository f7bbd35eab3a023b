//! Operation of a request. A parameter or a header that asks for something else is refused, and never ignored.

use super::error::{Code, Result};
use super::head::Head;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Operation {
    ListBuckets,
    CreateBucket,
    HeadBucket,
    DeleteBucket,
    GetBucketLocation,
    GetBucketVersioning,
    ListObjects,
    ListObjectsV2,
    ListObjectVersions,
    PutObject,
    GetObject,
    HeadObject,
    DeleteObject,
    DeleteObjects,
    CopyObject,
    CreateMultipartUpload,
    UploadPart,
    UploadPartCopy,
    CompleteMultipartUpload,
    AbortMultipartUpload,
    ListMultipartUploads,
    ListParts,
}

/// Headers that any request may have, without `x-amz-`. Each asks for nothing, or for what every request gets.
const HARMLESS: &str = "date content-sha256 decoded-content-length trailer sdk-checksum-algorithm security-token \
                        api-version user-agent request-payer bypass-governance-retention checksum-mode te";
/// Headers that pass only with a value that asks for what happens anyway.
const ANYWAY: [(&str, &[&str]); 6] = [
    ("acl", &["private", "bucket-owner-full-control"]),
    ("storage-class", &["STANDARD"]),
    ("bucket-object-lock-enabled", &["false", "False"]),
    ("object-ownership", &["BucketOwnerEnforced"]),
    ("tagging", &[""]),
    ("tagging-directive", &["COPY", "REPLACE"]),
];
const SOURCE: &str = "copy-source copy-source-if-match copy-source-if-none-match copy-source-if-modified-since \
                      copy-source-if-unmodified-since";
/// Parameters of a signature of version 2.
const SIGNATURE_V2: &str = "AWSAccessKeyId Expires Signature content-type content-md5";

impl Operation {
    pub(crate) fn of(head: &Head) -> Result<Self> {
        let (has, copies) =
            (|name| head.parameter(name).is_some(), head.header("x-amz-copy-source").is_some());
        let (of_bucket, of_key) = (!head.bucket.is_empty() && head.key.is_empty(), !head.key.is_empty());
        let operation = match head.method.as_str() {
            "GET" if !of_bucket && !of_key => Self::ListBuckets,
            "GET" if of_bucket && has("location") => Self::GetBucketLocation,
            "GET" if of_bucket && has("versioning") => Self::GetBucketVersioning,
            "GET" if of_bucket && has("versions") => Self::ListObjectVersions,
            "GET" if of_bucket && has("uploads") => Self::ListMultipartUploads,
            "GET" if of_bucket && head.parameter("list-type") == Some("2") => Self::ListObjectsV2,
            "GET" if of_bucket => Self::ListObjects,
            "GET" if has("uploadId") => Self::ListParts,
            "GET" => Self::GetObject,
            "HEAD" if of_bucket => Self::HeadBucket,
            "HEAD" if of_key => Self::HeadObject,
            "PUT" if of_bucket => Self::CreateBucket,
            "PUT" if of_key && has("uploadId") && copies => Self::UploadPartCopy,
            "PUT" if of_key && has("uploadId") => Self::UploadPart,
            "PUT" if of_key && copies => Self::CopyObject,
            "PUT" if of_key => Self::PutObject,
            "DELETE" if of_bucket => Self::DeleteBucket,
            "DELETE" if of_key && has("uploadId") => Self::AbortMultipartUpload,
            "DELETE" if of_key => Self::DeleteObject,
            "POST" if of_bucket && has("delete") => Self::DeleteObjects,
            "POST" if of_key && has("uploads") => Self::CreateMultipartUpload,
            "POST" if of_key && has("uploadId") => Self::CompleteMultipartUpload,
            "POST" | "OPTIONS" => return Err(lacking(format_args!("this {} request", head.method))),
            _ => return Err(Code::MethodNotAllowed.because("the method does not apply to this address")),
        };
        operation.check(head).map(|()| operation)
    }

    /// Returns whether the operation needs the right to write.
    pub(crate) fn writes(self) -> bool {
        self.changes_shard() || self.is_of_upload() && self != Self::ListParts
    }

    /// Returns whether the operation needs the node that may write the bucket's shard.
    pub(crate) fn changes_shard(self) -> bool {
        let of_objects =
            matches!(self, Self::PutObject | Self::CopyObject | Self::DeleteObject | Self::DeleteObjects);
        of_objects || matches!(self, Self::CreateBucket | Self::DeleteBucket | Self::CreateMultipartUpload)
    }

    /// Returns whether the operation needs the node that has its upload.
    pub(crate) fn is_of_upload(self) -> bool {
        let of_part = matches!(self, Self::UploadPart | Self::UploadPartCopy | Self::ListParts);
        of_part || matches!(self, Self::CompleteMultipartUpload | Self::AbortMultipartUpload)
    }

    fn check(self, head: &Head) -> Result<()> {
        let (parameters, headers) = self.takes();
        for (name, _) in &head.query {
            let is_known = among(parameters, name) || among(SIGNATURE_V2, name);
            if !is_known && !name.to_ascii_lowercase().starts_with("x-") {
                return Err(lacking(format_args!("the parameter {name:?} of {self:?}")));
            }
        }
        for (name, value) in &head.headers {
            let passes = match name.as_str().strip_prefix("x-amz-") {
                Some(own) => {
                    let is_usual = |(known, values): &(&str, &[&str])| {
                        *known == own && values.iter().any(|one| value == one)
                    };
                    let copies = matches!(self, Self::CopyObject | Self::UploadPartCopy);
                    among(HARMLESS, own)
                        || among(headers, own)
                        || copies && among(SOURCE, own)
                        || ANYWAY.iter().any(is_usual)
                }
                None if name.as_str().starts_with("if-") || name == "content-range" => {
                    among(headers, name.as_str())
                }
                None => true,
            };
            if !passes {
                return Err(lacking(format_args!("the header `{name}` of {self:?}, with this value,")));
            }
        }
        match head.parameter("versionId") {
            None | Some("null") => Ok(()),
            Some(_) => Err(Code::NoSuchVersion.because("a bucket keeps no versions")),
        }
    }

    /// Returns the parameters and the headers of the operation. A `*` stands for any end.
    fn takes(self) -> (&'static str, &'static str) {
        match self {
            Self::ListBuckets => ("max-buckets continuation-token prefix bucket-region", ""),
            Self::CreateBucket => ("", "checksum-*"),
            Self::HeadBucket | Self::DeleteBucket => ("", ""),
            Self::GetBucketLocation => ("location", ""),
            Self::GetBucketVersioning => ("versioning", ""),
            Self::ListObjects => ("prefix delimiter max-keys encoding-type marker", ""),
            Self::ListObjectsV2 => (
                "list-type prefix delimiter max-keys encoding-type continuation-token start-after fetch-owner",
                "",
            ),
            Self::ListObjectVersions => {
                ("versions prefix delimiter max-keys encoding-type key-marker version-id-marker", "")
            }
            Self::PutObject => ("", "meta-* checksum-* if-match if-none-match"),
            Self::GetObject | Self::HeadObject => (
                "versionId partNumber response-*",
                "if-match if-none-match if-modified-since if-unmodified-since if-range",
            ),
            Self::DeleteObject => ("versionId", "if-match"),
            Self::DeleteObjects => ("delete", "checksum-*"),
            Self::CopyObject => ("", "meta-* metadata-directive if-match if-none-match"),
            Self::CreateMultipartUpload => ("uploads", "meta-* checksum-algorithm checksum-type"),
            Self::UploadPart => ("uploadId partNumber", "checksum-*"),
            Self::UploadPartCopy => ("uploadId partNumber", "copy-source-range"),
            Self::CompleteMultipartUpload => ("uploadId", "checksum-* mp-object-size if-match if-none-match"),
            Self::AbortMultipartUpload => ("uploadId", ""),
            Self::ListMultipartUploads => {
                ("uploads prefix delimiter max-uploads encoding-type key-marker upload-id-marker", "")
            }
            Self::ListParts => ("uploadId max-parts part-number-marker", ""),
        }
    }
}

fn among(names: &str, name: &str) -> bool {
    names
        .split_whitespace()
        .any(|one| one.strip_suffix('*').map_or(one == name, |start| name.starts_with(start)))
}

fn lacking(what: std::fmt::Arguments<'_>) -> super::error::Error {
    Code::NotImplemented.because(format_args!("{what} asks for something that Ringway does not have"))
}
