//! Body of a request: decodes it, computes its digests, compares them with the client's, and keeps it for a commit.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::try_join;
use http_body_util::BodyExt;
use hyper::body::Bytes;
use md5::{Digest, Md5};
use ring::digest::{Context, SHA256};

use super::answer::Body;
use super::arrivals::Arrival;
use super::call::Call;
use super::piece_size::PieceSize;
use super::quota::Quota;
use super::wire::checksum::{Algorithm, Checksum, HEADER, Summing};
use super::wire::chunks::Chunks;
use super::wire::error::{Code, Result};
use super::wire::head::number;
use super::wire::signature::UNSIGNED;
use crate::base::limits::CHUNK_BYTES;
use crate::handles::piece_stream::PieceStream;
use crate::handles::shard::Shard;
use crate::shard::types::content::Content;

/// Time after which a client that sends nothing is given up.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Largest put and part, as in S3.
pub(super) const BYTES_MAX: u64 = 5 << 30;
/// Bytes that are read at a time for a checksum.
const PIECE_BYTES: usize = 512 << 10;
/// Largest XML document. That of 10,000 parts with checksums has half of it.
pub(super) const DOCUMENT_BYTES_MAX: usize = 4 << 20;

/// Content that is being read. None of it counts until `finish`.
pub(super) struct Payload {
    body: Body,
    chunks: Option<Chunks>,
    /// Bytes that have arrived, and are not decoded yet.
    rest: Bytes,
    /// Bytes of the content that belong to the next piece.
    decoded: Bytes,
    bytes: u64,
    bytes_max: u64,
    crc: Box<crc_fast::Digest>,
    md5: Option<Md5>,
    sha256: Option<(Context, Vec<u8>)>,
    summing: Option<Summing>,
    given: Given,
}

/// Claims of the client about the content.
#[derive(Default)]
struct Given {
    bytes: Option<u64>,
    md5: Option<[u8; 16]>,
    checksum: Option<Checksum>,
    has_trailer: bool,
}

/// Facts about a content that has passed its checks.
pub(super) struct Received {
    pub(super) bytes: u64,
    /// CRC-64, which tells the contents of two calls apart whatever the settings of their nodes are. Many engines end
    /// a file with its CRC-32, and all such files have the same one.
    pub(super) crc: u64,
    pub(super) md5: Option<[u8; 16]>,
    pub(super) checksum: Option<Checksum>,
}

/// Content that waits for its commit.
pub(super) enum Kept {
    InMemory(Vec<u8>),
    Streamed(PieceStream),
}

impl Payload {
    /// Reads the body of a request. It gets a checksum of this algorithm, if the client gives none.
    pub(super) fn of_request(call: &Call, body: Body, algorithm: Option<Algorithm>) -> Result<Self> {
        let head = &call.head;
        let mut payload = Self::without_checksum(call, body)?;
        let fields = head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
        payload.given.checksum = Checksum::among(fields)?;
        let late = head.header("x-amz-trailer").map(|name| name.trim().to_ascii_lowercase());
        let late =
            late.map(|name| Algorithm::named(name.strip_prefix(HEADER).unwrap_or_default())).transpose()?;
        let named = head.option("x-amz-sdk-checksum-algorithm").or(head.option("x-amz-checksum-algorithm"));
        let asked = [
            payload.given.checksum.as_ref().map(|sum| sum.algorithm),
            late,
            named.map(Algorithm::named).transpose()?,
        ];
        let mut asked = asked.into_iter().flatten().chain(algorithm);
        let algorithm = asked.next();
        let is_one = asked.all(|other| Some(other) == algorithm);
        Code::InvalidRequest
            .unless(is_one, "the request and its upload name different algorithms for the checksum")?;
        (payload.summing, payload.given.has_trailer) = (algorithm.map(Algorithm::begin), late.is_some());
        Ok(payload)
    }

