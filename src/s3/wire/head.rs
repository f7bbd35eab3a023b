//! Head of a request: its bucket, key, parameters and headers.

use std::borrow::Cow;
use std::str::FromStr;

use hyper::header::{AsHeaderName, HOST, HeaderName, HeaderValue};
use hyper::{HeaderMap, Method, Uri};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, percent_decode_str, utf8_percent_encode};

use super::checksum::Algorithm;
use super::error::{Code, Result};

/// Bytes that a signature encodes in a parameter, and in a path.
const IN_PARAMETER: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_PARAMETER.remove(b'/');
const PARAMETERS_MAX: usize = 100;

#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
    /// Decoded path, and decoded parameters.
    pub(crate) path: String,
    pub(crate) query: Vec<(String, String)>,
    /// Bucket and key. Each is empty if the request has none.
    pub(crate) bucket: String,
    pub(crate) key: String,
    /// Whether the host's name has the bucket.
    pub(crate) is_by_host: bool,
}

impl Head {
    /// Parses a request. With a `domain`, a host's name below it is a bucket.
    pub(crate) fn new(method: Method, uri: Uri, headers: HeaderMap, domain: Option<&str>) -> Result<Self> {
        let path = decode(uri.path())?;
        let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let query = pairs.take(PARAMETERS_MAX + 1).map(|pair| {
            let pair = pair.replace('+', " ");
            let (name, value) = pair.split_once('=').unwrap_or((&pair, ""));
            Ok((decode(name)?, decode(value)?))
        });
        let query: Vec<_> = query.collect::<Result<_>>()?;
        Code::InvalidURI.unless(query.len() <= PARAMETERS_MAX, "a request has at most 100 parameters")?;
        let host =
            headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default().to_ascii_lowercase();
        let host = host.split(':').next().unwrap_or_default();
        let by_host = domain.and_then(|domain| host.strip_suffix(domain)?.strip_suffix('.'));
        let rest =
            path.strip_prefix('/').ok_or_else(|| Code::InvalidURI.because("a path begins with `/`"))?;
        let (bucket, key) =
            by_host.map_or_else(|| rest.split_once('/').unwrap_or((rest, "")), |bucket| (bucket, rest));
        let bucket = bucket.to_owned();
        let key = key.to_owned();
        let is_by_host = by_host.is_some();
        Ok(Self { method, uri, headers, path, query, bucket, key, is_by_host })
    }

    /// Forgets a parameter with the checksum of no bytes. The JavaScript SDK presigns one, whatever the content is.
    pub(crate) fn drop_empty_checksum(&mut self) {
        if self.query.is_empty() {
            return;
        }
        for algorithm in Algorithm::ALL {
            let header = algorithm.header();
            if self.parameter(&header).is_some_and(|sum| sum == algorithm.begin().finish().value) {
                self.query.retain(|(name, _)| *name != header && name != "x-amz-sdk-checksum-algorithm");
            }
        }
    }

    /// Makes headers of the `x-amz-` parameters, which a presigned URL has in their place.
    pub(crate) fn lift_parameters(&mut self) -> Result<()> {
        for (name, value) in &self.query {
            let name = name.to_ascii_lowercase();
            if name.starts_with("x-amz-") && !super::signature::PARAMETERS.contains(&name.as_str()) {
                let header =
                    HeaderName::from_str(&name).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
                let (name, value) =
                    header.ok_or_else(|| Code::InvalidArgument.because("a parameter is no header"))?;
                self.headers.insert(name, value);
            }
        }
        Ok(())
    }

    /// Returns a header. One that is not UTF-8 is still there, so that it fails a comparison.
    pub(crate) fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.headers.get(name).map(|value| std::str::from_utf8(value.as_bytes()).unwrap_or("\u{fffd}"))
    }

    /// Returns a header with an option. Some clients send an empty one for an option that is not set.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.header(name).filter(|value| !value.is_empty())
    }

    /// Returns all lines of a header as one.
    pub(crate) fn joined(&self, name: impl AsHeaderName) -> Option<Vec<u8>> {
        let values = Vec::from_iter(self.headers.get_all(name).iter().map(HeaderValue::as_bytes));
        (!values.is_empty()).then(|| values.join(&b','))
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Returns a parameter that is a number.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        number(name, self.parameter(name))
    }
}

/// Parses the value of a parameter or a header.
pub(crate) fn number<T: FromStr>(name: &str, value: Option<&str>) -> Result<Option<T>> {
    let wrong = |_| {
        let error = Code::InvalidArgument.because(format_args!("`{name}` is no number that it can be"));
        error.with("ArgumentName", name).with("ArgumentValue", value.unwrap_or_default())
    };
    value.map(|value| value.parse().map_err(wrong)).transpose()
}

pub(crate) fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8().map(Cow::into_owned);
    decoded.map_err(|_| Code::InvalidURI.because("the address is not UTF-8"))
}

pub(crate) fn encode_path(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, IN_PATH)
}

pub(crate) fn encode_parameter(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, IN_PARAMETER)
}
