//! Decoder of `aws-chunked`: chunks with a length and perhaps a signature, and then lines with checksums.

use hyper::body::Bytes;
use ring::digest::{Context, SHA256};

use super::error::{Code, Error, Result};
use super::signature::Chain;

/// Longest line, and most lines after the last chunk.
const LINE_BYTES_MAX: usize = 512;
const TRAILER_LINES_MAX: usize = 16;
const TRAILER_SIGNATURE: &str = "x-amz-trailer-signature";

/// Decoder of one body. It returns content before the signature of its chunk, so nothing counts until `finish`.
pub(crate) struct Chunks {
    chain: Option<Chain>,
    state: State,
    line: Vec<u8>,
    trailer: Vec<String>,
}

enum State {
    /// The line with the length is next.
    Length,
    /// Content is next, and then an empty line. A signed chunk has its digest so far, and its signature.
    Content {
        left: u64,
        signed: Option<(Box<Context>, String)>,
    },
    Trailer,
}

impl Chunks {
    /// Returns a decoder. With a chain, each chunk needs a signature.
    pub(crate) fn new(chain: Option<Chain>) -> Self {
        Self { chain, state: State::Length, line: Vec::new(), trailer: Vec::new() }
    }

    /// Takes bytes from the input until it has found some content.
    pub(crate) fn next(&mut self, input: &mut Bytes) -> Result<Option<Bytes>> {
        while !input.is_empty() {
            if let State::Content { left: left @ 1.., signed } = &mut self.state {
                let content = input.split_to(input.len().min(usize::try_from(*left).unwrap_or(usize::MAX)));
                *left -= content.len() as u64;
                signed.iter_mut().for_each(|(digest, _)| digest.update(&content));
                return Ok(Some(content));
            }
            let end = input.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n');
            let taken = input.split_to(end.map_or(input.len(), |end| end + 1));
            if self.line.len() + taken.len() > LINE_BYTES_MAX {
                return Err(malformed());
            }
            self.line.extend_from_slice(&taken);
            if end.is_some() {
                self.end_line()?;
            }
        }
        Ok(None)
    }

    /// Checks the end of the body. Returns the names and the values of the trailer.
    pub(crate) fn finish(mut self) -> Result<Vec<(String, String)>> {
        if !self.line.is_empty() {
            self.end_line()?;
        }
        Code::IncompleteBody
            .unless(matches!(self.state, State::Trailer), "the body ends before its last chunk")?;
        let lines = self.trailer.iter().filter(|line| !line.is_empty()).map(|line| line.split_once(':'));
        let fields = lines
            .map(|field| field.map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned())));
        let mut fields: Vec<_> = fields.collect::<Option<_>>().ok_or_else(malformed)?;
        let signature = fields.pop_if(|(name, _)| name == TRAILER_SIGNATURE).unwrap_or_default().1;
        if let Some(chain) = self.chain.as_mut().filter(|_| !fields.is_empty()) {
            let lines = String::from_iter(fields.iter().flat_map(|(name, value)| [name, ":", value, "\n"]));
            chain.check_trailer(&lines, &signature)?;
        }
        Ok(fields)
    }

    fn end_line(&mut self) -> Result<()> {
        let line = String::from_utf8(std::mem::take(&mut self.line)).map_err(|_| malformed())?;
        let line = line.trim_end_matches(['\r', '\n']);
        match std::mem::replace(&mut self.state, State::Trailer) {
            State::Length => {
                let (length, signature) = line.split_once(";chunk-signature=").unwrap_or((line, ""));
                let left = u64::from_str_radix(length, 16).map_err(|_| malformed())?;
                let signed =
                    self.chain.as_ref().map(|_| (Box::new(Context::new(&SHA256)), signature.to_owned()));
                match left {
                    0 => self.check(signed)?,
                    _ => self.state = State::Content { left, signed },
                }
            }
            State::Content { signed, .. } if line.is_empty() => {
                self.check(signed)?;
                self.state = State::Length;
            }
            State::Trailer if self.trailer.len() < TRAILER_LINES_MAX => self.trailer.push(line.to_owned()),
            State::Content { .. } | State::Trailer => return Err(malformed()),
        }
        Ok(())
    }

    fn check(&mut self, signed: Option<(Box<Context>, String)>) -> Result<()> {
        let Some((chain, (digest, signature))) = self.chain.as_mut().zip(signed) else { return Ok(()) };
        chain.check_chunk(digest.finish().as_ref(), &signature)
    }
}

fn malformed() -> Error {
    Code::InvalidRequest.because("the body does not have the form of `aws-chunked`")
}
