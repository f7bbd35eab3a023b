//! Join tokens: they let a new node get the cluster's secret and members from a running one, until they expire.
//!
//! 1. An operator makes a token from the cluster's secret. It has the time until which it is valid, a random number,
//!    and a key that only holders of the secret can derive from the two.
//! 2. The new node sends the time, the number and a proof that it has the key. It never sends the key.
//! 3. A member derives the key again, checks the proof and the time by its own clock, and encrypts its answer under the
//!    key. Nobody without the token can read the answer.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use zeroize::Zeroize;

use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{ClusterId, NodeId, hex_decode};
use crate::handles::admin::EngineAdmin;
use crate::net::auth::Secret;
use crate::shard::types::error::OpenError;

/// First characters of a token.
const PREFIX: &str = "rwj1-";
/// Domains that separate the uses of a key.
const DERIVE: &[u8] = b"ringway join token v1";
const PROVE: &[u8] = b"ringway join request v1";
const SEAL: &[u8] = b"ringway join answer v1";
/// Beginning of the line of an answer that has the previous secret.
const PREVIOUS: &str = "previous ";
/// Beginning of the line that the program adds.
const ATTACHMENT: &str = "attachment ";
const KEY_BYTES: usize = 32;
const NUMBER_BYTES: usize = 16;
/// Size of a token: the time, the number and the key.
const TOKEN_BYTES: usize = 8 + NUMBER_BYTES + KEY_BYTES;
/// Size of a request: the time, the number, a challenge and the proof.
const REQUEST_BYTES: usize = 8 + 2 * NUMBER_BYTES + KEY_BYTES;

/// Token that lets a node join a cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Time until which the token is valid, in seconds since 1970.
    expires: u64,
    number: [u8; NUMBER_BYTES],
    key: [u8; KEY_BYTES],
}

/// Request of a node to join, with the key for the answer.
#[derive(Clone)]
pub struct JoinRequest {
    challenge: [u8; NUMBER_BYTES],
    token: JoinToken,
}

/// Facts that a new node needs to join a cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct Invitation {
    /// Id of the cluster.
    pub cluster: ClusterId,
    /// Number of shards.
    pub shards: u32,
    /// Number that no member has. Another node that joins at the same time may get it first.
    pub node: NodeId,
    /// Present members, with their addresses.
    pub members: BTreeMap<NodeId, SocketAddr>,
    /// Secret of the cluster.
    pub secret: String,
}

/// Reason why a join token is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinRefused {
    /// The text or the request is not of this format.
    #[error("this is no join token; `ringway cluster token` makes one")]
    Malformed,
    /// The token comes from another cluster's secret.
    #[error("the join token comes from another cluster's secret")]
    Foreign,
    /// The token has expired. Make another one.
    #[error("the join token has expired; make another one with `ringway cluster token`")]
    Expired,
    /// The member is not in a cluster, or has stopped. Ask another one.
    #[error("this node is in no cluster yet; ask another one")]
    NotReady,
    /// The answer was changed on its way, or is none.
    #[error("the answer to the join token cannot be read: it was changed on its way")]
    Unreadable,
}

impl Classified for JoinRefused {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Malformed => ErrorKind::InvalidInput,
            Self::Foreign | Self::Expired | Self::Unreadable => ErrorKind::Unauthorized,
            Self::NotReady => ErrorKind::Unavailable,
        }
    }
}

convertible!(JoinRefused);

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("getrandom(2) gives bytes once the system is up");
    bytes
}

fn sign(key: &[u8], parts: &[&[u8]]) -> [u8; KEY_BYTES] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), &parts.concat());
    tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

impl JoinToken {
    /// Makes a token that is valid until `expires`, in seconds since 1970.
    ///
    /// # Errors
    /// `OpenError::Secret` if the text is no secret.
    pub fn new(secret: &str, expires: u64) -> Result<Self, OpenError> {
        let secret =
            Secret::parse(secret.as_bytes()).map_err(|error| OpenError::Secret { why: error.to_string() })?;
        Ok(Self::derived(&secret, expires, random()))
    }

