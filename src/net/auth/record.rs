//! Protection of the records of a TLS session after its handshake (RFC 8446, section 5).
//!
//! `rustls` negotiates the keys and derives the later ones. Its own record layer allocates memory for each record in
//! both directions. This module encrypts and decrypts in the buffers of the connection instead.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use ring::aead::{
    AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey,
};
use rustls::kernel::KernelConnection;
use rustls::{ConnectionTrafficSecrets, Error};

use super::late_messages::{self, LateMessages};
use super::tls::TlsError;

/// Bytes of a record's header: type, version and length.
const HEAD_BYTES: usize = 5;
/// Bytes that a record has besides its text: the header, the inner type, and the tag.
pub const RECORD_AROUND_BYTES: usize = HEAD_BYTES + 1 + TAG_BYTES;
/// Largest text of a record.
pub const RECORD_TEXT_BYTES_MAX: usize = 1 << 14;
/// Largest record. Other programs may pad it.
pub const RECORD_BYTES_MAX: usize = HEAD_BYTES + RECORD_TEXT_BYTES_MAX + 256;
const TAG_BYTES: usize = 16;
/// Number of records after which the sender changes its key. AES-GCM allows 2^24.5 records for each key.
const RECORDS_PER_KEY: u64 = 1 << 23;

const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const TEXT: u8 = 23;
/// Handshake message that announces the sender's next key, and does not ask for the peer's.
const KEY_UPDATE: [u8; 5] = [late_messages::KEY_UPDATE, 0, 0, 1, 0];

/// Secret of one direction, and the number of its next record.
type Secrets = (u64, ConnectionTrafficSecrets);

/// Source of a session's later keys.
pub(super) trait NextKeys: Send {
    /// Returns the next key of this side.
    fn send(&mut self) -> Result<Secrets, Error>;
    /// Returns the next key of the peer.
    fn receive(&mut self) -> Result<Secrets, Error>;
}

impl<Data: Send> NextKeys for KernelConnection<Data> {
    fn send(&mut self) -> Result<Secrets, Error> {
        self.update_tx_secret()
    }

    fn receive(&mut self) -> Result<Secrets, Error> {
        self.update_rx_secret()
    }
}

/// Both directions of a session take their later keys from here. Only a change of keys locks it.
pub(super) type SharedKeys = Arc<Mutex<dyn NextKeys>>;

struct RecordKey {
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    next: u64,
}

impl RecordKey {
    fn new(secrets: Secrets) -> Result<Self, TlsError> {
        let (next, secrets) = secrets;
        let (algorithm, key, iv) = match &secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&CHACHA20_POLY1305, key, iv),
            _ => return Err(TlsError::Other { why: "the cipher suite is unknown".to_owned() }),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).expect("the key has its algorithm's length");
        let iv = iv.as_ref().try_into().expect("every algorithm of TLS 1.3 has an IV of this length");
        Ok(Self { key: LessSafeKey::new(key), iv, next })
    }

    /// Returns the nonce of the next record, and counts the record.
    fn nonce(&mut self) -> Nonce {
        let mut nonce = self.iv;
        let number = self.next.to_be_bytes();
        nonce.iter_mut().rev().zip(number.iter().rev()).for_each(|(byte, number)| *byte ^= number);
        self.next = self.next.checked_add(1).expect("keys change long before");
        Nonce::assume_unique_for_key(nonce)
    }
}

/// Encrypts the records that this side sends.
pub struct RecordSealer {
    key: RecordKey,
    keys: SharedKeys,
    records_per_key: u64,
    /// Whether the peer has asked for a change of keys, which then precedes the next text.
    owes_update: Arc<AtomicBool>,
}

impl RecordSealer {
    pub(super) fn new(secrets: Secrets, keys: SharedKeys) -> Result<Self, TlsError> {
        Ok(Self {
            key: RecordKey::new(secrets)?,
            keys,
            records_per_key: RECORDS_PER_KEY,
            owes_update: Arc::default(),
        })
    }

