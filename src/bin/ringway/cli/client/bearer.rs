//! Token that a request carries. The cluster's own token never ends, so it is never sent: any program may listen at
//! the port of a stopped node.

use std::time::Duration;

use ringway::admin::access::{TokenRight, limited_token, same_token};

use crate::cli::access::secret::TOKEN_START;
use crate::daemon::{EndedBody, time_proof};

/// Time for which the token of one request is valid.
pub(crate) const TOKEN_TIME: Duration = Duration::from_secs(300);
/// Largest lead of a clock that is believed without a proof. Nodes of 0.1.19 give none, and a listener that is no
/// node can get a token for this much more time.
const UNPROVEN_LEAD_MAX: Duration = Duration::from_secs(3600);

/// Source of the tokens of a client. Times are in seconds since 1970.
#[derive(Clone)]
pub(super) enum Bearer {
    /// Token of the cluster, from which each request gets a token that ends.
    Cluster(String),
    /// Token of `ringway token`, from which no other one can be derived.
    Given(String),
}

impl Bearer {
    pub(super) fn new(token: &str) -> Self {
        (if token.starts_with(TOKEN_START) { Self::Given } else { Self::Cluster })(token.to_owned())
    }

    /// Returns the token for a request at the time `now`.
    pub(super) fn token(&self, right: TokenRight, now: u64) -> String {
        match self {
            Self::Cluster(own) => limited_token(own, right, Some(now.saturating_add(TOKEN_TIME.as_secs()))),
            Self::Given(token) => token.clone(),
        }
    }

    /// Returns the node's time if a token for that time may succeed where `refusal` has not.
    ///
    /// # Errors
    /// The node's clock is too far ahead to be believed.
    pub(super) fn later_time(&self, refusal: &Refusal<'_>) -> Result<Option<u64>, String> {
        let Self::Cluster(own) = self else { return Ok(None) };
        if let Ok(EndedBody { time, proof, .. }) = serde_json::from_slice(refusal.content)
            && same_token(&proof, &time_proof(own, refusal.token, time))
        {
            return Ok(Some(time));
        }
        let lead = Duration::from_secs(refusal.date.unwrap_or(0).saturating_sub(refusal.made_at));
        if lead > TOKEN_TIME + UNPROVEN_LEAD_MAX {
            return Err(format!(
                "the token was refused, and the answer claims without a proof that the clock there is {} ahead; \
                 check the address and the secret, and correct the clock or give a file of `ringway token`",
                humantime::format_duration(lead)
            ));
        }
        Ok(refusal.date.filter(|_| lead >= TOKEN_TIME))
    }
}

/// Refusal of a token.
pub(super) struct Refusal<'a> {
    pub(super) token: &'a str,
    /// Time for which the token was made.
    pub(super) made_at: u64,
    /// Header `Date` of the answer.
    pub(super) date: Option<u64>,
    pub(super) content: &'a [u8],
}

#[cfg(test)]
mod tests {
    use ringway::admin::access::{TokenError, token_right};

    use super::*;
    use crate::daemon::ErrorBody;

    const NOW: u64 = 1_800_000_000;
    const YEAR: u64 = 365 * 86_400;

    #[test]
    fn a_request_gets_a_token_that_ends_and_a_given_token_is_sent_as_it_is() {
        let own = "a".repeat(64);
        let token = Bearer::new(&own).token(TokenRight::Read, NOW);
        assert_eq!(token_right(&token, &own, NOW + 299), Ok(TokenRight::Read));
        assert_eq!(token_right(&token, &own, NOW + 300), Err(TokenError::Ended));
        assert_eq!(Bearer::new(&token).token(TokenRight::Change, NOW + YEAR), token);
    }

    #[test]
    fn a_far_time_is_believed_only_with_a_proof_for_this_token_and_this_time() {
        let own = "a".repeat(64);
        let bearer = Bearer::new(&own);
        let token = bearer.token(TokenRight::Change, NOW);
        let later = |time, proof: String| {
            let content =
                serde_json::to_vec(&EndedBody { refusal: ErrorBody::default(), time, proof }).expect("plain");
            bearer.later_time(&Refusal { token: &token, made_at: NOW, date: Some(time), content: &content })
        };
        let far = NOW + YEAR;
        assert_eq!(later(far, time_proof(&own, &token, far)), Ok(Some(far)));
        let earlier = bearer.token(TokenRight::Change, NOW - 1);
        for forged in [
            String::new(),
            token.clone(),
            time_proof(&"b".repeat(64), &token, far),
            time_proof(&own, &earlier, far),
            time_proof(&own, &token, NOW + 400),
        ] {
            assert!(later(far, forged.clone()).is_err(), "{forged}");
        }
        assert_eq!(token_right(&time_proof(&own, &token, far), &own, NOW), Err(TokenError::Unknown));
        for (lead, believed) in [(0, false), (299, false), (300, true), (3900, true)] {
            assert_eq!(later(NOW + lead, String::new()), Ok(believed.then_some(NOW + lead)), "{lead}");
        }
        assert!(later(NOW + 3901, String::new()).is_err());
    }
}
