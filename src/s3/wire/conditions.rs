//! Conditions of a request, and ranges.

use std::ops::Range;

use super::dates::seconds_of;
use super::error::{Code, Error, Result};
use super::head::Head;

#[derive(Default, Clone, Debug)]
pub(crate) struct Conditions {
    pub(crate) matches: Option<String>,
    pub(crate) none_matches: Option<String>,
    /// Times in seconds since 1970.
    modified_since: Option<u64>,
    unmodified_since: Option<u64>,
}

/// Header with a condition.
#[derive(Clone, Copy)]
enum Precondition {
    Match,
    UnmodifiedSince,
    NoneMatch,
    ModifiedSince,
}

impl Conditions {
    /// Returns the conditions of the headers whose names have this before `if-`.
    pub(crate) fn of(head: &Head, before: &str) -> Result<Self> {
        let text = |name| {
            head.joined(format!("{before}if-{name}")).map(|text| String::from_utf8_lossy(&text).into_owned())
        };
        // A read ignores a condition that says nothing, as RFC 9110 demands for dates. A write could not be undone.
        let is_read = head.method.is_safe();
        let time = |name| match text(name).map(|text| seconds_of(&text)) {
            Some(None) if !is_read => {
                Err(Code::InvalidArgument.because(format_args!("`{before}if-{name}` is no date of HTTP")))
            }
            seconds => Ok(seconds.flatten()),
        };
        let modified_since = time("modified-since")?;
        let unmodified_since = time("unmodified-since")?;
        let tags = |name| match text(name) {
            Some(tags) if is_read && tags.is_empty() => Ok(None),
            // No object has the empty tag. tensorstore asks with it whether a key is absent.
            Some(tags) if tags == "\"\"" && (is_read || name == "match") => Ok(Some(tags)),
            Some(tags) if tags.trim_matches([' ', ',', '"']).is_empty() => {
                Err(Code::InvalidArgument.because(format_args!("`{before}if-{name}` has no tag")))
            }
            // Some clients quote the star. As a tag, it would let every racer win.
            Some(tags) if has_tag(&tags, "*") => Ok(Some("*".to_owned())),
            tags => Ok(tags),
        };
        Ok(Self {
            matches: tags("match")?,
            none_matches: tags("none-match")?,
            modified_since,
            unmodified_since,
        })
    }

    /// Returns the condition that an object has a tag, if one is given.
    pub(crate) fn of_tag(tag: Option<&str>) -> Self {
        Self { matches: tag.map(str::to_owned), ..Self::default() }
    }

    /// Returns the conditions of a write that has to meet both these and others.
    pub(crate) fn and(self, other: Self) -> Self {
        let matches = match (self.matches, other.matches) {
            (Some(any), Some(tags)) if any == "*" => Some(tags),
            (Some(own), Some(tags)) => {
                let is_common =
                    |tag: &&str| has_tag(&tags, tag.trim().trim_start_matches("W/").trim_matches('"'));
                Some(Vec::from_iter(own.split(',').filter(is_common)).join(","))
            }
            (own, tags) => own.or(tags),
        };
        let none_matches = match (self.none_matches, other.none_matches) {
            (Some(own), Some(tags)) if own != tags => Some(format!("{own},{tags}")),
            (own, tags) => own.or(tags),
        };
        Self { matches, none_matches, ..self }
    }

    /// Returns whether a write has no condition.
    pub(crate) fn are_none(&self) -> bool {
        self.matches.is_none() && self.none_matches.is_none()
    }

    /// Judges a read of an object with this tag and time. Returns whether the client lacks this version.
    pub(crate) fn is_wanted(&self, etag: &str, modified: u64) -> Result<bool> {
        match self.first_failed(etag, modified) {
            Some(one @ (Precondition::Match | Precondition::UnmodifiedSince)) => Err(one.error("")),
            Some(Precondition::NoneMatch | Precondition::ModifiedSince) => Ok(false),
            None => Ok(true),
        }
    }

