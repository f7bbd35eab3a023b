//! Dates of conditions, also in the forms that clients write in place of HTTP's.

use chrono::{DateTime, NaiveDateTime};

/// Forms in UTC that are neither RFC 2822 nor RFC 3339: that of Go and Java, and the two obsolete ones of HTTP.
const OTHER_FORMS: [&str; 3] = ["%d %b %Y %T UTC", "%d-%b-%y %T GMT", "%a %b %e %T %Y"];

/// Returns the seconds since 1970 of a date, and 0 for an earlier one. A day of the week before a comma does not count.
pub(super) fn seconds_of(text: &str) -> Option<u64> {
    let text = text.split_once(',').map_or(text, |(_, date)| date).trim();
    let zoned = DateTime::parse_from_rfc2822(text).or_else(|_| DateTime::parse_from_rfc3339(text));
    let other = || OTHER_FORMS.iter().find_map(|form| NaiveDateTime::parse_from_str(text, form).ok());
    let time = zoned.ok().map(|time| time.naive_utc()).or_else(other)?;
    Some(time.and_utc().timestamp().try_into().unwrap_or(0))
}