    /// Encrypts the beginning of `text` into `out`, in as many records as fit. Returns the number of bytes that were
    /// taken from `text` and written to `out`.
    ///
    /// # Errors
    /// There is no next key.
    ///
    /// # Panics
    /// Panics if `out` is smaller than two records.
    pub fn seal(&mut self, text: &[u8], out: &mut [u8]) -> Result<(usize, usize), TlsError> {
        assert!(out.len() >= 2 * RECORD_BYTES_MAX, "{} bytes for records", out.len());
        let mut taken = 0;
        let mut written = 0;
        for part in text.chunks(RECORD_TEXT_BYTES_MAX) {
            if self.key.next >= self.records_per_key || self.owes_update.load(Ordering::Relaxed) {
                if out.len() - written < RECORD_AROUND_BYTES + KEY_UPDATE.len() {
                    break;
                }
                self.owes_update.store(false, Ordering::Relaxed);
                written += self.record(HANDSHAKE, &KEY_UPDATE, &mut out[written..]);
                let next = self.keys.lock().send()?;
                self.key = RecordKey::new(next)?;
            }
            if out.len() - written < part.len() + RECORD_AROUND_BYTES {
                break;
            }
            written += self.record(TEXT, part, &mut out[written..]);
            taken += part.len();
        }
        Ok((taken, written))
    }

    /// Writes one record to the beginning of `out`, and returns its length.
    fn record(&mut self, kind: u8, text: &[u8], out: &mut [u8]) -> usize {
        let inner = text.len() + 1;
        let length = u16::try_from(inner + TAG_BYTES).expect("a record's text is bounded");
        let [high, low] = length.to_be_bytes();
        // Every record claims to be text of TLS 1.2.
        let head = [TEXT, 3, 3, high, low];
        out[..HEAD_BYTES].copy_from_slice(&head);
        let (body, rest) = out[HEAD_BYTES..].split_at_mut(inner);
        body[..text.len()].copy_from_slice(text);
        body[text.len()] = kind;
        let nonce = self.key.nonce();
        let tag = self.key.key.seal_in_place_separate_tag(nonce, Aad::from(head), body);
        let tag = tag.expect("a record is shorter than the algorithm's limit");
        rest[..TAG_BYTES].copy_from_slice(tag.as_ref());
        HEAD_BYTES + inner + TAG_BYTES
    }
}

/// Decrypts the records that the peer sends.
pub struct RecordOpener {
    key: RecordKey,
    keys: SharedKeys,
    owes_update: Arc<AtomicBool>,
    messages: LateMessages,
}

impl RecordOpener {
    /// Returns the other direction of the session of `sealer`.
    pub(super) fn new(secrets: Secrets, sealer: &RecordSealer) -> Result<Self, TlsError> {
        let keys = Arc::clone(&sealer.keys);
        let owes_update = Arc::clone(&sealer.owes_update);
        Ok(Self { key: RecordKey::new(secrets)?, keys, owes_update, messages: LateMessages::default() })
    }

    /// Returns the length of the record that `received` begins with, or `None` if its header is not complete.
    ///
    /// # Errors
    /// The bytes are no record of a TLS session.
    pub fn length(received: &[u8]) -> Result<Option<usize>, TlsError> {
        let Some([kind, _, _, high, low]) = received.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let length = HEAD_BYTES + usize::from(u16::from_be_bytes([*high, *low]));
        if *kind != TEXT || length > RECORD_BYTES_MAX { Err(TlsError::Unreadable) } else { Ok(Some(length)) }
    }

    /// Decrypts one whole record in place. Returns the range of its text, which is empty for handshake messages.
    ///
    /// # Errors
    /// The record is not the peer's next one, or ends the session.
    pub fn open(&mut self, record: &mut [u8]) -> Result<Range<usize>, TlsError> {
        let (head, body) = record.split_first_chunk_mut::<HEAD_BYTES>().ok_or(TlsError::Unreadable)?;
        let nonce = self.key.nonce();
        let opened = self.key.key.open_in_place(nonce, Aad::from(*head), body);
        let inner = opened.map_err(|_| TlsError::Unreadable)?;
        let end = inner.iter().rposition(|byte| *byte != 0).ok_or(TlsError::Unreadable)?;
        match (inner[end], &inner[..end]) {
            (TEXT, _) if self.messages.is_between() => Ok(HEAD_BYTES..HEAD_BYTES + end),
            (HANDSHAKE, content @ [_, ..]) => {
                if let Some(update) = self.messages.read(content)? {
                    let next = self.keys.lock().receive()?;
                    self.key = RecordKey::new(next)?;
                    self.owes_update.fetch_or(update.is_requested, Ordering::Relaxed);
                }
                Ok(HEAD_BYTES..HEAD_BYTES)
            }
            (ALERT, [_, code]) => Err(TlsError::alert(*code)),
            _ => Err(late_messages::unexpected()),
        }
    }
}

impl fmt::Debug for RecordSealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordSealer(redacted; next {})", self.key.next)
    }
}