    /// Reads the body of a request whose `x-amz-checksum` is not about that body.
    pub(super) fn without_checksum(call: &Call, body: Body) -> Result<Self> {
        let head = &call.head;
        let mut payload = Self::of_node(body, None, call.rules.settings.computes_md5, None);
        match call.payload.as_str() {
            UNSIGNED => {}
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => payload.chunks = Some(Chunks::new(None)),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => {
                let unsigned = || Code::InvalidRequest.because("signed chunks need a signature of version 4");
                payload.chunks = Some(Chunks::new(Some(call.chain.clone().ok_or_else(unsigned)?)));
            }
            other => {
                let wrong = || {
                    Code::InvalidArgument.because("`x-amz-content-sha256` is no SHA-256, and no known word")
                };
                payload.sha256 = Some((
                    Context::new(&SHA256),
                    hex::decode(other).ok().filter(|sum| sum.len() == 32).ok_or_else(wrong)?,
                ));
            }
        }
        let is_framed = head.header("content-encoding").is_some_and(|coding| coding.contains("aws-chunked"));
        Code::InvalidRequest.unless(
            payload.chunks.is_some() || !is_framed || head.header("x-amz-decoded-content-length").is_none(),
            "a body in `aws-chunked` needs a word `STREAMING-…` in `x-amz-content-sha256`",
        )?;
        let length = if payload.chunks.is_some() { "x-amz-decoded-content-length" } else { "content-length" };
        (payload.given.bytes, payload.bytes_max) = (number(length, head.header(length))?, BYTES_MAX);
        payload.check_size(payload.given.bytes.unwrap_or_default())?;
        if let Some(text) = head.header("content-md5") {
            let md5 = STANDARD.decode(text).ok().and_then(|md5| md5.try_into().ok());
            payload.given.md5 =
                Some(md5.ok_or_else(|| Code::InvalidDigest.because("`Content-MD5` is no MD5 in Base64"))?);
            payload.md5.get_or_insert_default();
        }
        Ok(payload)
    }

