//! Sizes, rates and times as people type them, in flags and in the configuration file.
//!
//! A number without a unit has the unit in the name of its flag or key.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::de::{Deserializer, Error, Visitor};

/// Most digits of a value with a unit. Both libraries overflow on some numbers near 2^64, which has 20.
const DIGITS_MAX: usize = 19;

/// Unit in which a flag or a key counts.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Bytes,
    BytesPerSecond,
    Millis,
    Seconds,
    Days,
}

impl Unit {
    /// Returns the value of a text in this unit.
    pub(crate) fn parse(self, text: &str) -> Result<u64, String> {
        let text = text.trim();
        // A rounded time could become 0, which often means "never" or "off".
        let whole = |unit: Duration| {
            let (nanos, unit) = (duration(text)?.as_nanos(), unit.as_nanos());
            u64::try_from(nanos / unit).ok().filter(|_| nanos.is_multiple_of(unit))
        };
        let value = text.parse().ok().or_else(|| match self {
            Self::Bytes => size(text),
            Self::BytesPerSecond => size(text.strip_suffix("/s").unwrap_or(text)),
            Self::Millis => whole(Duration::from_millis(1)),
            Self::Seconds => whole(Duration::from_secs(1)),
            Self::Days => whole(Duration::from_hours(24)),
        });
        value.ok_or_else(|| format!("expected {}", self.form()))
    }

    /// Returns the parser of a flag with these bounds. `T` has to be the type of the flag's field.
    pub(crate) fn flag<T>(self, bounds: RangeInclusive<T>) -> impl Fn(&str) -> Result<T, String> + Clone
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
        // TOML ignores the requested type, and gives the visitor the value that the file has.
        let value = from.deserialize_u64(self)?;
        T::try_from(value)
            .map(Some)
            .map_err(|_| Error::custom(format!("{value} {} are too many", self.name())))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Bytes => "bytes",
            Self::BytesPerSecond => "bytes per second",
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
            Self::Millis => "a time in whole milliseconds, such as 250, 250ms, 1.5s or 10m",
            Self::Seconds => "a time in whole seconds, such as 90, 90s, 10m or 1h",
            Self::Days => "a time in whole days, such as 30, 30d or 2w",
        }
    }
}

impl Visitor<'_> for Unit {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.form())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<u64, E> {
        Ok(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<u64, E> {
        self.visit_str(&value.to_string())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        self.parse(text).map_err(E::custom)
    }
}

/// Returns a time that has a unit. `10M` is refused, because the library would take it for ten months.
pub(crate) fn duration(text: &str) -> Option<Duration> {
    humantime::parse_duration(with_unit(text).filter(|text| !text.contains('M'))?).ok()
}

/// Returns a size that has a unit. `10Mb` is refused, because it usually means bits.
fn size(text: &str) -> Option<u64> {
    let is_bits = text.ends_with('b') && text.contains(char::is_uppercase);
    parse_size::parse_size(with_unit(text).filter(|_| !is_bits)?).ok()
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

/// Reads a key that counts days.
pub(super) fn days<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u16>, D::Error> {
    Unit::Days.key(from)
}
