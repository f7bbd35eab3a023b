//! Handshake of `auth` over a socket. `Hello`, `Welcome` and `Proof` are small frames without tags. The tagged `Ready`
//! follows, and tells the dialler that its connection is open. Each side reads no more than a handshake's worth of
//! bytes before the other side has proven itself.

#![expect(clippy::wildcard_enum_match_arm, reason = "all other frames are out of place in a handshake")]

use std::net::IpAddr;
use std::rc::Rc;

use crate::base::ids::{ClusterId, GroupId, NodeId};
use crate::base::limits::READ_AHEAD_UNPROVEN_BYTES;
use crate::base::wire::{self, Body, Class, Envelope, HEADER_BYTES, Header, HeaderError, Kind, Role, Text};
use crate::net::auth::{
    Expected, HandshakeError, Hello, Initiator, KeyId, KeyIds, Nonce, Proof, Purpose, Responder, SecretSet,
    Session, Side, TlsError, TlsSession, Versions, Welcome,
};
use crate::uring::{Buffer, Core, Socket};

use super::error::{DialError, DialPhase, Disconnect, RefusedCode};
use super::intake::FrameReader;
use super::options::{NO_NODE, PeerIdentity};
use super::secure_socket::{CONTROL_RECORDS, Connected, Outbound, halves, join};
use super::tls;

/// Identity, secrets and protocol version that this node uses in a handshake.
#[derive(Clone, Debug)]
pub(super) struct Ours {
    pub(super) side: Side,
    pub(super) role: Role,
    pub(super) secrets: SecretSet,
    pub(super) core_count: u16,
    /// Newest protocol version to agree on.
    pub(super) protocol: u8,
}

/// Connection whose peer is authenticated.
pub(super) struct Proven {
    pub(super) socket: Socket,
    pub(super) tls: Option<TlsSession>,
    /// Bytes that were received after the handshake.
    pub(super) ahead: Vec<u8>,
    pub(super) session: Session,
    pub(super) peer: PeerIdentity,
    pub(super) class: Class,
    pub(super) group: GroupId,
    /// Number of the peer's cores, if this node dialled.
    pub(super) core_count: u16,
}

/// Reason why an accepted connection was not established.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Refusal {
    /// This node refused the connection with this code.
    Code(RefusedCode),
    /// The connection cannot be encrypted.
    Tls(TlsError),
    /// The peer closed the connection, or the connection broke.
    Disconnect(Disconnect),
}

impl From<Disconnect> for Refusal {
    fn from(reason: Disconnect) -> Self {
        if let Disconnect::Tls(error) = reason { Self::Tls(error) } else { Self::Disconnect(reason) }
    }
}

impl Ours {
    fn versions(&self) -> Versions {
        let versions = Versions::new(wire::PROTOCOL_MIN.into(), self.protocol.into());
        versions.expect("the oldest is not above the newest")
    }
}

/// Returns class and role in one number, so that the proofs cover both.
fn purpose(class: Class, role: Role, group: GroupId) -> Purpose {
    Purpose { class: class.code() | role.code() << 4, group }
}

/// Performs the handshake of the dialling side, from the connected socket to the open connection.
pub(super) async fn dial(
    ours: &Ours,
    connected: Connected,
    expected: Option<NodeId>,
    class: Class,
    group: GroupId,
) -> Result<Proven, DialError> {
    let Connected { socket, tls, ahead } = connected;
    let certificate = tls.as_ref().map(|tls| tls.certificate);
    let (inbound, mut outbound) = halves(&socket, tls, CONTROL_RECORDS);
    let mut intake = FrameReader::new(inbound, READ_AHEAD_UNPROVEN_BYTES, &ahead, Rc::default());
    let nonce = Nonce(Core::current().random());
    let expect = expected.map_or(Expected::AnyMember, Expected::Node);
    let purpose = purpose(class, ours.role, group);
    let (initiator, hello) =
        Initiator::start(&ours.secrets, ours.side, ours.versions(), purpose, expect, nonce);
    say(&mut outbound, &hello_body(ours, &hello, class, expected)).await.map_err(dial_error)?;
    let Heard { header, body, .. } = hear(&mut intake).await.map_err(dial_error)?;
    let (welcome, core_count) =
        match header.decode_body(&body).map_err(|e| dial_error(Disconnect::Frame(e)))? {
            Body::Welcome(welcome) => (read_welcome(&welcome)?, welcome.core_count),
            Body::Refused(refused) => return Err(refused_by_peer(&refused)),
            other => return Err(dial_error(Disconnect::Unexpected { kind: other.kind() })),
        };
    let (proof, mut session) = initiator.welcome(&welcome).map_err(DialError::Handshake)?;
    let peer = identity(&session, Role::Node, true);
    tls::check_number(ours.secrets.tls(), certificate, peer.node).map_err(DialError::Tls)?;
    say(&mut outbound, &Body::Proof(wire::Proof { mac: proof.0 })).await.map_err(dial_error)?;
    stands(&mut intake, &mut session).await?;
    let (inbound, mut ahead) = intake.finish();
    let (tls, rest) = join(inbound, outbound, certificate);
    ahead.extend(rest);
    Ok(Proven { socket, tls, ahead, session, peer, class, group, core_count: core_count.max(1) })
}

