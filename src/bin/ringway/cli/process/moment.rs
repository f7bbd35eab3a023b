//! Points in time as people, the log and the names of backups write them.

use std::env;
use std::time::{Duration, UNIX_EPOCH};

use chrono::format::{Parsed, StrftimeItems};
use chrono::{
    DateTime, FixedOffset, Local, MappedLocalTime, NaiveDate, NaiveDateTime, NaiveTime, TimeZone, Utc,
};

use crate::daemon::units::{self, Unit};

/// Forms of a date with a time: those of ISO 8601, of HTTP and mail, and of `date`. A zone may follow each.
const FORMS: [&str; 11] = [
    "%Y-%m-%dT%H:%M:%S%.f",
    "%Y-%m-%d %H:%M:%S%.f",
    "%Y-%m-%dT%H:%M",
    "%Y-%m-%d %H:%M",
    "%Y%m%dT%H%M%S",
    "%a, %d %b %Y %H:%M:%S",
    "%a %d %b %Y %H:%M:%S",
    "%a %d %b %Y %I:%M:%S %p",
    "%a %b %d %H:%M:%S %Y",
    "%a %b %d %H:%M:%S %#z %Y",
    "%a %b %d %I:%M:%S %p %#z %Y",
];
/// Forms of a time without a date. A zone may follow each.
const TIMES: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];
/// Names of UTC, which need no file of zones.
const UTC_NAMES: [&str; 2] = ["UTC", "GMT"];
/// Last second of the year 9999, which is the last one that can be printed.
const SECONDS_MAX: u64 = 253_402_300_799;
const EXPECTED: &str = "give an age such as 90s, 15m, 2h or 1d, or a time such as 14:05, \"yesterday 14:05\", \
    2026-12-24, \"2026-12-24 18:00\" or 2026-12-24T18:00:00Z";

/// Present time on this host.
struct Clock<Zone: TimeZone> {
    now: DateTime<Zone>,
    /// Value of `TZ`, if that names no zone which loads. The zone of `now` is then another one.
    unknown_zone: Option<String>,
}

/// Returns the time since 1970 of an age or a date. A date without a zone is in the host's zone.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let unknown_zone =
        env::var_os("TZ").map(|name| name.to_string_lossy().into_owned()).filter(|name| !loads(name));
    Clock { now: Local::now(), unknown_zone }.read(text)
}

/// Returns the age that a text gives, unless that is a date.
pub(crate) fn age(text: &str) -> Option<Duration> {
    let text = text.trim();
    units::duration(text.strip_suffix(" ago").unwrap_or(text))
}

/// Returns a time in UTC, as `parse` takes it.
pub(crate) fn text(time: Duration) -> String {
    humantime::format_rfc3339(UNIX_EPOCH + time.min(Duration::from_secs(SECONDS_MAX))).to_string()
}

/// Returns a time in the host's zone, with that zone's offset, as `parse` takes it.
pub(crate) fn local_text(time: Duration) -> String {
    let time = DateTime::<Local>::from(UNIX_EPOCH + time.min(Duration::from_secs(SECONDS_MAX)));
    time.format("%Y-%m-%d %H:%M:%S%.f %z").to_string()
}

impl<Zone: TimeZone> Clock<Zone> {
    fn read(&self, text: &str) -> Result<Duration, String> {
        let text = text.trim();
        let age = text.strip_suffix(" ago").unwrap_or(text);
        if let Some(age) = units::duration(age) {
            // An age is no more exact than its typing, and a node of 0.1.19 takes only whole seconds.
            return Ok(Duration::from_secs(since_epoch(&self.now)?.saturating_sub(age).as_secs()));
        } else if let Some(seconds) = text.strip_prefix('@') {
            let time =
                DateTime::parse_from_str(seconds, "%s%.f").map_err(|_| "`@` takes the seconds since 1970")?;
            return since_epoch(&time);
        }
        let zoned = UTC_NAMES.iter().fold(text.to_ascii_uppercase(), |text, name| text.replace(name, "Z"));
        // `date -Ins` writes a comma before the fraction of a second.
        let zoned = if zoned.contains(' ') { zoned } else { zoned.replace(',', ".") };
        let date = |found: &Parsed| found.to_naive_datetime_with_offset(0).ok();
        let midnight = || Some((text.parse::<NaiveDate>().ok()?.and_time(NaiveTime::MIN), None));
        if let Some((time, offset)) = fields(&zoned, &FORMS, date).or_else(midnight) {
            return self.place(time, offset);
        }
        self.time_of_day(&zoned).unwrap_or_else(|| Err(self.flaw(text, age)))
    }

