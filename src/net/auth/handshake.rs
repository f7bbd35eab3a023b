//! Mutual handshake as two state machines without I/O.
//!
//! Each step takes the peer's message and returns the next message to send, or an error. A step consumes its state
//! machine, so that no step runs twice or out of order.

use super::refusal::{HandshakeError, Role};
use super::secret::{KeyId, KeyIds, SecretSet};
use super::session::SessionKeys;
use super::transcript::{Claims, Nonce, Proof, Purpose, Side, Transcript, TranscriptKeys, Versions};
use crate::base::ids::{Incarnation, NodeId};

const PROOF_OF_RESPONDER: &str = "proof, responder to initiator";
const PROOF_OF_INITIATOR: &str = "proof, initiator to responder";
const FRAMES_TO_RESPONDER: &str = "frames, initiator to responder";
const FRAMES_TO_INITIATOR: &str = "frames, responder to initiator";

/// First message, with the claims of the initiator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hello {
    /// Identity that the initiator claims.
    pub from: Side,
    /// Versions that the initiator supports.
    pub versions: Versions,
    /// Purpose of the connection.
    pub purpose: Purpose,
    /// Names of the secrets that the initiator has.
    pub keys: KeyIds,
    /// Fresh random bytes of the initiator.
    pub nonce: Nonce,
}

/// Second message, with the claims, choices and proof of the responder.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Welcome {
    /// Identity that the responder claims.
    pub from: Side,
    /// Versions that the responder supports.
    pub versions: Versions,
    /// Chosen version: the newest one that both sides support.
    pub version: u16,
    /// Name of the chosen secret.
    pub key: KeyId,
    /// Fresh random bytes of the responder.
    pub nonce: Nonce,
    /// Proof of the responder.
    pub proof: Proof,
}

/// Peer that the initiator wants to reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expected {
    /// Any node that has the secret. This is for seeds, of which only the address is known.
    AnyMember,
    /// One node, in any incarnation.
    Node(NodeId),
    /// One node in one incarnation.
    Life(NodeId, Incarnation),
}

/// Result of a finished handshake: a peer that has the secret, and the keys of the session.
#[derive(Debug)]
pub struct Session {
    /// Identity of the peer, which has proven that it has the secret. The caller decides whether the peer is a member.
    pub peer: Side,
    /// Version that both sides use.
    pub version: u16,
    /// Purpose of the connection.
    pub purpose: Purpose,
    /// Name of the secret that the session was derived from. It shows an operator when the previous secret is no longer
    /// in use.
    pub key: KeyId,
    /// Keys of the frames.
    pub keys: SessionKeys,
}

/// Side that dials.
#[derive(Debug)]
pub struct Initiator {
    secrets: SecretSet,
    expected: Expected,
    hello: Hello,
}

impl Initiator {
    /// Starts a handshake and returns the first message. `nonce` has to be fresh random bytes.
    #[must_use]
    pub fn start(
        secrets: &SecretSet,
        local: Side,
        versions: Versions,
        purpose: Purpose,
        expected: Expected,
        nonce: Nonce,
    ) -> (Self, Hello) {
        let hello = Hello { from: local, versions, purpose, keys: secrets.ids(), nonce };
        (Self { secrets: secrets.clone(), expected, hello }, hello)
    }

    /// Checks the responder's answer and returns the last message and the session.
    ///
    /// # Errors
    /// The peer is not the dialled one, does not have the secret, or a message was changed on the way.
    pub fn welcome(self, welcome: &Welcome) -> Result<(Proof, Session), HandshakeError> {
        let hello = &self.hello;
        meet(&hello.from, &welcome.from, hello.nonce, welcome.nonce)?;
        self.expect(&welcome.from)?;
        let best = common_version(hello.versions, welcome.versions)?;
        if welcome.version != best {
            return Err(HandshakeError::Downgrade { best, chosen: welcome.version });
        }
        let secret = self.secrets.by_id(welcome.key).ok_or(HandshakeError::SecretNotOffered)?;
        let keys = transcript(hello, welcome).keys(secret);
        if !keys.proves(PROOF_OF_RESPONDER, &welcome.proof) {
            return Err(HandshakeError::WrongProof { of: Role::Responder });
        }
        let session = Session {
            peer: welcome.from,
            version: best,
            purpose: hello.purpose,
            key: welcome.key,
            keys: session_keys(&keys, Role::Initiator),
        };
        Ok((keys.prove(PROOF_OF_INITIATOR), session))
    }