    /// Reads a content that this node or another one has verified.
    pub(super) fn of_node(
        body: Body,
        bytes: Option<u64>,
        has_md5: bool,
        algorithm: Option<Algorithm>,
    ) -> Self {
        Self {
            body,
            chunks: None,
            rest: Bytes::new(),
            decoded: Bytes::new(),
            bytes: 0,
            bytes_max: u64::MAX,
            crc: Box::new(crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme)),
            md5: has_md5.then(Md5::new),
            sha256: None,
            summing: algorithm.map(Algorithm::begin),
            given: Given { bytes, ..Given::default() },
        }
    }

    /// Reads an XML document.
    pub(super) async fn document(mut self) -> Result<Vec<u8>> {
        too_long(
            self.given.bytes.is_none_or(|bytes| bytes <= DOCUMENT_BYTES_MAX as u64),
            DOCUMENT_BYTES_MAX,
        )?;
        let bytes = self.piece(|| DOCUMENT_BYTES_MAX + 1).await?;
        too_long(bytes.len() <= DOCUMENT_BYTES_MAX, DOCUMENT_BYTES_MAX)?;
        self.finish().map(|_| bytes)
    }

    /// Reads the content only for its checksum.
    pub(super) async fn checksum(mut self) -> Result<Option<Checksum>> {
        while !self.piece(|| PIECE_BYTES).await?.is_empty() {}
        Ok(self.finish()?.checksum)
    }

    /// Keeps the content for a put on this shard, if the quota allows it. A known size is refused before any byte.
    pub(super) async fn keep(
        self,
        call: &Call,
        shard: &Shard,
        quota: &Quota<'_>,
    ) -> Result<(Kept, Received)> {
        quota.check(self.given.bytes.unwrap_or_default()).await?;
        let mut arrival = call.service.arrivals.join(&call.head.bucket, quota);
        let (kept, received) = self.keep_all(shard, &call.service.bodies.join(), &mut arrival).await?;
        quota.check_again(received.bytes).await?;
        Ok((kept, received))
    }

    async fn keep_all(
        mut self,
        shard: &Shard,
        size: &PieceSize<'_>,
        arrival: &mut Arrival<'_>,
    ) -> Result<(Kept, Received)> {
        if let Some(bytes) = self.given.bytes.filter(|bytes| *bytes > CHUNK_BYTES as u64) {
            // The holders judge the size before the client is asked for its body.
            let stream = PieceStream::begin(shard, Some(bytes)).await?;
            let first = self.piece(|| size.at(0)).await?;
            return self.stream_from(first, stream, size, arrival).await;
        }
        let first = self.piece(|| size.at(0)).await?;
        if !self.has_more().await? {
            return Ok((Kept::InMemory(first), self.finish()?));
        }
        let stream = PieceStream::begin(shard, self.given.bytes).await?;
        self.stream_from(first, stream, size, arrival).await
    }

    /// Sends the content to the holders. They make it durable only at its commit, after the checks of `finish`.
    async fn stream_from(
        mut self,
        mut piece: Vec<u8>,
        stream: PieceStream,
        size: &PieceSize<'_>,
        arrival: &mut Arrival<'_>,
    ) -> Result<(Kept, Received)> {
        while !piece.is_empty() {
            let offset = self.bytes;
            arrival.note(offset, self.given.bytes.is_some()).await?;
            let writing = async { Ok(stream.write(vec![piece]).await?) };
            piece = try_join(writing, self.piece(|| size.at(offset))).await?.1;
        }
        Ok((Kept::Streamed(stream), self.finish()?))
    }

    /// Waits for decoded bytes. Returns false at the end of the body.
    async fn has_more(&mut self) -> Result<bool> {
        while self.decoded.is_empty() {
            let found = match &mut self.chunks {
                Some(chunks) => chunks.next(&mut self.rest)?,
                None => Some(std::mem::take(&mut self.rest)).filter(|rest| !rest.is_empty()),
            };
            if let Some(found) = found {
                self.decoded = found;
            } else if let Some(more) = frame(&mut self.body).await? {
                self.rest = more;
            } else {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns so many bytes, or else all that are left. The number may change while they arrive.
    async fn piece(&mut self, bytes: impl Fn() -> usize) -> Result<Vec<u8>> {
        let left = self.given.bytes.map_or(0, |given| given.saturating_sub(self.bytes));
        let mut piece = Vec::with_capacity(left.min(bytes() as u64) as usize);
        while let lacking @ 1.. = bytes().saturating_sub(piece.len())
            && self.has_more().await?
        {
            let found = self.decoded.split_to(lacking.min(self.decoded.len()));
            self.bytes += found.len() as u64;
            self.check_size(self.bytes)?;
            self.crc.update(&found);
            self.md5.iter_mut().for_each(|md5| md5.update(&found));
            self.sha256.iter_mut().for_each(|(sha256, _)| sha256.update(&found));
            self.summing.iter_mut().for_each(|summing| summing.update(&found));
            piece.extend_from_slice(&found);
        }
        Ok(piece)
    }

    fn check_size(&self, bytes: u64) -> Result<()> {
        Code::EntityTooLarge
            .unless(bytes <= self.bytes_max, "a put or a part has at most 5 GiB")
            .map_err(|error| error.with("ProposedSize", bytes).with("MaxSizeAllowed", self.bytes_max))?;
        Code::IncompleteBody
            .unless(self.given.bytes.is_none_or(|given| bytes <= given), "the body is longer than told")
    }

    fn finish(self) -> Result<Received> {
        let Self { chunks, bytes, crc, md5, sha256, summing, given, .. } = self;
        let trailer = chunks.map(Chunks::finish).transpose()?.unwrap_or_default();
        Code::IncompleteBody
            .unless(given.bytes.is_none_or(|given| given == bytes), "the body is shorter than told")?;
        let is_signed = sha256.is_none_or(|(found, signed)| found.finish().as_ref() == signed);
        Code::XAmzContentSHA256Mismatch
            .unless(is_signed, "the body does not have the SHA-256 that was signed")?;
        let md5 = md5.map(|md5| md5.finalize().into());
        Code::BadDigest
            .unless(given.md5.is_none() || given.md5 == md5, "the content does not have the given MD5")?;
        let late = Checksum::among(trailer.iter().map(|(name, value)| (name.as_str(), value.as_bytes())))?;
        Code::InvalidRequest
            .unless(given.has_trailer == late.is_some(), "`x-amz-trailer` does not name the trailer")?;
        let checksum = summing.map(Summing::finish);
        checksum.iter().try_for_each(|found| {
            given.checksum.iter().chain(&late).try_for_each(|given| found.check(given))
        })?;
        Ok(Received { bytes, crc: crc.finalize(), md5, checksum })
    }
}

impl Kept {
    /// Returns the content for one attempt of a commit.
    pub(super) fn content(&self) -> Content {
        match self {
            Self::InMemory(bytes) => bytes.clone().into(),
            Self::Streamed(stream) => stream.content(),
        }
    }
}

/// Returns a body as it has come.
pub(super) async fn whole(mut body: Body, bytes_max: usize) -> Result<Bytes> {
    too_long(hyper::body::Body::size_hint(&body).lower() <= bytes_max as u64, bytes_max)?;
    let mut all = Vec::new();
    while let Some(more) = frame(&mut body).await? {
        too_long(all.len() + more.len() <= bytes_max, bytes_max)?;
        all.extend_from_slice(&more);
    }
    Ok(all.into())
}

async fn frame(body: &mut Body) -> Result<Option<Bytes>> {
    let silent =
        |_| Code::RequestTimeout.because(format_args!("no byte has come for {} s", READ_TIMEOUT.as_secs()));
    let Some(frame) = tokio::time::timeout(READ_TIMEOUT, body.frame()).await.map_err(silent)? else {
        return Ok(None);
    };
    let data = frame.map_err(|why| Code::IncompleteBody.because(why))?.into_data();
    data.map(Some)
        .map_err(|_| Code::NotImplemented.because("a trailer belongs into `aws-chunked`, and not into HTTP"))
}

fn too_long(fits: bool, bytes_max: usize) -> Result<()> {
    Code::MaxMessageLengthExceeded.unless(fits, format_args!("this body has at most {bytes_max} bytes"))
}
