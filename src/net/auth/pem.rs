//! Reads certificates and private keys from PEM, as tools write it and editors save it.
//!
//! No explanation quotes the text or the library's error, because both may contain the key.

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use zeroize::Zeroizing;

use crate::base::text::decode;

const ENCRYPTED: &str = "the key is encrypted; remove its passphrase with `openssl pkey`";
/// Marks of texts that are mistaken for a certificate, each with its explanation.
const NO_CERTIFICATES: [(&str, &str); 4] = [
    ("CERTIFICATE REQUEST-", "this is a request for a certificate; let the authority sign it"),
    ("BEGIN TRUSTED CERTIFICATE", "the certificate has trust settings; remove them with `openssl x509`"),
    ("BEGIN PKCS7", "this is PKCS #7; convert it with `openssl pkcs7 -print_certs`"),
    ("PRIVATE KEY-", "there is a private key, but no certificate"),
];
/// Marks of texts that are mistaken for a usable key, each with its explanation.
const NO_KEYS: [(&str, &str); 4] = [
    ("BEGIN ENCRYPTED", ENCRYPTED),
    ("BEGIN OPENSSH", "this is a key of OpenSSH; give the key of the certificate"),
    ("PUBLIC KEY-", "this is a public key; give the private one"),
    (
        "BEGIN CERTIFICATE",
        "there is no private key; name its file with `key_file`, --key-file or `s3.certificate_key_file`",
    ),
];

/// Returns all certificates of a text, and at least one.
pub(super) fn certificates(saved: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let text = plain(saved);
    let found = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let found = found.and_then(|found| if found.is_empty() { Err(Error::NoItemsFound) } else { Ok(found) });
    found.map_err(|error| explain(saved, &text, &error, &NO_CERTIFICATES))
}

/// Returns the first private key of a text.
pub(super) fn key(saved: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
    let text = plain(saved);
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| explain(saved, &text, &error, &NO_KEYS))
}

/// Returns the text without the traces of editors. PEM is ASCII, so other characters do not count.
fn plain(saved: &[u8]) -> Zeroizing<String> {
    // The text between the sections may have any encoding.
    let decoded = Zeroizing::new(decode(saved).lossy.into_owned());
    // A text that grew would leave a copy of the key behind.
    let mut text = Zeroizing::new(String::with_capacity(2 * decoded.len()));
    for letter in decoded.chars().filter(|letter| ('\x01'..='\x7f').contains(letter)) {
        let begins_line = text.is_empty() || text.ends_with('\n');
        match letter {
            '\r' | '\n' => text.push('\n'),
            ' ' | '\t' if begins_line => {}
            '\t' => text.push(' '),
            // `cat` has joined a file without a last line break to the next one.
            'B' if text.ends_with("----------") => {
                let second = text.len() - "-----".len();
                text.insert(second, '\n');
                text.push(letter);
            }
            _ => text.push(letter),
        }
    }
    text
}

fn explain(saved: &[u8], text: &str, error: &Error, marks: &[(&str, &'static str)]) -> &'static str {
    if !matches!(error, Error::NoItemsFound) {
        // The headers of an encrypted key in the traditional form are no base64.
        let damaged = "the PEM text is cut short, damaged or without its line breaks; copy it again";
        return if text.contains("4,ENCRYPTED") { ENCRYPTED } else { damaged };
    }
    let unknown = match decode(saved).flaw {
        Some(_) => "the file has bytes that are no text, and no PEM section of this kind; save it as UTF-8",
        None => "the text has no PEM section of this kind",
    };
    match (saved, text.as_bytes()) {
        (_, []) => "the text is empty",
        ([0x30, ..], _) if !saved.is_ascii() => "this is DER or PKCS #12; convert it to PEM with openssl",
        (_, [b'{', ..]) => "this is JSON; for the output of cfssl, `cfssljson -bare` writes the PEM files",
        _ if text.starts_with("LS0tLS1") => "this is PEM in base64; decode it with `base64 -d`",
        _ => marks.iter().find(|(mark, _)| text.contains(mark)).map_or(unknown, |(_, why)| why),
    }
}