/// Waits for the first frame of the session, or for the refusal that comes in its place.
async fn stands(intake: &mut FrameReader, session: &mut Session) -> Result<(), DialError> {
    let Heard { head, header, body } = hear(intake).await.map_err(dial_error)?;
    if !header.tagged {
        return match header.decode_body(&body).map_err(|e| dial_error(Disconnect::Frame(e)))? {
            Body::Refused(refused) => Err(refused_by_peer(&refused)),
            other => Err(dial_error(Disconnect::Unexpected { kind: other.kind() })),
        };
    }
    if header.kind != Kind::Ready {
        return Err(dial_error(Disconnect::Unexpected { kind: header.kind }));
    }
    let (body, tag) = body.split_last_chunk().ok_or(DialError::Ended)?;
    let checked = session.keys.receive.check(header.sequence, &head, body, *tag);
    checked.map_err(|error| dial_error(Disconnect::Tag(error)))
}

/// Performs the handshake of the accepting side. The caller decides what the authenticated peer may do.
/// `first` was received before.
pub(super) async fn answer(
    ours: &Ours,
    socket: Socket,
    from: IpAddr,
    first: Vec<u8>,
) -> Result<Proven, Refusal> {
    let Connected { socket, tls, ahead } = tls::accept(&ours.secrets, socket, from, first).await?;
    let certificate = tls.as_ref().map(|tls| tls.certificate);
    let (inbound, mut outbound) = halves(&socket, tls, CONTROL_RECORDS);
    let mut intake = FrameReader::new(inbound, READ_AHEAD_UNPROVEN_BYTES, &ahead, Rc::default());
    let Heard { header, body, .. } = match hear(&mut intake).await {
        Err(Disconnect::Header(HeaderError::Version { .. })) => {
            return Err(refuse(&mut outbound, RefusedCode::Version).await);
        }
        heard => heard?,
    };
    let Body::Hello(said) = header.decode_body(&body).map_err(Disconnect::Frame)? else {
        return Err(Refusal::Disconnect(Disconnect::Unexpected { kind: header.kind }));
    };
    let class = said.class;
    let role = said.role;
    let group = said.group;
    if (said.node == NO_NODE) != (role == Role::Puller) {
        return Err(refuse(&mut outbound, RefusedCode::Protocol).await);
    }
    let Some(hello) = read_hello(&said) else {
        return Err(refuse(&mut outbound, RefusedCode::Version).await);
    };
    let nonce = Nonce(Core::current().random());
    let (responder, welcome) =
        match Responder::answer(&ours.secrets, ours.side, ours.versions(), nonce, &hello) {
            Ok(answer) => answer,
            Err(error) => return Err(refuse(&mut outbound, code_of(&error)).await),
        };
    say(&mut outbound, &welcome_body(ours, &welcome)).await?;
    let Heard { header, body, .. } = hear(&mut intake).await?;
    let Body::Proof(proof) = header.decode_body(&body).map_err(Disconnect::Frame)? else {
        return Err(Refusal::Disconnect(Disconnect::Unexpected { kind: header.kind }));
    };
    let session = match responder.finish(&Proof(proof.mac)) {
        Ok(session) => session,
        Err(error) => return Err(refuse(&mut outbound, code_of(&error)).await),
    };
    let peer = identity(&session, role, false);
    if let Err(error) = tls::check_number(ours.secrets.tls(), certificate, peer.node) {
        refuse(&mut outbound, RefusedCode::Certificate).await;
        return Err(Refusal::Tls(error));
    }
    let (inbound, mut ahead) = intake.finish();
    let (tls, rest) = join(inbound, outbound, certificate);
    ahead.extend(rest);
    Ok(Proven { socket, tls, ahead, session, peer, class, group, core_count: 1 })
}

/// Tells the peer why its connection is refused.
pub(super) async fn refuse(socket: &mut Outbound, code: RefusedCode) -> Refusal {
    let text = code.to_string();
    let body = Body::Refused(wire::Refused { code: code.number(), text: Text::clip(&text) });
    // The connection ends even if the peer does not receive the refusal.
    let _unheard = say(socket, &body).await;
    Refusal::Code(code)
}

async fn say(socket: &mut Outbound, body: &Body<'_>) -> Result<(), Disconnect> {
    let mut bytes = Vec::with_capacity(256);
    Envelope::default().encode(body, 0, &mut bytes).expect("a handshake's frames are small");
    let (sent, _) = socket.send_all(Buffer::from_bytes(&bytes), 0..bytes.len(), false).await;
    sent.map_err(|errno| Disconnect::Socket { errno })
}

/// Received frame of a handshake.
struct Heard {
    head: [u8; HEADER_BYTES],
    header: Header,
    /// Body, followed by the tag if there is one.
    body: Vec<u8>,
}