    fn derived(secret: &Secret, expires: u64, number: [u8; NUMBER_BYTES]) -> Self {
        let key = sign(secret.text().as_bytes(), &[DERIVE, &expires.to_le_bytes(), &number]);
        Self { expires, number, key }
    }

    /// Reads the text that `to_text` writes.
    ///
    /// # Errors
    /// The text is not a token.
    pub fn parse(text: &str) -> Result<Self, JoinRefused> {
        let mut bytes: [u8; TOKEN_BYTES] =
            text.trim().strip_prefix(PREFIX).and_then(hex_decode).ok_or(JoinRefused::Malformed)?;
        let (expires, rest) = bytes.split_first_chunk().expect("it is long enough");
        let (number, key) = rest.split_first_chunk().expect("it is long enough");
        let key = key.try_into().expect("it is as long");
        let token = Self { expires: u64::from_le_bytes(*expires), number: *number, key };
        bytes.zeroize();
        Ok(token)
    }

    /// Returns the text of the token. Whoever has it can join the cluster until it expires.
    #[must_use]
    pub fn to_text(&self) -> String {
        format!(
            "{PREFIX}{}{}{}",
            hex::encode(self.expires.to_le_bytes()),
            hex::encode(self.number),
            hex::encode(self.key)
        )
    }

    /// Begins to join.
    #[must_use]
    pub fn request(&self) -> JoinRequest {
        JoinRequest { challenge: random(), token: self.clone() }
    }
}

impl JoinRequest {
    /// Returns the text to send to a member of the cluster.
    #[must_use]
    pub fn to_text(&self) -> String {
        let Self { challenge, token } = self;
        let proof = sign(&token.key, &[PROVE, challenge]);
        hex::encode([&token.expires.to_le_bytes()[..], &token.number, challenge, &proof].concat())
    }

    /// Checks a request as a member of the cluster. `now` is in seconds since 1970.
    ///
    /// # Errors
    /// `JoinRefused`.
    fn accept(text: &str, secret: &str, now: u64) -> Result<Self, JoinRefused> {
        let bytes: [u8; REQUEST_BYTES] = hex_decode(text).ok_or(JoinRefused::Malformed)?;
        let secret = Secret::parse(secret.as_bytes()).map_err(|_| JoinRefused::Foreign)?;
        let (expires, rest) = bytes.split_first_chunk().expect("it is long enough");
        let (number, rest) = rest.split_first_chunk().expect("it is long enough");
        let (challenge, proof) = rest.split_first_chunk().expect("it is long enough");
        let expires = u64::from_le_bytes(*expires);
        let token = JoinToken::derived(&secret, expires, *number);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &token.key);
        let signed = [PROVE, &challenge[..]].concat();
        hmac::verify(&key, &signed, proof).map_err(|_| JoinRefused::Foreign)?;
        if expires <= now {
            return Err(JoinRefused::Expired);
        }
        Ok(Self { challenge: *challenge, token })
    }

    /// Encrypts the answer to the request.
    #[must_use]
    fn seal(&self, answer: &[u8]) -> String {
        let nonce = random::<NONCE_LEN>();
        let mut bytes = answer.to_vec();
        let sealed = self.cipher().seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(self.challenge),
            &mut bytes,
        );
        sealed.expect("an answer is far shorter than the cipher allows");
        hex::encode([&nonce[..], &bytes].concat())
    }

    /// Decrypts the answer of a member.
    ///
    /// # Errors
    /// `JoinRefused::Unreadable`.
    pub fn read(&self, answer: &str) -> Result<Invitation, JoinRefused> {
        self.read_with_previous(answer).map(|(invitation, _)| invitation)
    }

    /// Decrypts the answer of a member. Also returns the previous secret if the cluster is changing its secret. The new
    /// node needs both, because other members may have only the previous one yet.
    ///
    /// # Errors
    /// `JoinRefused::Unreadable`.
    pub fn read_with_previous(&self, answer: &str) -> Result<(Invitation, Option<String>), JoinRefused> {
        let text = String::from_utf8(self.open(answer)?).map_err(|_| JoinRefused::Unreadable)?;
        let previous = text.lines().find_map(|line| line.strip_prefix(PREVIOUS)).map(str::to_owned);
        Ok((Invitation::parse(&text).ok_or(JoinRefused::Unreadable)?, previous))
    }

    fn open(&self, answer: &str) -> Result<Vec<u8>, JoinRefused> {
        let bytes = hex::decode(answer).map_err(|_| JoinRefused::Unreadable)?;
        let (nonce, sealed) = bytes.split_first_chunk::<NONCE_LEN>().ok_or(JoinRefused::Unreadable)?;
        let mut sealed = sealed.to_vec();
        let opened = self.cipher().open_in_place(
            Nonce::assume_unique_for_key(*nonce),
            Aad::from(self.challenge),
            &mut sealed,
        );
        opened.map(|plain| plain.to_vec()).map_err(|_| JoinRefused::Unreadable)
    }

    fn cipher(&self) -> LessSafeKey {
        // Each answer has a key of its own, so the random nonces cannot repeat under one key.
        let key = sign(&self.token.key, &[SEAL, &self.challenge]);
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).expect("the key has 32 bytes"))
    }
}

