//! Errors, with the codes that S3's clients know.

use std::fmt::Display;

use hyper::StatusCode;
use serde::{Deserialize, Serialize};

use super::names::KEY_BYTES_MAX;
use super::xml::Xml;

/// Code of an error. Its name is that of the variant.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Code {
    AccessDenied,
    AuthorizationHeaderMalformed,
    AuthorizationQueryParametersError,
    BadDigest,
    BucketAlreadyExists,
    BucketNotEmpty,
    ConditionalRequestConflict,
    EntityTooLarge,
    EntityTooSmall,
    IncompleteBody,
    InsufficientStorage,
    InternalError,
    InvalidAccessKeyId,
    InvalidArgument,
    InvalidBucketName,
    InvalidDigest,
    InvalidPart,
    InvalidPartOrder,
    InvalidRange,
    InvalidRequest,
    InvalidURI,
    KeyTooLongError,
    MalformedXML,
    MaxMessageLengthExceeded,
    MetadataTooLarge,
    MethodNotAllowed,
    NoSuchBucket,
    NoSuchKey,
    NoSuchUpload,
    NoSuchVersion,
    NotImplemented,
    PreconditionFailed,
    RequestTimeTooSkewed,
    RequestTimeout,
    ServiceUnavailable,
    SignatureDoesNotMatch,
    SlowDown,
    XAmzContentSHA256Mismatch,
    NoSuchAnnotation,
    NoSuchBucketPolicy,
    NoSuchCORSConfiguration,
    NoSuchConfiguration,
    NoSuchLifecycleConfiguration,
    NoSuchPublicAccessBlockConfiguration,
    NoSuchTagSet,
    NoSuchWebsiteConfiguration,
    ObjectLockConfigurationNotFoundError,
    OwnershipControlsNotFoundError,
    ReplicationConfigurationNotFoundError,
    ServerSideEncryptionConfigurationNotFoundError,
    QuotaExceeded,
}

/// Refusal of a request. A change has not happened, unless the code is `InternalError`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Error {
    pub(crate) code: Code,
    pub message: String,
    /// Further elements of the document, with their texts.
    pub(crate) details: Vec<(String, String)>,
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

impl Code {
    /// Returns an error with this code.
    pub(crate) fn because(self, message: impl Display) -> Error {
        Error { code: self, message: message.to_string(), details: Vec::new() }
    }

    /// Fails with this code, unless something holds.
    pub(crate) fn unless(self, holds: bool, message: impl Display) -> Result<()> {
        if holds { Ok(()) } else { Err(self.because(message)) }
    }

    pub(crate) fn status(self) -> StatusCode {
        match self {
            Self::AuthorizationHeaderMalformed
            | Self::AuthorizationQueryParametersError
            | Self::BadDigest
            | Self::EntityTooLarge
            | Self::EntityTooSmall
            | Self::IncompleteBody
            | Self::InvalidArgument
            | Self::InvalidBucketName
            | Self::InvalidDigest
            | Self::InvalidPart
            | Self::InvalidPartOrder
            | Self::InvalidRequest
            | Self::InvalidURI
            | Self::KeyTooLongError
            | Self::MalformedXML
            | Self::MaxMessageLengthExceeded
            | Self::MetadataTooLarge
            | Self::RequestTimeout
            | Self::XAmzContentSHA256Mismatch => StatusCode::BAD_REQUEST,
            Self::AccessDenied
            | Self::InvalidAccessKeyId
            | Self::QuotaExceeded
            | Self::RequestTimeTooSkewed
            | Self::SignatureDoesNotMatch => StatusCode::FORBIDDEN,
            Self::NoSuchBucket
            | Self::NoSuchKey
            | Self::NoSuchUpload
            | Self::NoSuchVersion
            | Self::NoSuchAnnotation
            | Self::NoSuchBucketPolicy
            | Self::NoSuchCORSConfiguration
            | Self::NoSuchConfiguration
            | Self::NoSuchLifecycleConfiguration
            | Self::NoSuchPublicAccessBlockConfiguration
            | Self::NoSuchTagSet
            | Self::NoSuchWebsiteConfiguration
            | Self::ObjectLockConfigurationNotFoundError
            | Self::OwnershipControlsNotFoundError
            | Self::ReplicationConfigurationNotFoundError
            | Self::ServerSideEncryptionConfigurationNotFoundError => StatusCode::NOT_FOUND,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::BucketAlreadyExists | Self::BucketNotEmpty | Self::ConditionalRequestConflict => {
                StatusCode::CONFLICT
            }
            Self::PreconditionFailed => StatusCode::PRECONDITION_FAILED,
            Self::InvalidRange => StatusCode::RANGE_NOT_SATISFIABLE,
            Self::InternalError => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NotImplemented => StatusCode::NOT_IMPLEMENTED,
            Self::ServiceUnavailable | Self::SlowDown => StatusCode::SERVICE_UNAVAILABLE,
            Self::InsufficientStorage => StatusCode::INSUFFICIENT_STORAGE,
        }
    }
}

impl Error {
    /// Adds an element, unless the error has it. Parsers of XML refuse control characters, even escaped ones.
    pub(crate) fn with(mut self, name: &str, text: impl Display) -> Self {
        if self.detail(name).is_none() {
            let text = text.to_string().replace(char::is_control, "\u{fffd}");
            // The limit leaves room for the longest path, with each byte encoded.
            self.details.push((name.to_owned(), text.chars().take(4 * KEY_BYTES_MAX).collect()));
        }
        self
    }

    pub(crate) fn detail(&self, name: &str) -> Option<&str> {
        self.details.iter().find(|(own, _)| own == name).map(|(_, text)| text.as_str())
    }

    /// Writes the code and the message.
    pub(crate) fn write(&self, xml: &mut Xml) {
        xml.leaf("Code", format_args!("{:?}", self.code)).leaf("Message", &self.message);
    }
}