    /// Judges the source of a copy.
    pub(crate) fn check_source(&self, etag: &str, modified: u64) -> Result<()> {
        self.first_failed(etag, modified).map_or(Ok(()), |one| Err(one.error("x-amz-copy-source-")))
    }

    /// Judges a write to a key that has this tag, or is absent.
    pub(crate) fn check_write(&self, etag: Option<&str>) -> Result<()> {
        match etag {
            Some(etag) => self.first_failed(etag, 0).map_or(Ok(()), |one| Err(one.error(""))),
            None => Code::NoSuchKey.unless(self.matches.is_none(), "`If-Match` needs a key that exists"),
        }
    }

    /// Returns the first condition that does not hold. A tag counts in place of a time.
    fn first_failed(&self, etag: &str, modified: u64) -> Option<Precondition> {
        let changed = match &self.matches {
            Some(tags) => (!has_tag(tags, etag)).then_some(Precondition::Match),
            None => self
                .unmodified_since
                .is_some_and(|since| modified > since)
                .then_some(Precondition::UnmodifiedSince),
        };
        changed.or(match &self.none_matches {
            Some(tags) => has_tag(tags, etag).then_some(Precondition::NoneMatch),
            None => self
                .modified_since
                .is_some_and(|since| modified <= since)
                .then_some(Precondition::ModifiedSince),
        })
    }
}

impl Precondition {
    /// Returns the error that names the header, with a prefix before `If-`.
    fn error(self, prefix: &str) -> Error {
        let header = match self {
            Self::Match => "If-Match",
            Self::UnmodifiedSince => "If-Unmodified-Since",
            Self::NoneMatch => "If-None-Match",
            Self::ModifiedSince => "If-Modified-Since",
        };
        let name = format!("{prefix}{header}");
        Code::PreconditionFailed
            .because(format_args!("the condition `{name}` does not hold"))
            .with("Condition", &name)
    }
}

pub(crate) fn has_tag(tags: &str, etag: &str) -> bool {
    tags.split(',')
        .map(str::trim)
        .any(|tag| tag == "*" || tag.trim_start_matches("W/").trim_matches('"') == etag)
}

/// Returns whether a range takes all of an empty object: its last bytes, or those up to its size less one.
pub(crate) fn fits_empty(text: &str) -> bool {
    text == "bytes=0--1" || matches!(bounds(text), Ok((None, Some(1..))))
}

/// Returns the bytes that a header `Range` selects of an object of this size.
pub(crate) fn range(text: &str, bytes: u64) -> Result<Range<u64>> {
    let range = match bounds(text)? {
        (Some(first), last) => first..last.map_or(bytes, |last| bytes.min(last.saturating_add(1))),
        (None, count) => bytes.saturating_sub(count.unwrap_or_default())..bytes,
    };
    within(!range.is_empty(), text, bytes).map(|()| range)
}

/// Returns the bytes that a copy takes of its source. Unlike a read, it may not reach beyond the end.
pub(crate) fn source_range(text: &str, bytes: u64) -> Result<Range<u64>> {
    let (Some(first), Some(last)) = bounds(text)? else {
        return Err(Code::InvalidArgument.because("the range of a copy has the form `bytes=FIRST-LAST`"));
    };
    within(first <= last && last < bytes, text, bytes).map(|()| first..last + 1)
}

fn bounds(text: &str) -> Result<(Option<u64>, Option<u64>)> {
    Code::NotImplemented.unless(!text.contains(','), "a request has one range at most")?;
    let bound = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
    let parts = text.strip_prefix("bytes=").and_then(|rest| rest.split_once('-'));
    let bounds = parts.and_then(|(first, last)| bound(first.trim()).zip(bound(last.trim())));
    bounds.ok_or_else(|| Code::InvalidArgument.because("a range has the form `bytes=FIRST-LAST`"))
}

/// Refuses a range unless it fits. AWS's common runtime recognises an empty object by the size in the error.
fn within(fits: bool, text: &str, bytes: u64) -> Result<()> {
    Code::InvalidRange
        .unless(fits, format_args!("the range is not within the object's {bytes} bytes"))
        .map_err(|error| error.with("RangeRequested", text).with("ActualObjectSize", bytes))
}