impl Invitation {
    fn to_text(&self) -> String {
        let Self { cluster, shards, node, members, secret } = self;
        let members = members.iter().map(|(node, address)| format!("member {node} {address}\n"));
        format!(
            "cluster {cluster}\nshards {shards}\nnode {node}\nsecret {secret}\n{}",
            members.collect::<String>()
        )
    }

    /// Reads the text that `to_text` writes. Lines that a newer build adds are not read.
    fn parse(text: &str) -> Option<Self> {
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let member = |line: &str| {
            let (node, address) = line.strip_prefix("member ")?.split_once(' ')?;
            Some((NodeId(node.parse().ok()?), address.parse().ok()?))
        };
        Some(Self {
            cluster: ClusterId::from_hex(value("cluster")?)?,
            shards: value("shards")?.parse().ok()?,
            node: NodeId(value("node")?.parse().ok()?),
            members: text.lines().filter_map(member).collect(),
            secret: value("secret")?.to_owned(),
        })
    }
}

impl EngineAdmin<'_> {
    /// Answers a new node that has a join token: with the cluster's id, secret and members, encrypted for that node.
    ///
    /// # Errors
    /// `JoinRefused`.
    pub async fn invite(self, request: &str) -> Result<String, JoinRefused> {
        invite_with(self, request, |_| None).await
    }
}

/// Returns an invitation with one more line. `attach` learns whether the token comes from the
/// current secret.
///
/// # Errors
/// `JoinRefused`.
pub async fn invite_with(
    admin: EngineAdmin<'_>,
    request: &str,
    attach: impl FnOnce(bool) -> Option<String>,
) -> Result<String, JoinRefused> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let secrets = admin.engine.secrets();
    let current = secrets.first().ok_or(JoinRefused::NotReady)?;
    let accept = |secret: &str| JoinRequest::accept(request, secret, since.as_secs());
    // The previous secret may have leaked, so its tokens never yield the current one.
    let is_current = !matches!(accept(current), Err(JoinRefused::Foreign));
    let secret = if is_current { current } else { secrets.get(1).ok_or(JoinRefused::Foreign)? };
    let previous = secrets.get(1).filter(|_| is_current);
    let request = accept(secret)?;
    let members = admin.members().await.map_err(|_| JoinRefused::NotReady)?;
    let members: BTreeMap<NodeId, SocketAddr> = members
        .iter()
        .filter_map(|member| Some((NodeId(member.node), member.address.parse().ok()?)))
        .collect();
    let last = *members.last_key_value().ok_or(JoinRefused::NotReady)?.0;
    let config = admin.engine.config();
    let invitation = Invitation {
        cluster: config.cluster,
        shards: config.shards,
        node: NodeId(last.0 + 1),
        members,
        secret: secret.to_string(),
    };
    let previous = previous.map(|previous| format!("{PREVIOUS}{}\n", previous.as_str()));
    let attachment = attach(is_current).map(|line| format!("{ATTACHMENT}{line}\n"));
    let text = invitation.to_text() + &previous.unwrap_or_default() + &attachment.unwrap_or_default();
    Ok(request.seal(text.as_bytes()))
}

