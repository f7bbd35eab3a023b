//! Conditions of a request, and ranges.

use std::ops::Range;
use std::time::UNIX_EPOCH;

use super::error::{Code, Result};
use super::head::Head;

#[derive(Default, Clone, Debug)]
pub(crate) struct Conditions {
    pub(crate) matches: Option<String>,
    pub(crate) none_matches: Option<String>,
    /// Times in seconds since 1970.
    modified_since: Option<u64>,
    unmodified_since: Option<u64>,
}

impl Conditions {
    /// Returns the conditions of the headers whose names have this before `if-`.
    pub(crate) fn of(head: &Head, before: &str) -> Result<Self> {
        let text = |name| {
            head.joined(format!("{before}if-{name}")).map(|text| String::from_utf8_lossy(&text).into_owned())
        };
        let time = |name| {
            let seconds = |text: String| {
                Some(httpdate::parse_http_date(&text).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
            };
            let wrong =
                || Code::InvalidArgument.because(format_args!("`{before}if-{name}` is no date of HTTP"));
            text(name).map(|text| seconds(text).ok_or_else(wrong)).transpose()
        };
        let (modified_since, unmodified_since) = (time("modified-since")?, time("unmodified-since")?);
        let tags = |name| match text(name) {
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

    /// Returns whether a write has no condition.
    pub(crate) fn are_none(&self) -> bool {
        self.matches.is_none() && self.none_matches.is_none()
    }

    /// Judges a read of an object with this tag and time. Returns whether the client lacks this version.
    pub(crate) fn is_wanted(&self, etag: &str, modified: u64) -> Result<bool> {
        let is_old_enough = || self.unmodified_since.is_none_or(|since| modified <= since);
        check(self.matches.as_ref().map_or_else(is_old_enough, |tags| has_tag(tags, etag)))?;
        let is_new_enough = || self.modified_since.is_none_or(|since| modified > since);
        Ok(self.none_matches.as_ref().map_or_else(is_new_enough, |tags| !has_tag(tags, etag)))
    }

    /// Judges a write to a key that has this tag, or is absent.
    pub(crate) fn check_write(&self, etag: Option<&str>) -> Result<()> {
        match etag {
            Some(etag) => check(self.is_wanted(etag, 0)?),
            None => Code::NoSuchKey.unless(self.matches.is_none(), "`If-Match` needs a key that exists"),
        }
    }
}

/// Fails as a condition does, unless something holds.
pub(crate) fn check(holds: bool) -> Result<()> {
    Code::PreconditionFailed.unless(holds, "a condition of the request does not hold")
}

pub(crate) fn has_tag(tags: &str, etag: &str) -> bool {
    tags.split(',')
        .map(str::trim)
        .any(|tag| tag == "*" || tag.trim_start_matches("W/").trim_matches('"') == etag)
}

/// Returns the bytes that a header `Range` selects of an object of this size.
pub(crate) fn range(text: &str, bytes: u64) -> Result<Range<u64>> {
    let range = match bounds(text)? {
        (Some(first), last) => first..last.map_or(bytes, |last| bytes.min(last.saturating_add(1))),
        (None, count) => bytes.saturating_sub(count.unwrap_or_default())..bytes,
    };
    within(!range.is_empty(), bytes).map(|()| range)
}

/// Returns the bytes that a copy takes of its source. Unlike a read, it may not reach beyond the end.
pub(crate) fn source_range(text: &str, bytes: u64) -> Result<Range<u64>> {
    let (Some(first), Some(last)) = bounds(text)? else {
        return Err(Code::InvalidArgument.because("the range of a copy has the form `bytes=FIRST-LAST`"));
    };
    within(first <= last && last < bytes, bytes).map(|()| first..last + 1)
}

fn bounds(text: &str) -> Result<(Option<u64>, Option<u64>)> {
    Code::NotImplemented.unless(!text.contains(','), "a request has one range at most")?;
    let bound = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
    let parts = text.strip_prefix("bytes=").and_then(|rest| rest.split_once('-'));
    let bounds = parts.and_then(|(first, last)| bound(first.trim()).zip(bound(last.trim())));
    bounds.ok_or_else(|| Code::InvalidArgument.because("a range has the form `bytes=FIRST-LAST`"))
}

fn within(holds: bool, bytes: u64) -> Result<()> {
    Code::InvalidRange.unless(holds, format_args!("the range is not within the object's {bytes} bytes"))
}
