//! Errors of Ringway as those of `object_store`.

use object_store::Error;
use object_store::path::Path;
use ringway::{ChangeError, LocateError};

/// Returns an error that may pass. A caller can downcast its source.
pub fn generic(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Generic { store: "Ringway", source: source.into() }
}

/// Returns the error of a call that cannot succeed. SlateDB would repeat a generic one without end.
pub fn refused(key: &Path, why: impl std::fmt::Display) -> Error {
    Error::NotSupported { source: format!("key {:?}: {why}", key.as_ref()).into() }
}

/// Returns whether the manifest rejects the batch itself.
pub fn is_refusal(error: &ChangeError) -> bool {
    matches!(error, ChangeError::Path { .. } | ChangeError::Refused { .. })
}

/// Converts the error of a change. Only the caller knows the meaning of a failed condition.
pub fn of_change(key: &Path, error: ChangeError) -> Error {
    if is_refusal(&error) {
        refused(key, error)
    } else if error.is_retryable()
        || matches!(error, ChangeError::Disk { .. } | ChangeError::DiskFull { .. } | ChangeError::File { .. })
    {
        generic(error)
    } else {
        Error::NotSupported { source: error.into() }
    }
}

/// Converts the error of a read or a list.
pub fn of_read(key: &str, error: LocateError) -> Error {
    if error == LocateError::NotFound {
        Error::NotFound { path: key.to_owned(), source: error.into() }
    } else if !error.is_retryable() && matches!(error, LocateError::Stopped | LocateError::Elsewhere(_)) {
        Error::NotSupported { source: error.into() }
    } else {
        generic(error)
    }
}
