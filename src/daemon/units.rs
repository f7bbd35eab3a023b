//! Sizes, rates, shares and times as people type them, in flags and in the configuration file.
//!
//! A number without a unit has the unit in the name of its flag or key.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::de::{Deserializer, Error, Visitor};
use serde::{Serialize, Serializer};

/// Most digits of a value with a unit. Both libraries overflow on some numbers near 2^64, which has 20.
const DIGITS_MAX: usize = 19;
/// Length of a day.
pub const DAY: Duration = Duration::from_hours(24);

/// Unit in which a flag or a key counts.
#[derive(Clone, Copy)]
pub enum Unit {
    Bytes,
    BytesPerSecond,
    Percent,
    Millis,
    Seconds,
    Days,
}

/// Reader of a key's value as a text. It has the form that the key expects.
struct KeyText(&'static str);

impl Unit {
    /// Returns the value of a text as a whole number of this unit.
    pub fn parse(self, text: &str) -> Result<u64, String> {
        let text = text.trim();
        // A rounded time could become 0, which often means "never" or "off".
        let whole = || {
            let nanos = self.time(text).ok()?.as_nanos();
            let unit = self.time("1").ok()?.as_nanos();
            u64::try_from(nanos / unit).ok().filter(|_| nanos.is_multiple_of(unit))
        };
        let value = text.parse().ok().or_else(|| match self {
            Self::Bytes => size(text),
            Self::BytesPerSecond => size(text.strip_suffix("/s").unwrap_or(text)),
            Self::Percent => text.strip_suffix('%')?.trim_end().parse().ok(),
            Self::Millis | Self::Seconds | Self::Days => whole(),
        });
        value.ok_or_else(|| self.explain(text, &format!("expected {}", self.form())))
    }

    /// Returns the refusal of a text. It names a unit that has two meanings, before it says what is expected.
    pub fn explain(self, text: &str, expected: &str) -> String {
        let text = text.trim().trim_end_matches("/s");
        let cause = match self {
            Self::Bytes | Self::BytesPerSecond if is_bits(text) => {
                "a small `b` means bits, so write `B` for bytes; "
            }
            Self::Millis | Self::Seconds | Self::Days if has_bare_m(text) => {
                "`M` may mean minutes or months, so write `min`, or the days; "
            }
            Self::Bytes
            | Self::BytesPerSecond
            | Self::Percent
            | Self::Millis
            | Self::Seconds
            | Self::Days => "",
        };
        format!("{cause}{expected}")
    }

    /// Returns a time that may be finer than this unit.
    pub fn time(self, text: &str) -> Result<Duration, String> {
        let text = text.trim();
        let is_number = text.trim_start_matches('+').chars().all(|sign| sign.is_ascii_digit() || sign == '.');
        let time = match (self, text.parse()) {
            (Self::Seconds, Ok(seconds)) => Some(Duration::from_secs(seconds)),
            _ if !is_number => duration(text),
            (Self::Millis, _) => duration(&format!("{text}ms")),
            (Self::Seconds, _) => duration(&format!("{text}s")),
            (Self::Days, _) => duration(&format!("{text}d")),
            (Self::Bytes | Self::BytesPerSecond | Self::Percent, _) => None,
        };
        let expected = || format!("expected a time in {}, such as 2, 1.5, 500ms, 10m or 12h", self.name());
        time.ok_or_else(|| self.explain(text, &expected()))
    }

    /// Returns the parser of a flag whose field is a `Duration` within these bounds.
    pub fn time_flag(
        self,
        bounds: RangeInclusive<Duration>,
    ) -> impl Fn(&str) -> Result<Duration, String> + Clone {
        move |text: &str| {
            Some(self.time(text)?).filter(|time| bounds.contains(time)).ok_or_else(|| {
                let least = humantime::format_duration(*bounds.start());
                let most = bounds.end().as_secs();
                let most = most / self.time("1").map_or(1, |unit| unit.as_secs().max(1));
                format!("expected from {least} to {most} {}", self.name())
            })
        }
    }

    /// Returns the parser of a flag with these bounds. `T` has to be the type of the flag's field.
    pub fn flag<T>(self, bounds: RangeInclusive<T>) -> impl Fn(&str) -> Result<T, String> + Clone
    where
        T: TryFrom<u64> + PartialOrd + fmt::Display + Clone,
    {
        move |text: &str| {
            let value = T::try_from(self.parse(text)?).ok().filter(|value| bounds.contains(value));
            value.ok_or_else(|| {
                format!("expected from {} to {} {}", bounds.start(), bounds.end(), self.name())
            })
        }
    }

    fn key<'de, D: Deserializer<'de>, T: TryFrom<u64>>(self, from: D) -> Result<Option<T>, D::Error> {
        let value = self.parse(&self.text(from)?).map_err(Error::custom)?;
        T::try_from(value)
            .map(Some)
            .map_err(|_| Error::custom(format!("{value} {} are too many", self.name())))
    }

    fn text<'de, D: Deserializer<'de>>(self, from: D) -> Result<String, D::Error> {
        // TOML ignores the requested type, and gives the visitor the value that the file has.
        from.deserialize_u64(KeyText(self.form()))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Bytes => "bytes",
            Self::BytesPerSecond => "bytes per second",
            Self::Percent => "per cent",
            Self::Millis => "milliseconds",
            Self::Seconds => "seconds",
            Self::Days => "days",
        }
    }

    fn form(self) -> &'static str {
        match self {
            Self::Bytes => "a size in bytes, such as 4096, 10MiB, 10MB or 1.5G",
            Self::BytesPerSecond => {
                "a rate in bytes (not bits) per second, such as 10MiB, 1.5MB, 500K, 20M or 1G"
            }
            Self::Percent => "a share in whole per cent, such as 10 or \"10%\"",
            Self::Millis => "a time in whole milliseconds, such as 250, 250ms, 1.5s or 10m",
            Self::Seconds => "a time in whole seconds, such as 90, 90s, 10m or 1h",
            Self::Days => "a time in whole days, such as 30, 30d or 2w",
        }
    }
}