    /// Reads a time without a date. It is the last such time, unless `today` or `yesterday` stands beside it.
    fn time_of_day(&self, text: &str) -> Option<Result<Duration, String>> {
        let day = ["TODAY", "YESTERDAY"].into_iter().find(|word| text.contains(word));
        let time = day.map_or_else(|| text.to_owned(), |word| text.replacen(word, "", 1));
        let time = time.trim_matches([' ', ',']).trim_start_matches("AT ");
        let (time, offset) = fields(time, &TIMES, |found| found.to_naive_time().ok())?;
        let now = match (offset, day) {
            (Some(offset), None) => self.now.with_timezone(&offset).naive_local(),
            _ => match self.zone() {
                Ok(_) => self.now.naive_local(),
                Err(why) => return Some(Err(why)),
            },
        };
        let today = now.date().and_time(time);
        // In an hour that occurs twice, a later time of the clock may have passed once already.
        let has_passed_once =
            || self.now.timezone().from_local_datetime(&today).earliest().is_some_and(|at| at <= self.now);
        let is_today = day
            .map_or_else(|| today <= now || (offset.is_none() && has_passed_once()), |word| word == "TODAY");
        Some(self.place(if is_today { today } else { now.date().pred_opt()?.and_time(time) }, offset))
    }

    /// Returns the one moment at which a clock with this offset, or the host's, shows a time.
    fn place(&self, time: NaiveDateTime, offset: Option<FixedOffset>) -> Result<Duration, String> {
        let found = match offset {
            Some(offset) => offset.from_local_datetime(&time),
            None => self.zone()?.from_local_datetime(&time).map(|at| at.fixed_offset()),
        };
        match found {
            MappedLocalTime::Single(at) => since_epoch(&at),
            MappedLocalTime::Ambiguous(one, other) => Err(format!(
                "{time} occurs twice in this zone, because the clocks go back; add {} or {}",
                one.offset(),
                other.offset()
            )),
            MappedLocalTime::None => Err(format!(
                "{time} does not occur in this zone, because the clocks go forward; add an offset"
            )),
        }
    }

    fn zone(&self) -> Result<Zone, String> {
        match &self.unknown_zone {
            None => Ok(self.now.timezone()),
            Some(name) => Err(format!(
                "this host cannot load the zone {name:?} of `TZ`; give the time with its offset, as in \
                 2026-12-24T18:00:00+01:00"
            )),
        }
    }

    /// Returns the reason why a text is no time.
    fn flaw(&self, text: &str, age: &str) -> String {
        let is_name = |word: &&str| {
            (2..=5).contains(&word.len())
                && word.ends_with('T')
                && word.bytes().all(|letter| letter.is_ascii_uppercase())
                && !UTC_NAMES.contains(word)
        };
        match text.split(' ').rfind(is_name).filter(|name| self.read(&text.replace(name, "Z")).is_ok()) {
            Some(name) => {
                format!("a short name such as {name} may mean several zones; give its offset, as in +0100")
            }
            None => Unit::Seconds.explain(age, EXPECTED),
        }
    }
}

/// Returns the value of a text in one of these forms, and its offset from UTC if it has one.
fn fields<T>(
    text: &str,
    forms: &[&str],
    value: impl Fn(&Parsed) -> Option<T>,
) -> Option<(T, Option<FixedOffset>)> {
    let mut forms = forms.iter().flat_map(|form| [(*form).to_owned(), format!("{form} %#z")]);
    forms.find_map(|form| {
        let mut found = Parsed::new();
        chrono::format::parse(&mut found, text, StrftimeItems::new(&form)).ok()?;
        let offset = found.offset().map(|_| found.to_fixed_offset()).transpose().ok()?;
        Some((value(&found)?, offset))
    })
}

fn since_epoch<Zone: TimeZone>(time: &DateTime<Zone>) -> Result<Duration, String> {
    let since = (time.with_timezone(&Utc) - DateTime::UNIX_EPOCH).to_std().ok();
    since
        .filter(|since| since.as_secs() <= SECONDS_MAX)
        .ok_or_else(|| "the year is not from 1970 to 9999".to_owned())
}