impl fmt::Debug for RecordOpener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordOpener(redacted; next {})", self.key.next)
    }
}

#[cfg(test)]
mod tests {
    use rustls::crypto::cipher::{AeadKey, Iv};

    use super::*;

    /// Keys that both sides of a test derive in the same order.
    struct Counted(u8, u8);

    fn secrets(number: u8) -> Secrets {
        (
            0,
            ConnectionTrafficSecrets::Chacha20Poly1305 {
                key: AeadKey::from([number; 32]),
                iv: Iv::from([number; 12]),
            },
        )
    }

    impl NextKeys for Counted {
        fn send(&mut self) -> Result<Secrets, Error> {
            self.0 += 1;
            Ok(secrets(self.0))
        }

        fn receive(&mut self) -> Result<Secrets, Error> {
            self.1 += 1;
            Ok(secrets(self.1))
        }
    }

    fn pair(records_per_key: u64) -> (RecordSealer, RecordOpener) {
        let keys = Arc::new(Mutex::new(Counted(0, 0)));
        let sealer = RecordSealer::new(secrets(0), keys).expect("a known suite");
        let opener = RecordOpener::new(secrets(0), &sealer).expect("a known suite");
        (RecordSealer { records_per_key, ..sealer }, opener)
    }

    fn sealed(sealer: &mut RecordSealer, mut text: &[u8]) -> Vec<u8> {
        let mut all = Vec::new();
        let mut out = vec![0; 3 * RECORD_BYTES_MAX];
        while !text.is_empty() {
            let (taken, written) = sealer.seal(text, &mut out).expect("sealed");
            all.extend_from_slice(&out[..written]);
            text = &text[taken..];
        }
        all
    }

    fn opened(opener: &mut RecordOpener, mut records: &mut [u8]) -> Result<Vec<u8>, TlsError> {
        let mut text = Vec::new();
        while let Some(length) = RecordOpener::length(records)? {
            let (record, rest) = records.split_at_mut(length);
            let range = opener.open(record)?;
            text.extend_from_slice(&record[range]);
            records = rest;
        }
        Ok(text)
    }

    #[test]
    fn text_of_any_length_comes_back_across_changes_of_keys() {
        let text: Vec<u8> = (0..200_001_u32).map(|at| (at % 251) as u8).collect();
        let (mut sealer, mut opener) = pair(3);
        for length in [1, 16_384, 16_385, 200_001] {
            let mut records = sealed(&mut sealer, &text[..length]);
            assert!(!records.windows(16).any(|window| window == &text[..16]), "encrypted");
            assert_eq!(opened(&mut opener, &mut records).expect("opened"), &text[..length]);
        }
        assert!(sealer.key.next <= 3, "the key has changed");
    }

    #[test]
    fn a_changed_a_repeated_and_a_missing_record_are_refused() {
        let (mut sealer, _) = pair(u64::MAX);
        let first = sealed(&mut sealer, b"first");
        let second = sealed(&mut sealer, b"second");
        for at in 0..first.len() {
            let mut changed = first.clone();
            changed[at] ^= 1;
            // A longer length makes the record incomplete, so that nothing is opened.
            let done = opened_or_short(&mut pair(1).1, &mut changed);
            assert_ne!(done, Ok(b"first".to_vec()), "byte {at}");
        }
        let (_, mut opener) = pair(u64::MAX);
        assert_eq!(opened(&mut opener, &mut first.clone()), Ok(b"first".to_vec()));
        assert_eq!(opened(&mut opener, &mut first.clone()), Err(TlsError::Unreadable), "repeated");
        assert_eq!(opened(&mut pair(1).1, &mut second.clone()), Err(TlsError::Unreadable), "one is missing");
    }

    fn opened_or_short(opener: &mut RecordOpener, records: &mut [u8]) -> Result<Vec<u8>, TlsError> {
        match RecordOpener::length(records)? {
            Some(length) if length <= records.len() => opened(opener, &mut records[..length]),
            _ => Ok(Vec::new()),
        }
    }

    #[test]
    fn an_alert_ends_the_session_with_its_reason() {
        let (mut sealer, mut opener) = pair(9);
        let mut out = [0; 64];
        let length = sealer.record(ALERT, &[2, 48], &mut out);
        let refused = opener.open(&mut out[..length]).expect_err("an alert");
        assert!(refused.to_string().contains("authority"), "{refused}");
        let length = sealer.record(ALERT, &[1, 0], &mut out);
        assert_eq!(opener.open(&mut out[..length]), Err(TlsError::Ended));
    }
}