    fn expect(&self, found: &Side) -> Result<(), HandshakeError> {
        let (expected, life) = match self.expected {
            Expected::AnyMember => return Ok(()),
            Expected::Node(node) => (node, found.incarnation),
            Expected::Life(node, incarnation) => (node, incarnation),
        };
        if found.node != expected {
            return Err(HandshakeError::OtherNode { expected, found: found.node });
        }
        if found.incarnation != life {
            let node = found.node;
            let found = found.incarnation;
            return Err(HandshakeError::OtherIncarnation { node, expected: life, found });
        }
        Ok(())
    }
}

/// Side that is dialled, after its answer.
pub struct Responder {
    keys: TranscriptKeys,
    session: Session,
}

impl Responder {
    /// Answers a first message. `nonce` has to be fresh random bytes.
    ///
    /// The peer has proven none of its claims yet. The caller must not rely on them before [`Responder::finish`].
    ///
    /// # Errors
    /// The two sides have no cluster, version or secret in common, or the peer reflects this node's own messages.
    pub fn answer(
        secrets: &SecretSet,
        local: Side,
        versions: Versions,
        nonce: Nonce,
        hello: &Hello,
    ) -> Result<(Self, Welcome), HandshakeError> {
        meet(&local, &hello.from, nonce, hello.nonce)?;
        let version = common_version(versions, hello.versions)?;
        let (key, secret) = secrets.common(hello.keys).ok_or(HandshakeError::NoCommonSecret)?;
        let unproven = Welcome { from: local, versions, version, key, nonce, proof: Proof([0; 32]) };
        let keys = transcript(hello, &unproven).keys(secret);
        let welcome = Welcome { proof: keys.prove(PROOF_OF_RESPONDER), ..unproven };
        let session = Session {
            peer: hello.from,
            version,
            purpose: hello.purpose,
            key,
            keys: session_keys(&keys, Role::Responder),
        };
        Ok((Self { keys, session }, welcome))
    }

    /// Checks the initiator's proof and returns the session.
    ///
    /// # Errors
    /// The peer does not have the secret, or a message was changed on the way.
    pub fn finish(self, proof: &Proof) -> Result<Session, HandshakeError> {
        if !self.keys.proves(PROOF_OF_INITIATOR, proof) {
            return Err(HandshakeError::WrongProof { of: Role::Initiator });
        }
        Ok(self.session)
    }
}

/// Checks that two sides may talk to each other at all, before any secret is used.
fn meet(ours: &Side, theirs: &Side, our_nonce: Nonce, their_nonce: Nonce) -> Result<(), HandshakeError> {
    if our_nonce == their_nonce {
        return Err(HandshakeError::NonceRepeated);
    }
    if ours.node == theirs.node {
        return Err(HandshakeError::OurselvesAgain { node: ours.node });
    }
    match (ours.cluster, theirs.cluster) {
        (None, None) => Err(HandshakeError::NoCluster),
        (Some(ours), Some(theirs)) if ours != theirs => Err(HandshakeError::OtherCluster { ours, theirs }),
        (Some(_), _) | (None, Some(_)) => Ok(()),
    }
}

fn common_version(ours: Versions, theirs: Versions) -> Result<u16, HandshakeError> {
    ours.best(theirs).ok_or(HandshakeError::NoCommonVersion { ours, theirs })
}

fn transcript(hello: &Hello, welcome: &Welcome) -> Transcript {
    Transcript {
        initiator: Claims { side: hello.from, versions: hello.versions, nonce: hello.nonce },
        responder: Claims { side: welcome.from, versions: welcome.versions, nonce: welcome.nonce },
        purpose: hello.purpose,
        keys: hello.keys,
        version: welcome.version,
        key: welcome.key,
    }
}

fn session_keys(keys: &TranscriptKeys, role: Role) -> SessionKeys {
    let (send, receive) = match role {
        Role::Initiator => (FRAMES_TO_RESPONDER, FRAMES_TO_INITIATOR),
        Role::Responder => (FRAMES_TO_INITIATOR, FRAMES_TO_RESPONDER),
    };
    SessionKeys::new(keys.key(send), keys.key(receive))
}

#[cfg(test)]
#[path = "handshake_tests.rs"]
mod tests;
