//! Metadata of an object, and the labels that store it (docs/internals/formats.md).
//!
//! A header that fits is one label, under the name that the adapter for `object_store` gives it. The others are packed.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{HeaderName, HeaderValue};

use super::checksum::{Algorithm, Checksum};
use super::error::{Code, Result};
use super::head::Head;
use crate::base::limits::{LABEL_BYTES_MAX, LABELS_MAX};
use crate::shard::types::lookup::SegmentInfo;

/// Standard headers that an object keeps.
pub(crate) const KEPT: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
const AMZ: &str = "x-amz-";
const USER: &str = "meta-";
/// Most bytes of the names and values of a user's metadata, as in S3.
const USER_BYTES_MAX: usize = 2048;
/// Most headers with a label of their own. The other labels have room for all packed ones.
const PLAIN_MAX: usize = 12;
const ETAG: &str = "s3.etag";
const CHECKSUM: &str = "s3.checksum";
const PARTS: &str = "s3.parts";
const UPLOAD: &str = "s3.upload";
const PACKED: &str = "s3.packed-";

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Metadata {
    /// Tag, without quotes.
    pub(crate) etag: String,
    pub(crate) checksum: Option<Checksum>,
    /// Id of the upload that has made the object, and the sizes of its parts. Too irregular sizes are not kept.
    pub(crate) upload: Option<String>,
    pub(crate) parts: Vec<u64>,
    /// Headers in the order of their names, without `x-amz-`.
    pub(crate) headers: Vec<(String, Vec<u8>)>,
}

impl Metadata {
    /// Returns the metadata that a request gives to its object.
    pub(crate) fn of_request(head: &Head) -> Result<Self> {
        let mut headers = Vec::new();
        for name in head.headers.keys() {
            let own = name.as_str().strip_prefix(AMZ).filter(|own| own.starts_with(USER));
            let Some(own) = own.or(KEPT.into_iter().find(|kept| name == kept)) else { continue };
            let mut value = head.joined(name).unwrap_or_default();
            if own == "content-encoding" {
                let codings =
                    value.split(|byte| *byte == b',').filter(|one| one.trim_ascii() != b"aws-chunked");
                value = Vec::from_iter(codings).join(&b',').trim_ascii().to_vec();
            }
            headers.extend((own.starts_with(USER) || !value.is_empty()).then(|| (own.to_owned(), value)));
        }
        headers.sort();
        let user =
            headers.iter().filter_map(|(name, value)| Some(name.strip_prefix(USER)?.len() + value.len()));
        let metadata = Self { headers: headers.clone(), ..Self::default() };
        let fits = user.sum::<usize>() <= USER_BYTES_MAX && metadata.header_labels().len() <= LABELS_MAX - 4;
        Code::MetadataTooLarge
            .unless(fits, "`x-amz-meta` has at most 2 KB, and the other kept headers have 1 KB")?;
        Ok(metadata)
    }

    /// Returns the metadata of an object, whoever has put it.
    pub(crate) fn of_object(info: &SegmentInfo) -> Self {
        Self { etag: etag_of(info), ..Self::of_labels(&info.labels) }
    }

    pub(crate) fn of_labels(labels: &[(String, String)]) -> Self {
        let label = |name: &str| labels.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str());
        let plain = labels.iter().filter(|(name, _)| name.starts_with(USER) || KEPT.contains(&name.as_str()));
        let mut headers =
            Vec::from_iter(plain.map(|(name, value)| (name.clone(), value.clone().into_bytes())));
        let packed = String::from_iter((0..).map_while(|at| label(&format!("{PACKED}{at}"))));
        for line in STANDARD.decode(packed).unwrap_or_default().split(|byte| *byte == b'\n') {
            let colon = line.iter().position(|byte| *byte == b':');
            headers.extend(
                colon.map(|at| (String::from_utf8_lossy(&line[..at]).into_owned(), line[at + 1..].to_vec())),
            );
        }
        headers.sort();
        let checksum = label(CHECKSUM).and_then(|text| {
            let (name, value) = text.split_once(':')?;
            Some(Checksum { algorithm: Algorithm::named(name).ok()?, value: value.to_owned() })
        });
        let runs = label(PARTS).unwrap_or_default().split(',').filter_map(|run| {
            let (count, bytes) = run.split_once('x')?;
            Some(std::iter::repeat_n(bytes.parse::<u64>().ok()?, count.parse::<u16>().ok()?.into()))
        });
        let etag = label(ETAG).unwrap_or_default().to_owned();
        let upload = label(UPLOAD).map(str::to_owned);
        Self { etag, checksum, upload, parts: runs.flatten().take(10_000).collect(), headers }
    }

    pub(crate) fn labels(&self) -> Vec<(String, String)> {
        let runs = self.parts.chunk_by(u64::eq).map(|run| format!("{}x{}", run.len(), run[0]));
        let parts =
            Some(Vec::from_iter(runs).join(",")).filter(|text| (1..=LABEL_BYTES_MAX).contains(&text.len()));
        let checksum = self.checksum.as_ref().map(|sum| format!("{}:{}", sum.algorithm.name(), sum.value));
        let own = [
            (ETAG, Some(self.etag.clone())),
            (CHECKSUM, checksum),
            (PARTS, parts),
            (UPLOAD, self.upload.clone()),
        ];
        let own = own.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        own.chain(self.header_labels()).collect()
    }

    /// Returns the headers of an answer. An embedder's label that can be no header is left out.
    pub(crate) fn answer_headers(&self) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
        self.headers.iter().filter_map(|(name, value)| {
            let name = format!("{}{name}", if name.starts_with(USER) { AMZ } else { "" });
            name.parse().ok().zip(HeaderValue::from_bytes(value).ok())
        })
    }

    /// Returns the bytes of a part, counted from 1, in an object of this size.
    pub(crate) fn part(&self, number: usize, bytes: u64) -> Result<Range<u64>> {
        let whole = [bytes];
        let parts = if self.upload.is_some() { &self.parts[..] } else { &whole };
        let is_known = parts.iter().try_fold(0, |sum: u64, part| sum.checked_add(*part)) == Some(bytes);
        Code::NotImplemented
            .unless(is_known, "the sizes of this object's parts were too irregular to be kept")?;
        Code::InvalidPart.unless((1..=parts.len()).contains(&number), "the object has no such part")?;
        Ok(parts[..number - 1].iter().sum()..parts[..number].iter().sum())
    }

    fn header_labels(&self) -> Vec<(String, String)> {
        let fits = |text: &str| text.len() <= LABEL_BYTES_MAX && !text.contains(char::is_control);
        let mut labels = Vec::new();
        let mut packed = Vec::new();
        for (name, value) in &self.headers {
            match std::str::from_utf8(value) {
                Ok(text) if fits(name) && fits(text) && labels.len() < PLAIN_MAX => {
                    labels.push((name.clone(), text.to_owned()))
                }
                Ok(_) | Err(_) => packed.extend([name.as_bytes(), b":", value, b"\n"].concat()),
            }
        }
        let pieces = packed.chunks(LABEL_BYTES_MAX / 4 * 3).map(|piece| STANDARD.encode(piece));
        labels.extend(pieces.enumerate().map(|(at, piece)| (format!("{PACKED}{at}"), piece)));
        labels
    }
}

/// Returns the tag of an object. One that has not come by S3 has a tag that looks like no MD5.
pub(crate) fn etag_of(info: &SegmentInfo) -> String {
    let label = info.labels.iter().find(|(name, _)| name == ETAG).map(|(_, value)| value.clone());
    label.unwrap_or_else(|| format!("tree{:.32}", info.root.to_string()))
}