/// Returns whether a value of `TZ` names a zone that this host knows.
fn loads(name: &str) -> bool {
    let is_utc =
        name.is_empty() || UTC_NAMES.contains(&name.trim_start_matches(':').trim_start_matches("Etc/"));
    is_utc || tz::TimeZone::from_posix_tz(name).is_ok()
}

#[cfg(test)]
mod tests {
    use support::binary::content;
    use support::seeds::Seeds;

    use super::*;

    fn now() -> Clock<FixedOffset> {
        Clock { now: "2026-12-24T20:00:00+01:00".parse().expect("a time"), unknown_zone: None }
    }

    fn seconds(text: &str, clock: &Clock<FixedOffset>) -> Option<u64> {
        clock.read(text).ok().map(|time| time.as_secs())
    }

    /// `--at` went to the beginning of the second, and deleted the key that a job had just logged.
    #[test]
    fn a_fraction_stays_and_reads_back() {
        let exact = Duration::new(1_798_135_200, 105_801_000);
        for spelling in [
            "2026-12-24T18:00:00.105801+00:00",
            "19:00:00.105801",
            "@1798135200.105801",
            &text(exact),
            &local_text(exact),
        ] {
            assert_eq!(now().read(spelling), Ok(exact), "{spelling}");
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (wrong, cause) in [
            ("2026-12-24 18:00 CET", "such as CET"),
            ("Thu Dec 24 12:00:00 CST 2026", "such as CST"),
            ("Thu, 24 Dec 2026 13:00:00 EST", "such as EST"),
            ("1M ago", "minutes or months"),
            ("@1798135200000", "year"),
            ("@soon", "seconds since 1970"),
            ("Fri, 24 Dec 2026 18:00:00 GMT", "give an age"),
            ("18:00 UTC+1", "give an age"),
        ] {
            assert!(
                now().read(wrong).is_err_and(|why| why.contains(cause)),
                "{wrong}: {:?}",
                now().read(wrong)
            );
        }
    }

    /// An image without zone files took `TZ=America/Chicago` for UTC, and a restore went six hours too far back.
    #[test]
    fn without_its_zone_a_host_takes_only_ages_and_times_with_an_offset() {
        assert!(
            ["", "UTC", "CET-1CEST,M3.5.0,M10.5.0/3"].into_iter().all(loads) && !loads("America/Chicgao")
        );
        let clock = Clock { unknown_zone: Some("America/Chicago".to_owned()), ..now() };
        for local in ["19:00", "today 18:00Z", "2026-12-24", "2026-12-24 19:00", "Thu Dec 24 19:00:00 2026"] {
            assert!(clock.read(local).is_err_and(|why| why.contains("America/Chicago")), "{local}");
        }
        for sure in ["1h", "18:00Z", "2026-12-24T19:00+01:00", "@1798135200"] {
            assert_eq!(seconds(sure, &clock), Some(1_798_135_200), "{sure}");
        }
    }

    #[test]
    fn every_spelling_of_one_moment_gives_its_second() {
        for spelling in [
            "1h",
            "60 min ago",
            "2026-12-24T18:00:00Z",
            "2026-12-24T18:00:00.734512Z",
            "2026-12-24T18:00:00,734512000+00:00",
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
            "1 Hour ago",
            "@1798135200",
            "Thu, 24 Dec 2026 18:00:00 GMT",
            "Thu, 24 Dec 2026 19:00:00 +0100",
            "Thu Dec 24 18:00:00 UTC 2026",
            "Thu Dec 24 06:00:00 PM UTC 2026",
            "Thu 24 Dec 2026 06:00:00 PM UTC",
        ] {
            assert_eq!(seconds(spelling, &now()), Some(1_798_135_200), "{spelling}");
        }
        assert_eq!(seconds("2026-12-24", &now()), Some(1_798_135_200 - 19 * 3600));
        for spelling in ["yesterday 19:00", "19:00 yesterday", "yesterday, 7:00pm"] {
            assert_eq!(seconds(spelling, &now()), Some(1_798_135_200 - 86_400), "{spelling}");
        }
        assert_eq!(seconds("21:00", &now()), Some(1_798_135_200 - 22 * 3600), "that time has not come today");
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
            let printed = text(Duration::from_secs(at));
            assert_eq!(seconds(&printed, &now()), Some(at), "{printed}");
            for part in (0..printed.len()).map(|end| &printed[..end]) {
                assert!(seconds(part, &now()).is_none_or(|read| read <= at), "{part}");
            }
        }
        assert_eq!(text(Duration::MAX), "9999-12-31T23:59:59Z");
    }
}
