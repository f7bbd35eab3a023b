//! Shared secret of a cluster: 32 random bytes, which are never printed, and are wiped when dropped.
//!
//! Two secrets may be valid at once, so that a cluster can change its secret node by node without downtime. The parser
//! refuses any text that is not exactly a secret, and a secret that is one repeated byte, which no random source has
//! drawn.

use std::fmt;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hex::FromHexError;
use ring::hkdf;
use zeroize::{Zeroize, Zeroizing};

use super::plain::{PlainRule, is_remote};
use super::tls::Tls;
use crate::base::config::TlsMode;
use crate::base::text;

/// Bytes of a secret, equal to the strength of HMAC-SHA256.
pub const SECRET_BYTES: usize = 32;
/// Characters of a secret in hexadecimal.
const HEX_CHARACTERS: usize = 2 * SECRET_BYTES;
/// Characters of a secret in base64, with padding.
const BASE64_CHARACTERS: usize = SECRET_BYTES.div_ceil(3) * 4;

/// Shared secret of a cluster. It is stored on the heap, so that moving the value leaves no copy in memory.
#[derive(Clone)]
pub struct Secret(Box<[u8; SECRET_BYTES]>);

impl Secret {
    /// Creates a secret from random bytes, which are then wiped in `random`.
    ///
    /// # Errors
    /// `Weak` if all bytes are equal, because no source of randomness gives such bytes.
    pub fn generate(random: &mut [u8; SECRET_BYTES]) -> Result<Self, SecretError> {
        let mut secret = Self(Box::new([0; SECRET_BYTES]));
        secret.0.copy_from_slice(random.as_slice());
        random.zeroize();
        secret.checked()
    }

    /// Parses the content of a secret file: 32 bytes as 64 hexadecimal characters or in base64, as `openssl rand`
    /// prints them. The parser ignores what editors and tools add: a byte-order mark, blanks and line ends. The caller
    /// wipes `text`.
    ///
    /// # Errors
    /// The reason why the text is not a secret, without the text itself.
    pub fn parse(text: &[u8]) -> Result<Self, SecretError> {
        let text = Zeroizing::new(text::decode(text).lossy.into_owned());
        let characters = || text.bytes().filter(|character| !character.is_ascii_whitespace());
        let found = characters().count();
        let mut plain = Zeroizing::new([0; HEX_CHARACTERS]);
        plain.iter_mut().zip(characters()).for_each(|(place, character)| *place = character);
        let mut secret = Self(Box::new([0; SECRET_BYTES]));
        match found {
            HEX_CHARACTERS => {
                hex::decode_to_slice(plain.as_slice(), secret.0.as_mut_slice()).map_err(
                    |error| match error {
                        FromHexError::InvalidHexCharacter { index, .. } => SecretError::NotHex { at: index },
                        FromHexError::OddLength | FromHexError::InvalidStringLength => {
                            SecretError::Length { found }
                        }
                    },
                )?;
            }
            BASE64_CHARACTERS => {
                let decoded = STANDARD.decode_slice(&plain[..BASE64_CHARACTERS], &mut *secret.0);
                if decoded != Ok(SECRET_BYTES) {
                    return Err(SecretError::NotBase64);
                }
            }
            found => return Err(SecretError::Length { found }),
        }
        secret.checked()
    }

    /// Returns the content of a secret file, in the format that [`Secret::parse`] reads. The text is wiped when
    /// dropped.
    #[must_use]
    pub fn text(&self) -> Zeroizing<String> {
        // The text gets its final size at once. One that grows would leave a copy of its content in memory.
        let mut text = vec![b'\n'; HEX_CHARACTERS + 1];
        hex::encode_to_slice(self.0.as_slice(), &mut text[..HEX_CHARACTERS])
            .expect("each byte has two places");
        Zeroizing::new(String::from_utf8(text).expect("the digits are ASCII"))
    }

    /// Returns the secret's public name.
    #[must_use]
    pub fn id(&self) -> KeyId {
        let mut id = [0; KeyId::BYTES];
        self.root()
            .expand(&[b"ringway auth 1 key id"], IdLength)
            .and_then(|okm| okm.fill(&mut id))
            .expect("HKDF gives up to 255 blocks, and this is a part of one");
        KeyId(id)
    }

    /// Returns the key from which all other keys of this secret are derived. The secret itself is used for nothing
    /// else.
    pub(super) fn root(&self) -> hkdf::Prk {
        hkdf::Salt::new(hkdf::HKDF_SHA256, b"ringway auth 1 secret").extract(self.0.as_slice())
    }

    fn checked(self) -> Result<Self, SecretError> {
        if self.0.iter().all(|byte| *byte == self.0[0]) { Err(SecretError::Weak) } else { Ok(self) }
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(redacted)")
    }
}

struct IdLength;

impl hkdf::KeyType for IdLength {
    fn len(&self) -> usize {
        KeyId::BYTES
    }
}

/// Public name of a secret. The name identifies the secret and reveals nothing about it (HKDF of 256 random bits).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct KeyId(pub [u8; 8]);

