//! Operation of a request. An unknown parameter may select an unknown operation, so only a list ignores it.

use std::fmt;

use super::error::{Code, Result};
use super::head::Head;
use super::subresources::{Reply, Subresource, is_subresource};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Operation {
    ListBuckets,
    CreateBucket,
    HeadBucket,
    DeleteBucket,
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
    GetBucketLifecycleConfiguration,
    PutBucketLifecycleConfiguration,
    DeleteBucketLifecycle,
    /// Operation on a feature that Ringway lacks.
    Lacking(&'static Subresource),
}

/// Parameters of a signature of version 2.
const SIGNATURE_V2: &str = "AWSAccessKeyId Expires Signature content-type content-md5";

impl Operation {
    pub(crate) fn of(head: &Head) -> Result<Self> {
        let operation = match Subresource::of(head) {
            Some(asked) if asked.reply == Reply::Refused => return Ok(Self::Lacking(asked)),
            Some(asked) => Self::Lacking(asked),
            None => Self::of_method(head)?,
        };
        let is_list = || {
            operation.takes("prefix")
                && head.query.iter().any(|(name, _)| among("list-type prefix delimiter", name))
        };
        let selects = |name: &&str| !is_list() || is_subresource(name) || *name == "list-type";
        match operation.unknown_parameters(head).find(selects) {
            None => Ok(operation),
            Some(name) => Err(Code::NotImplemented.because(format_args!(
                "Ringway has no operation for {} with the parameter {name:?} at this address",
                head.method
            ))),
        }
    }

    fn of_method(head: &Head) -> Result<Self> {
        let has = |name| head.parameter(name).is_some();
        let copies = head.header("x-amz-copy-source").is_some() || has("x-amz-copy-source");
        let of_bucket = !head.bucket.is_empty() && head.key.is_empty();
        let of_key = !head.key.is_empty();
        Ok(match head.method.as_str() {
            "GET" if !of_bucket && !of_key => Self::ListBuckets,
            "GET" if of_bucket && has("lifecycle") => Self::GetBucketLifecycleConfiguration,
            "PUT" if of_bucket && has("lifecycle") => Self::PutBucketLifecycleConfiguration,
            "DELETE" if of_bucket && has("lifecycle") => Self::DeleteBucketLifecycle,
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
            "POST" | "OPTIONS" => {
                let message =
                    format!("Ringway has no operation for this {}: no forms, and no CORS", head.method);
                return Err(Code::NotImplemented.because(message));
            }
            _ => return Err(Code::MethodNotAllowed.because("the method does not apply to this address")),
        })
    }

    /// Returns whether the operation needs the right to write.
    pub(crate) fn writes(self) -> bool {
        self.changes_shard()
            || self.is_of_upload() && self != Self::ListParts
            || matches!(self, Self::Lacking(asked) if asked.method != "GET")
    }

    pub(super) fn copies(self) -> bool {
        matches!(self, Self::CopyObject | Self::UploadPartCopy)
    }

    /// Returns whether the operation needs the node that may write the bucket's shard.
    pub(crate) fn changes_shard(self) -> bool {
        let of_objects =
            matches!(self, Self::PutObject | Self::CopyObject | Self::DeleteObject | Self::DeleteObjects);
        let of_rules = matches!(self, Self::PutBucketLifecycleConfiguration | Self::DeleteBucketLifecycle);
        of_objects
            || of_rules
            || matches!(self, Self::CreateBucket | Self::DeleteBucket | Self::CreateMultipartUpload)
    }

    /// Returns whether the operation names an upload.
    pub(crate) fn is_of_upload(self) -> bool {
        let of_part = matches!(self, Self::UploadPart | Self::UploadPartCopy | Self::ListParts);
        of_part || matches!(self, Self::CompleteMultipartUpload | Self::AbortMultipartUpload)
    }

    /// Refuses an operation that has no true answer, and a version.
    pub(crate) fn check(self, head: &Head) -> Result<()> {
        if let Self::Lacking(asked) = self
            && asked.reply == Reply::Refused
        {
            return Err(asked.refusal());
        }
        match head.parameter("versionId") {
            None | Some("null") => Ok(()),
            Some(id) => Err(Code::NoSuchVersion.because("a bucket keeps no versions").with("VersionId", id)),
        }
    }

    /// Returns the names of the parameters that the operation does not take. In S3, one with `x-` selects nothing.
    pub(crate) fn unknown_parameters(self, head: &Head) -> impl Iterator<Item = &str> {
        let names = head.query.iter().map(|(name, _)| name.as_str());
        names.filter(move |name| !among("x-* X-*", name) && !self.takes(name) && !among(SIGNATURE_V2, name))
    }

    /// Returns whether the operation has a parameter.
    pub(crate) fn takes(self, name: &str) -> bool {
        let names = match self {
            Self::ListBuckets => "max-buckets continuation-token prefix bucket-region",
            Self::CreateBucket
            | Self::HeadBucket
            | Self::DeleteBucket
            | Self::PutObject
            | Self::CopyObject => "",
            Self::ListObjects => "prefix delimiter max-keys encoding-type marker",
            Self::ListObjectsV2 => {
                "list-type prefix delimiter max-keys encoding-type continuation-token start-after fetch-owner"
            }
            Self::ListObjectVersions => {
                "versions prefix delimiter max-keys encoding-type key-marker version-id-marker"
            }
            Self::GetObject | Self::HeadObject => "versionId partNumber response-*",
            Self::DeleteObject => "versionId",
            Self::DeleteObjects => "delete",
            Self::CreateMultipartUpload => "uploads",
            Self::UploadPart | Self::UploadPartCopy => "uploadId partNumber",
            Self::CompleteMultipartUpload | Self::AbortMultipartUpload => "uploadId",
            Self::ListMultipartUploads => {
                "uploads prefix delimiter max-uploads encoding-type key-marker upload-id-marker"
            }
            Self::ListParts => "uploadId max-parts part-number-marker",
            // MinIO's client asks for the time of the last change, and does without it.
            Self::GetBucketLifecycleConfiguration => "lifecycle withUpdatedAt",
            Self::PutBucketLifecycleConfiguration | Self::DeleteBucketLifecycle => "lifecycle",
            Self::Lacking(asked) if among(asked.parameters, name) => return true,
            Self::Lacking(_) => {
                "versionId id continuation-token annotationName annotation-prefix max-annotation-results"
            }
        };
        among(names, name)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Lacking(asked) = self { f.write_str(asked.name) } else { write!(f, "{self:?}") }
    }
}

/// Returns whether a list has a name. A `*` stands for any end.
pub(super) fn among(names: &str, name: &str) -> bool {
    names
        .split_whitespace()
        .any(|one| one.strip_suffix('*').map_or(one == name, |start| name.starts_with(start)))
}
