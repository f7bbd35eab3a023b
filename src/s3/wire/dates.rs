//! Dates of conditions, also in the forms that clients write in place of HTTP's.

use std::time::{SystemTime, UNIX_EPOCH};

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// Returns the seconds since 1970 of a date, and 0 for an earlier one.
pub(super) fn seconds_of(text: &str) -> Option<u64> {
    let strict = httpdate::parse_http_date(text).ok().or_else(|| of_rfc3339(text));
    strict.map_or_else(|| of_mail(text), seconds)
}

/// Reads a date such as `Wed, 1 Jan 2020 01:00:00 +0100`. The day of the week does not count.
fn of_mail(text: &str) -> Option<u64> {
    let rest = text.split_once(',').map_or(text, |(_, rest)| rest);
    let [day, month, year, time, zone] = Vec::from_iter(rest.split_whitespace())[..] else { return None };
    let month = MONTHS.iter().position(|name| name.eq_ignore_ascii_case(month))? + 1;
    let ahead = match zone {
        "GMT" | "UTC" => 0,
        _ => i64::from(zone.parse::<i16>().ok().filter(|_| zone.len() == 5)?),
    };
    if year.len() == 4 && year.parse::<u16>().ok()? < 1970 {
        return Some(0);
    }
    let local = seconds(of_rfc3339(&format!("{year}-{month:02}-{day:0>2}T{time}Z"))?)?;
    Some(local.saturating_add_signed(-(ahead / 100 * 3600 + ahead % 100 * 60)))
}

fn of_rfc3339(text: &str) -> Option<SystemTime> {
    text.is_ascii().then(|| humantime::parse_rfc3339(text).ok())?
}

fn seconds(time: SystemTime) -> Option<u64> {
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}
