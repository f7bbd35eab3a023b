//! Checksums of `x-amz-checksum-…`, of one body and of an upload's parts.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crc_fast::CrcAlgorithm;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};

use super::error::{Code, Result};

pub(crate) const HEADER: &str = "x-amz-checksum-";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Sha1,
    Sha256,
}

/// Checksum in Base64. That of several parts' checksums ends with `-` and their number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Checksum {
    pub(crate) algorithm: Algorithm,
    pub(crate) value: String,
}

/// Checksum that is being computed.
pub(crate) struct Summing(Algorithm, State);

enum State {
    Crc(Box<crc_fast::Digest>),
    Sha(Box<Context>),
}

impl Algorithm {
    pub(crate) const ALL: [Self; 5] = [Self::Crc32, Self::Crc32c, Self::Crc64Nvme, Self::Sha1, Self::Sha256];

    pub(crate) fn named(name: &str) -> Result<Self> {
        let found = Self::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            Code::NotImplemented.because("the checksums are CRC32, CRC32C, CRC64NVME, SHA1 and SHA256")
        })
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "CRC32",
            Self::Crc32c => "CRC32C",
            Self::Crc64Nvme => "CRC64NVME",
            Self::Sha1 => "SHA1",
            Self::Sha256 => "SHA256",
        }
    }

    pub(crate) fn header(self) -> String {
        format!("{HEADER}{}", self.name().to_ascii_lowercase())
    }

    pub(crate) fn element(self) -> String {
        format!("Checksum{}", self.name())
    }

    pub(crate) fn begin(self) -> Summing {
        let sha = if self == Self::Sha1 { &SHA1_FOR_LEGACY_USE_ONLY } else { &SHA256 };
        Summing(
            self,
            match self.crc() {
                Some(crc) => State::Crc(Box::new(crc_fast::Digest::new(crc))),
                None => State::Sha(Box::new(Context::new(sha))),
            },
        )
    }

    /// Returns whether the checksum of a whole object follows from those of its parts.
    pub(crate) fn combines(self) -> bool {
        self.crc().is_some()
    }

    /// Returns the checksum of an upload, from the checksums and the sizes of its parts. With `is_whole` it is that of
    /// the object's bytes, if the algorithm `combines`.
    pub(crate) fn of_parts(self, parts: &[(&Checksum, u64)], is_whole: bool) -> Checksum {
        let decoded =
            parts.iter().map(|(one, bytes)| (STANDARD.decode(&one.value).unwrap_or_default(), *bytes));
        if let Some(crc) = self.crc().filter(|_| is_whole) {
            let number = |bytes: Vec<u8>| bytes.into_iter().fold(0, |sum, byte| sum << 8 | u64::from(byte));
            return self.of_number(
                decoded.fold(0, |sum, (one, bytes)| crc_fast::checksum_combine(crc, sum, number(one), bytes)),
            );
        }
        let mut summing = self.begin();
        decoded.for_each(|(one, _)| summing.update(&one));
        Checksum { algorithm: self, value: format!("{}-{}", summing.finish().value, parts.len()) }
    }

    fn crc(self) -> Option<CrcAlgorithm> {
        match self {
            Self::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
            Self::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
            Self::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    fn of_number(self, crc: u64) -> Checksum {
        let skipped = if self == Self::Crc64Nvme { 0 } else { 4 };
        Checksum { algorithm: self, value: STANDARD.encode(&crc.to_be_bytes()[skipped..]) }
    }
}

impl Checksum {
    /// Returns the checksum among some headers, or among the lines of a trailer.
    pub(crate) fn among<'a>(fields: impl Iterator<Item = (&'a str, &'a [u8])>) -> Result<Option<Self>> {
        let named = fields.filter_map(|(name, value)| Some((name.strip_prefix(HEADER)?, value)));
        let mut sums = named.filter(|(name, _)| !["algorithm", "mode", "type"].contains(name));
        let Some((name, value)) = sums.next() else { return Ok(None) };
        Code::InvalidRequest.unless(sums.next().is_none(), "a request has at most one `x-amz-checksum`")?;
        Ok(Some(Self {
            algorithm: Algorithm::named(name)?,
            value: String::from_utf8_lossy(value).into_owned(),
        }))
    }

    /// Returns the word that tells a checksum of bytes from one of the checksums of parts.
    pub(crate) fn kind(&self) -> &'static str {
        if self.value.contains('-') { "COMPOSITE" } else { "FULL_OBJECT" }
    }

    /// Compares this checksum with the one that a client has given, which may lack the number of parts.
    pub(crate) fn check(&self, given: &Self) -> Result<()> {
        let is_equal = self.value == given.value || self.value.split('-').next() == Some(&given.value);
        let why = format_args!("the content does not have the given {}", given.algorithm.name());
        Code::BadDigest.unless(self.algorithm == given.algorithm && is_equal, why)
    }
}

impl Summing {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        match &mut self.1 {
            State::Crc(crc) => crc.update(bytes),
            State::Sha(sha) => sha.update(bytes),
        }
    }

    pub(crate) fn finish(self) -> Checksum {
        match self.1 {
            State::Crc(crc) => self.0.of_number(crc.finalize()),
            State::Sha(sha) => Checksum { algorithm: self.0, value: STANDARD.encode(sha.finish()) },
        }
    }
}