impl KeyId {
    /// Size on the wire in bytes.
    pub const BYTES: usize = 8;
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyId({self})")
    }
}

/// Names of the secrets that a node has. If there is no previous secret, both names are that of the current one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyIds {
    /// Name of the secret that the node prefers.
    pub current: KeyId,
    /// Name of the secret that the node still accepts.
    pub previous: KeyId,
}

impl KeyIds {
    fn holds(self, id: KeyId) -> bool {
        self.current == id || self.previous == id
    }
}

/// Secrets of a node: the current one and, while the cluster changes its secret, the previous one.
///
/// An operator changes the secret in two steps:
/// 1. Give every node the new secret as the current one and the old secret as the previous one, in any order of the
///    nodes.
/// 2. When all sessions use the new secret ([`Session::key`](super::Session)), give every node the new secret alone.
#[derive(Clone, Debug)]
pub struct SecretSet {
    current: Secret,
    previous: Option<Secret>,
    ids: KeyIds,
    tls: Option<Tls>,
    pub(crate) plain: PlainRule,
}

impl SecretSet {
    /// Returns the secrets that are valid from now on. Open sessions keep their keys.
    #[must_use]
    pub fn new(current: Secret, previous: Option<Secret>) -> Self {
        let ids = KeyIds { current: current.id(), previous: previous.as_ref().unwrap_or(&current).id() };
        Self { current, previous, ids, tls: None, plain: PlainRule::default() }
    }

    /// Adds certificates, or removes them. Without certificates, a node neither dials nor accepts TLS.
    #[must_use]
    pub fn with_tls(self, tls: Option<Tls>) -> Self {
        Self { tls, ..self }
    }

    /// Gives or withdraws the permission for plain links beyond loopback.
    #[must_use]
    pub fn with_plain_beyond_loopback(mut self, is_permitted: bool) -> Self {
        self.plain.is_permitted = Some(is_permitted);
        self
    }

    /// Returns the mode of TLS that is in force, or `None` without certificates.
    pub(crate) fn tls_mode(&self) -> Option<TlsMode> {
        self.tls.as_ref().map(|tls| if self.plain.is_trying_tls() { TlsMode::Accept } else { tls.mode })
    }

    /// Returns whether the user has decided how links beyond loopback are protected: by TLS, or not at all.
    pub(crate) fn may_leave_loopback(&self) -> bool {
        self.tls.is_some() || self.plain.is_permitted == Some(true)
    }

    /// Returns whether a link with this peer may be without TLS.
    pub(crate) fn allows_plain(&self, peer: IpAddr) -> bool {
        match self.tls_mode() {
            Some(TlsMode::Require) => false,
            Some(TlsMode::Accept) => true,
            None => !is_remote(peer) || self.may_leave_loopback() || self.plain.is_kept(),
        }
    }

    /// Returns the node's certificates and its rule for plain connections.
    #[must_use]
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Continues with the earlier set's memory of the peers that have used TLS, and with its rule for plain links.
    #[must_use]
    pub fn after(mut self, earlier: &Self) -> Self {
        if let (Some(tls), Some(earlier)) = (&mut self.tls, &earlier.tls) {
            tls.remember(earlier);
        }
        self.plain.remember(&earlier.plain);
        self
    }

    /// Returns the current secret.
    #[must_use]
    pub fn current(&self) -> &Secret {
        &self.current
    }

    /// Returns the secret before the current one, while both are valid.
    #[must_use]
    pub fn previous(&self) -> Option<&Secret> {
        self.previous.as_ref()
    }

    /// Returns the names of the secrets.
    #[must_use]
    pub fn ids(&self) -> KeyIds {
        self.ids
    }

    /// Returns whether this is the name of one of the secrets.
    #[must_use]
    pub fn holds(&self, id: KeyId) -> bool {
        self.ids.holds(id)
    }

    /// Returns the secret for a peer that has the secrets `theirs`: the current one if the peer has it, otherwise the
    /// previous one.
    pub(super) fn common(&self, theirs: KeyIds) -> Option<(KeyId, &Secret)> {
        [self.ids.current, self.ids.previous]
            .into_iter()
            .find(|id| theirs.holds(*id))
            .and_then(|id| self.by_id(id).map(|secret| (id, secret)))
    }

    /// Returns the secret with that name.
    pub(super) fn by_id(&self, id: KeyId) -> Option<&Secret> {
        if id == self.ids.current {
            return Some(&self.current);
        }
        self.previous.as_ref().filter(|_| id == self.ids.previous)
    }
}

/// Advice for a text that is not a secret.
const WAY_OUT: &str = "`ringway secret new` draws one";