/// Receives the next frame of a handshake.
async fn hear(intake: &mut FrameReader) -> Result<Heard, Disconnect> {
    intake.fill(HEADER_BYTES).await?;
    let head = *intake.ahead().first_chunk().ok_or(Disconnect::Ended)?;
    let header = Header::decode(&head).map_err(Disconnect::Header)?;
    let whole = HEADER_BYTES + header.control_bytes();
    if !is_handshake(header.kind) || whole > intake.capacity() {
        return Err(Disconnect::Unexpected { kind: header.kind });
    }
    intake.fill(whole).await?;
    let body = intake.ahead().get(HEADER_BYTES..whole).unwrap_or_default().to_vec();
    intake.consume(whole);
    Ok(Heard { head, header, body })
}

fn is_handshake(kind: Kind) -> bool {
    kind.code() <= Kind::Refused.code()
}

fn identity(session: &Session, role: Role, dialled: bool) -> PeerIdentity {
    let side = &session.peer;
    let node = (side.node != NO_NODE).then_some(side.node);
    PeerIdentity {
        cluster: side.cluster,
        node,
        incarnation: side.incarnation,
        role,
        dialled,
        version: session.version,
    }
}

fn dial_error(reason: Disconnect) -> DialError {
    match reason {
        Disconnect::Ended => DialError::Ended,
        Disconnect::Socket { errno } => DialError::Socket { phase: DialPhase::Handshake, errno },
        Disconnect::Tls(error) => DialError::Tls(error),
        other => DialError::Protocol(other),
    }
}

fn refused_by_peer(refused: &wire::Refused<'_>) -> DialError {
    // An unauthenticated peer wrote the text, and people read it in a log.
    let text = refused.text.get().chars().filter(|c| !c.is_control()).collect();
    DialError::Refused { code: RefusedCode::of(refused.code), text }
}

/// Returns the code to send to a peer whose handshake failed. All errors about secrets have the same code.
fn code_of(error: &HandshakeError) -> RefusedCode {
    match error {
        HandshakeError::OtherCluster { .. } | HandshakeError::NoCluster => RefusedCode::Cluster,
        HandshakeError::OurselvesAgain { .. } => RefusedCode::Ourselves,
        HandshakeError::NoCommonVersion { .. } | HandshakeError::Downgrade { .. } => RefusedCode::Version,
        HandshakeError::NoCommonSecret
        | HandshakeError::SecretNotOffered
        | HandshakeError::NonceRepeated
        | HandshakeError::WrongProof { .. }
        | HandshakeError::OtherNode { .. }
        | HandshakeError::OtherIncarnation { .. } => RefusedCode::Authentication,
    }
}

/// Returns the cluster's id for the wire: zeros for a side without a cluster. No cluster draws zeros as its id.
fn cluster_bytes(cluster: Option<ClusterId>) -> ClusterId {
    cluster.unwrap_or_default()
}

fn cluster_of(bytes: ClusterId) -> Option<ClusterId> {
    (bytes != ClusterId::default()).then_some(bytes)
}

fn hello_body(ours: &Ours, hello: &Hello, class: Class, to: Option<NodeId>) -> Body<'static> {
    Body::Hello(wire::Hello {
        version_min: wire::PROTOCOL_MIN,
        version_max: ours.protocol,
        role: ours.role,
        class,
        group: hello.purpose.group,
        cluster: cluster_bytes(hello.from.cluster),
        node: hello.from.node,
        to_node: to.unwrap_or(NO_NODE),
        incarnation: hello.from.incarnation,
        key: hello.keys.current.0,
        key_previous: hello.keys.previous.0,
        nonce: hello.nonce.0,
    })
}

/// Returns none if the oldest version is above the newest.
fn read_hello(said: &wire::Hello) -> Option<Hello> {
    Some(Hello {
        from: Side { cluster: cluster_of(said.cluster), node: said.node, incarnation: said.incarnation },
        versions: Versions::new(said.version_min.into(), said.version_max.into())?,
        purpose: purpose(said.class, said.role, said.group),
        keys: KeyIds { current: KeyId(said.key), previous: KeyId(said.key_previous) },
        nonce: Nonce(said.nonce),
    })
}

fn welcome_body(ours: &Ours, welcome: &Welcome) -> Body<'static> {
    Body::Welcome(wire::Welcome {
        version_min: wire::PROTOCOL_MIN,
        version_max: ours.protocol,
        version: u8::try_from(welcome.version).expect("a version that this build speaks"),
        core_count: ours.core_count,
        cluster: cluster_bytes(welcome.from.cluster),
        node: welcome.from.node,
        incarnation: welcome.from.incarnation,
        key: welcome.key.0,
        nonce: welcome.nonce.0,
        mac: welcome.proof.0,
    })
}

fn read_welcome(said: &wire::Welcome) -> Result<Welcome, DialError> {
    let versions = Versions::new(said.version_min.into(), said.version_max.into());
    Ok(Welcome {
        from: Side { cluster: cluster_of(said.cluster), node: said.node, incarnation: said.incarnation },
        versions: versions.ok_or(DialError::Protocol(Disconnect::Unexpected { kind: Kind::Welcome }))?,
        version: said.version.into(),
        key: KeyId(said.key),
        nonce: Nonce(said.nonce),
        proof: Proof(said.mac),
    })
}