impl Visitor<'_> for KeyText {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }
}

/// Returns a time that has a unit, in any case of letters. `10M` is refused, because it may mean minutes or months.
pub fn duration(text: &str) -> Option<Duration> {
    humantime::parse_duration(&with_unit(text).filter(|text| !has_bare_m(text))?.to_ascii_lowercase()).ok()
}

fn has_bare_m(text: &str) -> bool {
    text.split(|sign: char| !sign.is_alphabetic()).any(|unit| unit == "M")
}

fn is_bits(text: &str) -> bool {
    (text.ends_with('b') && text.contains(char::is_uppercase))
        || text.ends_with("bit")
        || text.ends_with("bps")
}

/// Returns a size that has a unit. `10Mb` is refused, because it usually means bits.
fn size(text: &str) -> Option<u64> {
    parse_size::parse_size(with_unit(text).filter(|text| !is_bits(text))?).ok()
}

/// Returns a text for the libraries, which know no sign, if it ends in a unit.
fn with_unit(text: &str) -> Option<&str> {
    let fits = text.bytes().filter(u8::is_ascii_digit).count() <= DIGITS_MAX;
    (fits && text.ends_with(char::is_alphabetic)).then(|| text.strip_prefix('+').unwrap_or(text))
}

/// Reads a key that counts bytes.
pub(super) fn bytes<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    Unit::Bytes.key(from)
}

/// Reads a key that counts bytes per second.
pub(super) fn rate<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    Unit::BytesPerSecond.key(from)
}

/// Reads a key that counts milliseconds.
pub(super) fn millis<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    Unit::Millis.key(from)
}

/// Reads a key that counts seconds.
pub(super) fn seconds<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    Unit::Seconds.key(from)
}

/// Reads a key that counts per cent.
pub(super) fn percent<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u8>, D::Error> {
    Unit::Percent.key(from)
}

/// Key that counts seconds, and takes parts of them.
pub(super) mod fine_seconds {
    use super::{Deserializer, Duration, Error, Serialize, Serializer, Unit};

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
        Unit::Seconds.time(&Unit::Seconds.text(from)?).map(Some).map_err(Error::custom)
    }

    pub(crate) fn serialize<S: Serializer>(time: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
        time.map(|time| time.as_secs_f64()).serialize(to)
    }
}

/// Key that counts days, and takes parts of them.
pub(super) mod fine_days {
    use super::{DAY, Deserializer, Duration, Error, Serialize, Serializer, Unit};

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
        let parse = Unit::Days.time_flag(Duration::ZERO..=DAY * u32::from(u16::MAX));
        parse(&Unit::Days.text(from)?).map(Some).map_err(Error::custom)
    }

    pub(crate) fn serialize<S: Serializer>(time: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
        time.map(|time| time.div_duration_f64(DAY)).serialize(to)
    }
}

#[cfg(test)]
mod tests {
    use support::binary::content;
    use support::seeds::Seeds;

    use super::*;

    /// All of these got the same sentence as nonsense.
    #[test]
    fn a_unit_is_read_in_any_case_of_letters_or_refused_with_its_cause() {
        for text in ["7D", "7 Days", "1 WEEK", "10080 Minutes"] {
            assert_eq!(Unit::Seconds.time(text), Ok(7 * DAY), "{text}");
        }
        for (unit, text, cause) in [
            (Unit::Seconds, "1M", "minutes or months"),
            (Unit::Millis, "1H30M", "minutes or months"),
            (Unit::Bytes, "500Gb", "means bits"),
            (Unit::BytesPerSecond, "100Mb/s", "means bits"),
            (Unit::BytesPerSecond, "100mbps", "means bits"),
        ] {
            assert!(unit.parse(text).is_err_and(|why| why.contains(cause)), "{text}");
        }
    }

    #[test]
    fn a_time_reads_back_in_every_spelling_and_a_whole_unit_is_never_rounded() {
        for seed in Seeds::all_of(0..200) {
            let random = content(seed, 8);
            let millis = u64::from(u32::from_le_bytes([random[5], random[6], random[7], 0]));
            let time = Duration::from_millis(millis);
            let decimal = format!("{}.{:03}", millis / 1000, millis % 1000);
            let spellings = [
                format!("{millis}ms"),
                format!("{millis} ms"),
                format!("{decimal} s"),
                format!("{time:?}"),
                humantime::format_duration(time).to_string(),
                decimal,
            ];
            for text in spellings {
                assert_eq!(Unit::Seconds.time(&text), Ok(time), "{text}");
                let whole = millis.is_multiple_of(1000).then_some(millis / 1000);
                assert_eq!(Unit::Seconds.parse(&text).ok(), whole, "{text}");
            }
            let share = u64::from(random[7]);
            for text in [format!("{share}"), format!("{share}%"), format!("{share} %")] {
                assert_eq!(Unit::Percent.parse(&text), Ok(share), "{text}");
            }
        }
        assert_eq!(Unit::Days.time("0.5"), Ok(DAY / 2));
        for text in ["", ".", "1.2.3", "-1", "10M", "1h30", "10%", "99999999999999999999"] {
            assert!(Unit::Seconds.time(text).is_err() && Unit::Days.time(text).is_err(), "{text}");
        }
        for text in ["%", "0.1", "10.5%", "-1%", "10s", "10%%"] {
            assert!(Unit::Percent.parse(text).is_err(), "{text}");
        }
    }
}