/// Reason why a text is not a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SecretError {
    /// The text has neither 64 nor 44 characters.
    #[error("the secret has {found} characters, not 64 hexadecimal ones or 44 of base64; {WAY_OUT}")]
    Length {
        /// Number of characters, without blanks and line ends.
        found: usize,
    },
    /// The text has 44 characters that are not 32 bytes in base64.
    #[error("the secret has 44 characters, and they are not 32 bytes in base64; {WAY_OUT}")]
    NotBase64,
    /// A character is not hexadecimal.
    #[error("the secret's character {at} (from 0) is not hexadecimal; {WAY_OUT}")]
    NotHex {
        /// Position of the character, from 0.
        at: usize,
    },
    /// The secret is one repeated byte, which is a placeholder.
    #[error("the secret is one byte over and over; {WAY_OUT}")]
    Weak,
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n";

    fn secret(first: u8) -> Secret {
        let mut random: [u8; SECRET_BYTES] = std::array::from_fn(|place| place as u8 ^ first);
        Secret::generate(&mut random).unwrap()
    }

    #[test]
    fn a_secret_reads_back_and_generate_wipes_its_source() {
        let mut random: [u8; SECRET_BYTES] = std::array::from_fn(|place| place as u8);
        let secret = Secret::generate(&mut random).unwrap();
        assert_eq!(random, [0; SECRET_BYTES]);
        assert_eq!(*secret.text(), TEXT);
        assert_eq!(Secret::parse(TEXT.as_bytes()).unwrap().text(), secret.text());
        let upper = TEXT.trim_end().to_uppercase();
        assert_eq!(Secret::parse(upper.as_bytes()).unwrap().text(), secret.text());
    }

    /// Editors, `openssl rand`, `xxd -p` and `od` write these forms.
    #[test]
    fn every_ordinary_form_of_a_secret_is_the_same_secret() {
        let plain = TEXT.trim_end();
        let (head, tail) = plain.split_at(60);
        let spaced: Vec<&str> = (0..32).map(|byte| &plain[2 * byte..2 * byte + 2]).collect();
        let forms = [
            plain.to_owned(),
            plain.to_uppercase(),
            format!("{plain}\r\n"),
            format!("\n  {plain} \t\n\n"),
            format!("\u{feff}{plain}\n"),
            format!("{head}\n{tail}\n"),
            format!(" {}\n", spaced.join(" ")),
            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\n".to_owned(),
        ];
        for form in forms {
            let secret = Secret::parse(form.as_bytes()).unwrap_or_else(|error| panic!("{form:?}: {error}"));
            assert_eq!(*secret.text(), TEXT, "{form:?}");
        }
    }

    #[test]
    fn text_that_is_not_exactly_a_secret_is_refused() {
        let parse = |text: &str| Secret::parse(text.as_bytes()).map(|_| ()).unwrap_err();
        assert_eq!(parse(""), SecretError::Length { found: 0 });
        assert_eq!(parse(&TEXT[..63]), SecretError::Length { found: 63 });
        assert_eq!(parse(&format!("0{TEXT}")), SecretError::Length { found: 65 });
        assert_eq!(parse(&"=".repeat(44)), SecretError::NotBase64);
        assert_eq!(parse(&TEXT.replacen("0a", "0g", 1)), SecretError::NotHex { at: 21 });
        assert_eq!(parse(&TEXT.replacen("00", "+0", 1)), SecretError::NotHex { at: 0 });
        assert_eq!(parse(&"7".repeat(64)), SecretError::Weak);
        assert_eq!(Secret::generate(&mut [0; 32]).unwrap_err(), SecretError::Weak);
    }

    #[test]
    fn no_debug_form_and_no_error_shows_a_secret() {
        let shown = format!("{:?} {:#?}", secret(0), SecretSet::new(secret(0), Some(secret(1))));
        for part in ["0001", "0102", "[0, 1", "0, 1,"] {
            assert!(!shown.contains(part), "{part} in {shown}");
        }
        assert!(shown.contains("redacted"));
        let error = Secret::parse(b"hunter2").unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hunter"));
    }

    #[test]
    fn a_key_id_tells_secrets_apart_and_never_changes() {
        assert_eq!(secret(0).id(), secret(0).id());
        assert_ne!(secret(0).id(), secret(1).id());
        assert_eq!(secret(0).id().to_string(), "6c9afc1d7793a0bd", "part of the wire format");
    }

    #[test]
    fn two_nodes_use_the_newest_secret_that_both_hold() {
        let old = secret(1);
        let new = secret(2);
        let before = SecretSet::new(old.clone(), None);
        let during = SecretSet::new(new.clone(), Some(old.clone()));
        let after = SecretSet::new(new.clone(), None);
        let used = |ours: &SecretSet, theirs: &SecretSet| ours.common(theirs.ids()).map(|(id, _)| id);
        for (ours, theirs, common) in [
            (&before, &before, Some(old.id())),
            (&before, &during, Some(old.id())),
            (&during, &before, Some(old.id())),
            (&during, &during, Some(new.id())),
            (&during, &after, Some(new.id())),
            (&after, &during, Some(new.id())),
            (&after, &before, None),
            (&before, &after, None),
        ] {
            assert_eq!(used(ours, theirs), common);
        }
        assert_eq!(during.by_id(old.id()).map(Secret::id), Some(old.id()));
        assert!(after.by_id(old.id()).is_none());
    }
}
