//! Parsing of ids with `str::parse`.

use std::str::FromStr;

use super::{ClusterId, Digest, SegmentId};
use crate::base::error::convertible;

/// Error of parsing an id.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[error("the text is not {expected}")]
pub struct ParseIdError {
    /// Form that the text should have.
    pub expected: &'static str,
}

convertible!(ParseIdError, InvalidInput);

macro_rules! parsed {
    ($($name:ident by $parse:ident: $expected:literal;)+) => {
        $(impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                Self::$parse(text).ok_or(ParseIdError { expected: $expected })
            }
        })+
    };
}

parsed! {
    ClusterId by from_hex: "a cluster id of 32 hexadecimal digits";
    Digest by from_hex: "a digest of 64 hexadecimal digits";
    SegmentId by parse: "a segment id such as 17.0";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_parse_what_they_display_and_name_the_expected_form() {
        let cluster = ClusterId([0xab; 16]);
        assert_eq!(cluster.to_string().parse(), Ok(cluster));
        assert_eq!("17.3".parse::<SegmentId>().map(|id| id.ordinal), Ok(3));
        assert_eq!(Digest([7; 32]).to_string().parse(), Ok(Digest([7; 32])));
        let error = "17".parse::<SegmentId>().expect_err("it has no ordinal");
        assert_eq!(error.to_string(), "the text is not a segment id such as 17.0");
    }
}
