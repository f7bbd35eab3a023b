//! Points in time as people, the log and the names of backups write them.

use std::time::{Duration, UNIX_EPOCH};

use chrono::{DateTime, Local, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, TimeZone};

use crate::daemon::units;

/// Forms of a date with a time. A zone may follow each.
const FORMS: [&str; 5] =
    ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M", "%Y%m%dT%H%M%S"];
/// Last second of the year 9999, which is the last one that can be printed.
const SECONDS_MAX: u64 = 253_402_300_799;

/// Returns the seconds since 1970 of an age or a date. A date without a zone is in the host's zone.
pub(crate) fn parse(text: &str) -> Result<u64, &'static str> {
    seconds(text, &Local::now()).ok_or(
        "give an age such as 90s, 15m, 2h or 1d, or a time such as 14:05, \"yesterday 14:05\", 2026-12-24, \
         \"2026-12-24 18:00\" or 2026-12-24T18:00:00Z",
    )
}

/// Returns a time in UTC, as `parse` takes it.
pub(crate) fn text(seconds: u64) -> String {
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds.min(SECONDS_MAX))).to_string()
}

fn seconds<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Option<u64> {
    let text = text.trim();
    if let Some(age) = units::duration(text.strip_suffix(" ago").unwrap_or(text)) {
        return Some(u64::try_from(now.timestamp()).ok()?.saturating_sub(age.as_secs()));
    }
    date(text, now).or_else(|| time_of_day(text, now))
}

/// Returns a time in the host's zone, with that zone's offset, as `parse` takes it.
pub(crate) fn local_text(seconds: u64) -> String {
    let time = i64::try_from(seconds.min(SECONDS_MAX))
        .ok()
        .and_then(|seconds| Local.timestamp_opt(seconds, 0).single());
    time.map_or_else(|| text(seconds), |time| time.format("%Y-%m-%d %H:%M:%S %z").to_string())
}

/// Reads a time without a date. It is the last such time, unless `today` or `yesterday` stands beside it.
fn time_of_day<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Option<u64> {
    let lower = text.to_ascii_lowercase();
    let day = [("today", 0), ("yesterday", 1)].into_iter().find(|(word, _)| lower.contains(word));
    let time = day.map_or_else(|| lower.clone(), |(word, _)| lower.replacen(word, "", 1));
    let time = time.trim_matches([' ', ',']).trim_start_matches("at ").to_ascii_uppercase();
    let twelve_hours = ["%I:%M%p", "%I:%M %p", "%I:%M:%S%p", "%I:%M:%S %p"];
    let time = twelve_hours
        .iter()
        .find_map(|form| NaiveTime::parse_from_str(&time, form).ok())
        .map_or(time, |time| time.to_string());
    let before = |days: i64| {
        let day = now.date_naive().checked_sub_signed(TimeDelta::days(days))?;
        date(&format!("{day} {time}"), now)
    };
    let present = u64::try_from(now.timestamp()).ok()?;
    match day {
        _ if !time.contains(':') => None,
        Some((_, days)) => before(days),
        // Another zone may have tomorrow's date already.
        None => (-1..=2).filter_map(before).find(|at| *at <= present),
    }
}

fn date<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Option<u64> {
    let zoned = text.replace("UTC", "Z");
    let with_zone = |form| Some(DateTime::parse_from_str(&zoned, &format!("{form}%#z")).ok()?.timestamp());
    let local = || {
        let time = FORMS.iter().find_map(|form| NaiveDateTime::parse_from_str(text, form).ok());
        let time = time.or_else(|| Some(text.parse::<NaiveDate>().ok()?.and_time(NaiveTime::MIN)))?;
        // An hour that occurs twice selects the files of both.
        let found = now.timezone().from_local_datetime(&time);
        found.clone().earliest().into_iter().chain(found.latest()).map(|at| at.timestamp()).min()
    };
    FORMS.into_iter().find_map(with_zone).or_else(local)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use chrono::FixedOffset;
    use support::binary::content;
    use support::seeds::Seeds;

    use super::*;

    fn now() -> DateTime<FixedOffset> {
        "2026-12-24T20:00:00+01:00".parse().expect("a time")
    }

    #[test]
    fn every_spelling_of_one_moment_gives_its_second() {
        for spelling in [
            "1h",
            "60 min ago",
            "2026-12-24T18:00:00Z",
            "2026-12-24T18:00:00.734512Z",
            "2026-12-24T19:00:00+01:00",
            "2026-12-24 13:00:00 -0500",
            "2026-12-24 18:00 UTC",
            "20261224T180000Z",
            "2026-12-24 19:00",
            "2026-12-24T19:00:00",
            "19:00",
            " 19:00:00 ",
            "7:00pm",
            "7:00 PM",
            "18:00Z",
            "18:00 UTC",
            "03:00 +09:00",
            "Today at 19:00",
        ] {
            assert_eq!(seconds(spelling, &now()), Some(1_798_135_200), "{spelling}");
        }
        assert_eq!(seconds("2026-12-24", &now()), Some(1_798_135_200 - 19 * 3600));
        for spelling in ["yesterday 19:00", "19:00 yesterday", "yesterday, 7:00pm"] {
            assert_eq!(seconds(spelling, &now()), Some(1_798_135_200 - 86_400), "{spelling}");
        }
        assert_eq!(seconds("21:00", &now()), Some(1_798_135_200 - 22 * 3600), "that time has not come today");
        assert_eq!(parse(&local_text(1_798_135_200)), Ok(1_798_135_200));
        for wrong in [
            "25:00",
            "yesterday",
            "14:",
            "",
            "5",
            "h",
            "-1h",
            "10M",
            "999999999999999999d",
            "2026-02-30",
            "24.12.26",
            "26-12-24",
        ] {
            assert_eq!(seconds(wrong, &now()), None, "{wrong}");
        }
    }

    #[test]
    fn a_printed_time_reads_back_and_a_part_of_it_is_never_a_later_one() {
        for seed in Seeds::all_of(0..200) {
            let random = content(seed, 8);
            let at = u64::from(u32::from_le_bytes([random[4], random[5], random[6], random[7]]));
            let printed = text(at);
            assert_eq!(seconds(&printed, &now()), Some(at), "{printed}");
            for part in (0..printed.len()).map(|end| &printed[..end]) {
                assert!(seconds(part, &now()).is_none_or(|read| read <= at), "{part}");
            }
        }
        assert_eq!(text(u64::MAX), "9999-12-31T23:59:59Z");
    }
}
