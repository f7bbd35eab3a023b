//! Token that permits changes through an admin endpoint. It is made from the cluster's secret, and does not help to
//! find the secret.

use ring::hmac;

use crate::base::error::convertible;
use crate::net::auth::Secret;
use crate::shard::types::error::OpenError;

/// Message that is signed with the secret to make the token.
const MESSAGE: &[u8] = b"ringway admin v1";

/// Returns the token of a cluster: an HMAC-SHA256 under the cluster's secret, in hexadecimal.
///
/// # Errors
/// `OpenError::Secret` if the text is no secret.
pub fn admin_token(secret_text: &str) -> Result<String, OpenError> {
    let secret = Secret::parse(secret_text.as_bytes())
        .map_err(|error| OpenError::Secret { why: error.to_string() })?;
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.text().as_bytes());
    Ok(hex::encode(hmac::sign(&key, MESSAGE)))
}

/// Returns whether two tokens are the same. The time that the call takes does not tell where they differ.
#[must_use]
pub fn same_token(one: &str, other: &str) -> bool {
    // The HMACs of the tokens are compared in constant time. For this purpose, the key need not be secret.
    let key = hmac::Key::new(hmac::HMAC_SHA256, MESSAGE);
    hmac::verify(&key, one.as_bytes(), hmac::sign(&key, other.as_bytes()).as_ref()).is_ok()
}

/// Rights of a token at an admin endpoint.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum TokenRight {
    /// Permits to read the status, the log, and the names, labels and digests of files. Permits to read no content.
    Read,
    /// Permits everything.
    Change,
}

/// Reason why a token is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The token does not come from the cluster's secret.
    #[error("the token does not come from the cluster's secret")]
    Unknown,
    /// The token's time is over.
    #[error("the token has ended")]
    Ended,
}

convertible!(TokenError, Unauthorized);

/// Beginning of every limited token.
const LIMITED: &str = "ringway";

/// Returns a token that ends, or that only permits to read. It derives from the cluster's token (see [`admin_token`]),
/// and is worthless for finding that one. `ends_at` is the time in seconds since 1970.
#[must_use]
pub fn limited_token(admin_token: &str, right: TokenRight, ends_at: Option<u64>) -> String {
    let right = match right {
        TokenRight::Read => "read",
        TokenRight::Change => "change",
    };
    let claims = format!("{LIMITED}.{right}.{}", ends_at.unwrap_or_default());
    let key = hmac::Key::new(hmac::HMAC_SHA256, admin_token.as_bytes());
    let tag = hex::encode(hmac::sign(&key, claims.as_bytes()));
    format!("{claims}.{tag}")
}

/// Returns what a token permits at the time `now`, in seconds since 1970.
///
/// # Errors
/// The token comes from another secret, or has ended.
pub fn token_right(given: &str, admin_token: &str, now: u64) -> Result<TokenRight, TokenError> {
    if same_token(given, admin_token) {
        return Ok(TokenRight::Change);
    }
    let [LIMITED, right, end, _] = given.split('.').collect::<Vec<_>>()[..] else {
        return Err(TokenError::Unknown);
    };
    let right = match right {
        "read" => TokenRight::Read,
        "change" => TokenRight::Change,
        _ => return Err(TokenError::Unknown),
    };
    let end = end.parse().map_err(|_| TokenError::Unknown)?;
    let ends_at = (end != 0).then_some(end);
    if !same_token(given, &limited_token(admin_token, right, ends_at)) {
        return Err(TokenError::Unknown);
    }
    if ends_at.is_some_and(|end| now >= end) { Err(TokenError::Ended) } else { Ok(right) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limited_token_permits_no_more_than_it_says_and_no_longer() {
        let ours = "a".repeat(64);
        let other = "b".repeat(64);
        let right = |token: &str, now| token_right(token, &ours, now);
        assert_eq!(right(&ours, 9), Ok(TokenRight::Change));
        let read = limited_token(&ours, TokenRight::Read, Some(100));
        assert_eq!((right(&read, 99), right(&read, 100)), (Ok(TokenRight::Read), Err(TokenError::Ended)));
        assert_eq!(right(&limited_token(&ours, TokenRight::Change, None), u64::MAX), Ok(TokenRight::Change));
        for forged in [
            read.replace("read", "change"),
            read.replace(".100.", ".101."),
            read.replace(".100.", ".0."),
            read.replace(".100.", ".+100."),
            limited_token(&other, TokenRight::Read, None),
            other.clone(),
            String::new(),
        ] {
            assert_eq!(right(&forged, 1), Err(TokenError::Unknown), "{forged}");
        }
    }

    #[test]
    fn every_secret_has_its_own_token_and_other_text_has_none() {
        let one = "0123456789abcdef".repeat(4);
        let other = "fedcba9876543210".repeat(4);
        let token = admin_token(&one).expect("a secret");
        assert_eq!(token.len(), 64);
        assert!(!token.contains(&one[..16]));
        assert_eq!(admin_token(&format!("{}\n", one.to_uppercase())).expect("the same secret"), token);
        assert_ne!(admin_token(&other).expect("a secret"), token);
        assert!(admin_token("short").is_err());
    }

    #[test]
    fn a_token_equals_only_itself() {
        assert!(same_token("Bearer abc", "Bearer abc"));
        assert!(!same_token("Bearer abc", "Bearer abd"));
        assert!(!same_token("", "Bearer abc"));
    }
}
