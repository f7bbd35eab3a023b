//! Operations on the features that Ringway lacks. A parameter selects each, and none stores anything.
//!
//! `tests/s3/model.py` compares the tables with S3's model.

use self::Reply::{Absent, Acl, Deleted, Empty, NoItems, Refused, SetAcl, SetTags, Value};
use super::error::{Code, Error};
use super::head::Head;

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Subresource {
    /// Name of the operation.
    pub(crate) name: &'static str,
    pub(crate) reply: Reply,
    pub(super) method: &'static str,
    /// Parameters that select the operation together. The first one names the subresource.
    pub(super) parameters: &'static str,
}

/// Answer for a bucket or a key that exists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Reply {
    Refused,
    /// Error with which S3 says that nothing is set.
    Absent(Code),
    /// Document with this root: an empty one, an empty list, or one with an element and its text.
    Empty(&'static str),
    NoItems(&'static str),
    Value(&'static str, &'static str, &'static str),
    /// Success of a deletion, because nothing is set.
    Deleted,
    Acl,
    /// Success, if the request sets what holds anyway.
    SetAcl,
    SetTags,
}

/// Operations on a bucket. The first row that fits a request counts.
static OF_BUCKET: &[Subresource] = &[
    row("GET", "abac", "GetBucketAbac", Value("AbacStatus", "Status", "Disabled")),
    row("PUT", "abac", "PutBucketAbac", Refused),
    row("GET", "accelerate", "GetBucketAccelerateConfiguration", Empty("AccelerateConfiguration")),
    row("PUT", "accelerate", "PutBucketAccelerateConfiguration", Refused),
    row("GET", "acl", "GetBucketAcl", Acl),
    row("PUT", "acl", "PutBucketAcl", SetAcl),
    row("GET", "analytics id", "GetBucketAnalyticsConfiguration", Absent(Code::NoSuchConfiguration)),
    row(
        "GET",
        "analytics",
        "ListBucketAnalyticsConfigurations",
        NoItems("ListBucketAnalyticsConfigurationResult"),
    ),
    row("DELETE", "analytics", "DeleteBucketAnalyticsConfiguration", Absent(Code::NoSuchConfiguration)),
    row("PUT", "analytics", "PutBucketAnalyticsConfiguration", Refused),
    row("GET", "cors", "GetBucketCors", Absent(Code::NoSuchCORSConfiguration)),
    row("DELETE", "cors", "DeleteBucketCors", Deleted),
    row("PUT", "cors", "PutBucketCors", Refused),
    row(
        "GET",
        "default-storage-class",
        "GetBucketDefaultStorageClass",
        Value("DefaultStorageClassConfiguration", "DefaultStorageClass", "STANDARD"),
    ),
    row("PUT", "default-storage-class", "PutBucketDefaultStorageClass", Refused),
    row(
        "GET",
        "encryption",
        "GetBucketEncryption",
        Absent(Code::ServerSideEncryptionConfigurationNotFoundError),
    ),
    row("DELETE", "encryption", "DeleteBucketEncryption", Deleted),
    row("PUT", "encryption", "PutBucketEncryption", Refused),
    row(
        "GET",
        "intelligent-tiering id",
        "GetBucketIntelligentTieringConfiguration",
        Absent(Code::NoSuchConfiguration),
    ),
    row(
        "GET",
        "intelligent-tiering",
        "ListBucketIntelligentTieringConfigurations",
        NoItems("ListBucketIntelligentTieringConfigurationsOutput"),
    ),
    row(
        "DELETE",
        "intelligent-tiering",
        "DeleteBucketIntelligentTieringConfiguration",
        Absent(Code::NoSuchConfiguration),
    ),
    row("PUT", "intelligent-tiering", "PutBucketIntelligentTieringConfiguration", Refused),
    row("GET", "inventory id", "GetBucketInventoryConfiguration", Absent(Code::NoSuchConfiguration)),
    row(
        "GET",
        "inventory",
        "ListBucketInventoryConfigurations",
        NoItems("ListInventoryConfigurationsResult"),
    ),
    row("DELETE", "inventory", "DeleteBucketInventoryConfiguration", Absent(Code::NoSuchConfiguration)),
    row("PUT", "inventory", "PutBucketInventoryConfiguration", Refused),
    row("GET", "location", "GetBucketLocation", Empty("LocationConstraint")),
    row("GET", "logging", "GetBucketLogging", Empty("BucketLoggingStatus")),
    row("PUT", "logging", "PutBucketLogging", Refused),
    row("PUT", "metadataAnnotationTable", "UpdateBucketMetadataAnnotationTableConfiguration", Refused),
    row("GET", "metadataConfiguration", "GetBucketMetadataConfiguration", Refused),
    row("DELETE", "metadataConfiguration", "DeleteBucketMetadataConfiguration", Deleted),
    row("POST", "metadataConfiguration", "CreateBucketMetadataConfiguration", Refused),
    row("PUT", "metadataInventoryTable", "UpdateBucketMetadataInventoryTableConfiguration", Refused),
    row("PUT", "metadataJournalTable", "UpdateBucketMetadataJournalTableConfiguration", Refused),
    row("GET", "metadataTable", "GetBucketMetadataTableConfiguration", Refused),
    row("DELETE", "metadataTable", "DeleteBucketMetadataTableConfiguration", Deleted),
    row("POST", "metadataTable", "CreateBucketMetadataTableConfiguration", Refused),
    row("GET", "metrics id", "GetBucketMetricsConfiguration", Absent(Code::NoSuchConfiguration)),
    row("GET", "metrics", "ListBucketMetricsConfigurations", NoItems("ListMetricsConfigurationsResult")),
    row("DELETE", "metrics", "DeleteBucketMetricsConfiguration", Absent(Code::NoSuchConfiguration)),
    row("PUT", "metrics", "PutBucketMetricsConfiguration", Refused),
    row("GET", "notification", "GetBucketNotificationConfiguration", Empty("NotificationConfiguration")),
    row("PUT", "notification", "PutBucketNotificationConfiguration", Refused),
    row(
        "GET",
        "object-lock",
        "GetObjectLockConfiguration",
        Absent(Code::ObjectLockConfigurationNotFoundError),
    ),
    row("PUT", "object-lock", "PutObjectLockConfiguration", Refused),
    row(
        "GET",
        "ownershipControls",
        "GetBucketOwnershipControls",
        Absent(Code::OwnershipControlsNotFoundError),
    ),
    row("DELETE", "ownershipControls", "DeleteBucketOwnershipControls", Deleted),
    row("PUT", "ownershipControls", "PutBucketOwnershipControls", Refused),
    row("GET", "policy", "GetBucketPolicy", Absent(Code::NoSuchBucketPolicy)),
    row("DELETE", "policy", "DeleteBucketPolicy", Deleted),
    row("PUT", "policy", "PutBucketPolicy", Refused),
    row("GET", "policyStatus", "GetBucketPolicyStatus", Value("PolicyStatus", "IsPublic", "false")),
    row(
        "GET",
        "publicAccessBlock",
        "GetPublicAccessBlock",
        Absent(Code::NoSuchPublicAccessBlockConfiguration),
    ),
    row("DELETE", "publicAccessBlock", "DeletePublicAccessBlock", Deleted),
    row("PUT", "publicAccessBlock", "PutPublicAccessBlock", Refused),
    row("GET", "replication", "GetBucketReplication", Absent(Code::ReplicationConfigurationNotFoundError)),
    row("DELETE", "replication", "DeleteBucketReplication", Deleted),
    row("PUT", "replication", "PutBucketReplication", Refused),
    row(
        "GET",
        "requestPayment",
        "GetBucketRequestPayment",
        Value("RequestPaymentConfiguration", "Payer", "BucketOwner"),
    ),
    row("PUT", "requestPayment", "PutBucketRequestPayment", Refused),
    row("GET", "session", "CreateSession", Refused),
    row("GET", "tagging", "GetBucketTagging", Absent(Code::NoSuchTagSet)),
    row("DELETE", "tagging", "DeleteBucketTagging", Deleted),
    row("PUT", "tagging", "PutBucketTagging", SetTags),
    row("GET", "versioning", "GetBucketVersioning", Empty("VersioningConfiguration")),
    row("PUT", "versioning", "PutBucketVersioning", Refused),
    row("GET", "website", "GetBucketWebsite", Absent(Code::NoSuchWebsiteConfiguration)),
    row("DELETE", "website", "DeleteBucketWebsite", Deleted),
    row("PUT", "website", "PutBucketWebsite", Refused),
    // MinIO's clients send this with a `prefix`, and would wait for events in a list of keys.
    row("GET", "events", "ListenBucketNotification", Refused),
];

static OF_KEY: &[Subresource] = &[
    row("GET", "acl", "GetObjectAcl", Acl),
    row("PUT", "acl", "PutObjectAcl", SetAcl),
    row("GET", "annotation annotationName", "GetObjectAnnotation", Absent(Code::NoSuchAnnotation)),
    row(
        "GET",
        "annotation",
        "ListObjectAnnotations",
        Value("ListObjectAnnotationsOutput", "Annotations", ""),
    ),
    row("DELETE", "annotation", "DeleteObjectAnnotation", Deleted),
    row("PUT", "annotation", "PutObjectAnnotation", Refused),
    row("GET", "attributes", "GetObjectAttributes", Refused),
    row("PUT", "encryption", "UpdateObjectEncryption", Refused),
    row("GET", "legal-hold", "GetObjectLegalHold", Absent(Code::InvalidRequest)),
    row("PUT", "legal-hold", "PutObjectLegalHold", Refused),
    row("GET", "part", "GetPart", Refused),
    row("PUT", "renameObject", "RenameObject", Refused),
    row("POST", "restore", "RestoreObject", Refused),
    row("GET", "retention", "GetObjectRetention", Absent(Code::InvalidRequest)),
    row("PUT", "retention", "PutObjectRetention", Refused),
    row("POST", "select", "SelectObjectContent", Refused),
    row("GET", "tagging", "GetObjectTagging", Value("Tagging", "TagSet", "")),
    row("DELETE", "tagging", "DeleteObjectTagging", Deleted),
    row("PUT", "tagging", "PutObjectTagging", SetTags),
    row("GET", "torrent", "GetObjectTorrent", Refused),
];

impl Subresource {
    pub(super) fn of(head: &Head) -> Option<&'static Self> {
        if head.query.is_empty() || head.bucket.is_empty() {
            return None;
        }
        let table = if head.key.is_empty() { OF_BUCKET } else { OF_KEY };
        let has = |name| head.parameter(name).is_some();
        table.iter().find(|one| head.method == one.method && one.parameters.split(' ').all(has))
    }

    pub(crate) fn refusal(&self) -> Error {
        Code::NotImplemented.because(format_args!("Ringway does not have the operation {}", self.name))
    }
}

/// Returns whether a parameter names a subresource.
pub(super) fn is_subresource(name: &str) -> bool {
    name == "lifecycle"
        || OF_BUCKET.iter().chain(OF_KEY).any(|one| one.parameters.split(' ').next() == Some(name))
}

const fn row(
    method: &'static str,
    parameters: &'static str,
    name: &'static str,
    reply: Reply,
) -> Subresource {
    Subresource { name, reply, method, parameters }
}
