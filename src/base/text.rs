//! Decodes the text files that people write, as editors save them. Every such file passes through [`decode`].

use std::borrow::Cow;
use std::io;

/// Decoded content of a file.
pub struct Text<'a> {
    /// Characters of the file, without a byte order mark. U+FFFD stands for bytes that are no character.
    pub lossy: Cow<'a, str>,
    /// Reason why the file is not all text.
    pub flaw: Option<NotText>,
}

/// Reason why the content of a file is not text. It quotes nothing, because the file may have a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotText {
    /// The file has the character U+0000.
    #[error("the file has NUL bytes, like binary data or UTF-16 without a byte order mark; save it as UTF-8")]
    Nul,
    /// Some bytes are no character.
    #[error("the file has bytes that are not {encoding}; save it as text in UTF-8")]
    Malformed {
        /// Name of the encoding in which the file was read.
        encoding: &'static str,
    },
}

/// Returns the text of a file in UTF-8, or in the encoding that its byte order mark names.
#[must_use]
pub fn decode(bytes: &[u8]) -> Text<'_> {
    let (lossy, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let malformed = is_malformed.then_some(NotText::Malformed { encoding: encoding.name() });
    Text { flaw: lossy.contains('\0').then_some(NotText::Nul).or(malformed), lossy }
}

impl Text<'_> {
    /// Returns the characters of a file that is all text.
    ///
    /// # Errors
    /// The file is not all text.
    pub fn strict(self) -> Result<String, NotText> {
        self.flaw.map_or_else(|| Ok(self.lossy.into_owned()), Err)
    }
}

impl From<NotText> for io::Error {
    fn from(flaw: NotText) -> Self {
        Self::new(io::ErrorKind::InvalidData, flaw)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_names_the_encoding_and_is_no_part_of_the_text() {
        let forms: [&[u8]; 4] = [
            b"\xc3\xa9\r\n",
            b"\xef\xbb\xbf\xc3\xa9\r\n",
            b"\xff\xfe\xe9\0\r\0\n\0",
            b"\xfe\xff\0\xe9\0\r\0\n",
        ];
        for form in forms {
            assert_eq!(decode(form).strict().as_deref(), Ok("é\r\n"), "{form:?}");
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_refused_with_the_cause() {
        assert_eq!(decode(b"caf\xe9").strict(), Err(NotText::Malformed { encoding: "UTF-8" }));
        assert_eq!(decode(b"\xff\xfea\0b").strict(), Err(NotText::Malformed { encoding: "UTF-16LE" }));
        assert_eq!(decode(b"a\0\xe9\0").strict(), Err(NotText::Nul));
    }
}