/// Returns the line that `invite_with` has attached to an answer.
#[must_use]
pub fn attachment_of(request: &JoinRequest, answer: &str) -> Option<String> {
    let text = String::from_utf8(request.open(answer).ok()?).ok()?;
    text.lines().find_map(|line| line.strip_prefix(ATTACHMENT)).map(str::to_owned)
}

impl Drop for Invitation {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Invitation(node {} of cluster {})", self.node, self.cluster)
    }
}

impl Drop for JoinToken {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken(expires {})", self.expires)
    }
}

impl fmt::Debug for JoinRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinRequest({:?})", self.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdeffedcba98765432100123456789abcdeffedcba9876543210";
    const OTHER: &str = "1123456789abcdeffedcba98765432100123456789abcdeffedcba9876543210";

    #[test]
    fn a_token_opens_the_cluster_until_it_expires_and_no_other() {
        let token = JoinToken::new(SECRET, 1000).expect("a secret");
        let token = JoinToken::parse(&format!(" {}\n", token.to_text())).expect("it reads back");
        let request = token.request();
        let accept = |secret, now| JoinRequest::accept(&request.to_text(), secret, now);
        assert_eq!(accept(SECRET, 1000).expect_err("too late"), JoinRefused::Expired);
        assert_eq!(accept(OTHER, 999).expect_err("another cluster"), JoinRefused::Foreign);
        let accepted = accept(SECRET, 999).expect("in time");
        let answer = accepted.seal(b"the secret");
        assert_eq!(request.open(&answer).expect("for this request"), b"the secret");
        assert_eq!(token.request().open(&answer), Err(JoinRefused::Unreadable), "for no other one");
        assert!(!answer.contains(&hex::encode(b"secret")));
    }

    #[test]
    fn an_invitation_reads_back() {
        let members = BTreeMap::from([(NodeId(1), "10.0.0.1:7400".parse().expect("an address"))]);
        let cluster = ClusterId([7; 16]);
        let secret = SECRET.to_owned();
        let invitation = Invitation { cluster, shards: 2, node: NodeId(4), members, secret };
        assert_eq!(
            Invitation::parse(&format!("{}later 1\n", invitation.to_text())),
            Some(invitation.clone())
        );
        assert!(!format!("{invitation:?}").contains(SECRET));
    }

    #[test]
    fn a_changed_token_request_or_answer_is_refused() {
        let token = JoinToken::new(SECRET, 1000).expect("a secret");
        let request = token.request();
        let text = request.to_text();
        let answer = request.seal(b"answer");
        let flipped = |text: &str, at: usize| {
            let mut bytes = text.as_bytes().to_vec();
            bytes[at] = if bytes[at] == b'0' { b'1' } else { b'0' };
            String::from_utf8(bytes).expect("digits")
        };
        for at in 0..text.len() {
            assert!(JoinRequest::accept(&flipped(&text, at), SECRET, 1).is_err(), "{at}");
        }
        for at in 0..answer.len() {
            assert!(request.open(&flipped(&answer, at)).is_err(), "{at}");
        }
        for bad in ["", "rwj1-", "rwj1-00", &token.to_text()[1..], &format!("{}0", token.to_text())] {
            assert_eq!(JoinToken::parse(bad).expect_err("no token"), JoinRefused::Malformed);
        }
        assert!(!format!("{token:?} {request:?}").contains(&hex::encode(token.key)));
    }
}
