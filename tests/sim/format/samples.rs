//! Values of the frame vectors of docs/internals/formats.md, one of each kind.

use std::borrow::Cow;

use ringway::status::{GroupId, Incarnation, StreamId};
use ringway::wire::{
    Announce, Body, Budget, CallBack, Chunk, ChunkList, Class, Close, Compare, Credit, Cursor, Envelope,
    Fetch, FetchRefused, Hello, ListPage, ListReply, Open, OpenIn, Ping, Pong, Proof, Propose, ProposeReply,
    ProposeV3, ProposeV7, ProposeV9, ProposeV10, ProposeV13, ProposeV16, ProposeV20, Purpose, Put, PutAnswer,
    PutReply, PutStep, RaftRequest, RaftResponse, Ready, Refusal, Refused, Reset, Role, Suspect, Tail,
    TailAnswer, TailReply, TailStep, Text, Welcome,
};
use ringway::{ClusterId, Digest, LogIndex, NodeId, SegmentId, ShardId};

/// Frame with the payload after it.
pub struct Sample {
    pub envelope: Envelope,
    pub body: Body<'static>,
    pub payload: &'static [u8],
}

/// Returns `N` bytes that count up from `first`.
fn run<const N: usize>(first: u8) -> [u8; N] {
    std::array::from_fn(|at| first.wrapping_add(at as u8))
}

/// Returns the tag that the vectors show in tagged frames.
pub fn tag() -> [u8; 16] {
    run(0xf0)
}

fn sample(group: u32, stream: u32, sequence: u64, body: impl Into<Body<'static>>) -> Sample {
    let envelope = Envelope { group: GroupId(group), stream: StreamId(stream), sequence, tagged: false };
    Sample { envelope, body: body.into(), payload: b"" }
}

fn tagged(mut sample: Sample) -> Sample {
    sample.envelope.tagged = true;
    sample
}

fn with_payload(mut sample: Sample, payload: &'static [u8]) -> Sample {
    sample.payload = payload;
    sample
}

pub fn all() -> Vec<Sample> {
    [handshake(), link(), agreement(), transfer(), soft(), tail(), puts()].into_iter().flatten().collect()
}

fn handshake() -> Vec<Sample> {
    let hello = Hello {
        version_min: 1,
        version_max: 1,
        role: Role::Node,
        class: Class::Bulk,
        group: GroupId::CLUSTER,
        cluster: ClusterId(run(0)),
        node: NodeId(1),
        to_node: NodeId(2),
        incarnation: Incarnation(run(0x10)),
        key: run(0xc0),
        key_previous: run(0xc8),
        nonce: run(0x20),
    };
    let welcome = Welcome {
        version: 1,
        version_min: 1,
        version_max: 1,
        core_count: 4,
        cluster: ClusterId(run(0)),
        node: NodeId(2),
        incarnation: Incarnation(run(0x40)),
        key: run(0xc8),
        nonce: run(0x50),
        mac: run(0x70),
    };
    vec![
        sample(0, 0, 0, hello),
        sample(0, 0, 0, welcome),
        sample(0, 0, 0, Proof { mac: run(0x90) }),
        sample(0, 0, 0, Ready {}),
        sample(0, 0, 0, Refused { code: 3, text: Text::clip("not this cluster") }),
    ]
}

fn link() -> Vec<Sample> {
    vec![
        tagged(sample(0, 0, 1, Ping { id: 7 })),
        tagged(sample(0, 0, 1, Pong { id: 7 })),
        sample(5, 3, 2, Open { group: GroupId(5), purpose: Purpose::Transfer }),
        sample(0, 3, 3, Credit { bytes: 8 << 20 }),
        sample(0, 3, 4, Close {}),
        sample(0, 3, 5, Reset { code: 9, text: Text::clip("größer") }),
        sample(0, 0, 0, CallBack { ticket: run(0x20) }),
        sample(5, 3, 2, OpenIn { purpose: Purpose::Raft, generation: LogIndex(70) }),
    ]
}

fn agreement() -> Vec<Sample> {
    let id = 0x0102_0304_0506_0708;
    vec![
        sample(5, 1, 6, RaftRequest { id, rpc: 2, bytes: b"append" }),
        sample(5, 1, 7, RaftResponse { id, ok: true, bytes: b"appended" }),
        sample(5, 1, 8, Propose { id: 11, bytes: b"batch" }),
        sample(5, 1, 9, ProposeReply { id: 11, status: 1, bytes: b"" }),
        sample(5, 1, 8, ProposeV3 { id: 11, bytes: b"batch" }),
        sample(5, 1, 8, ProposeV7 { id: 11, bytes: b"batch" }),
        sample(5, 1, 8, ProposeV9 { id: 11, bytes: b"batch" }),
        sample(5, 1, 8, ProposeV10 { id: 11, bytes: b"batch" }),
        sample(5, 1, 8, ProposeV13 { id: 11, bytes: b"batch" }),
        sample(5, 1, 8, ProposeV16 { id: 11, bytes: b"batch" }),
        sample(5, 1, 8, ProposeV20 { id: 11, bytes: b"batch" }),
    ]
}

fn transfer() -> Vec<Sample> {
    let fetch = Fetch {
        request: 2,
        segment: SegmentId { index: LogIndex(42), ordinal: 1 },
        root: Digest(run(0xa0)),
        first_chunk: 3,
        chunk_count: 5,
        want_list: true,
    };
    let digests = Cow::Owned(vec![Digest(run(0xb0)), Digest(run(0xd0))]);
    let page = ListReply { request: 1, end: false, entries: b"entries", next: Cursor(b"a/b") };
    vec![
        sample(5, 3, 10, ListPage { request: 1, limit: 1000, after: Cursor(b"") }),
        sample(5, 3, 11, page),
        sample(5, 3, 12, fetch),
        sample(5, 3, 13, ChunkList { request: 2, len: (1 << 20) + 1, first: 0, digests }),
        tagged(with_payload(sample(5, 3, 14, Chunk { request: 2, chunk: 1 }), b"hello")),
        sample(5, 3, 16, FetchRefused { request: 2, code: Refusal::Superseded }),
    ]
}

fn soft() -> Vec<Sample> {
    let announce = Announce {
        incarnation: Incarnation(run(0x10)),
        shard: ShardId(4),
        load: 2,
        installed: LogIndex(100),
        applied: LogIndex(120),
        held_to: LogIndex(118),
        exceptions: vec![101, 110],
    };
    let compare = Compare {
        shard: ShardId(4),
        applied: LogIndex(1030),
        digest: Digest(run(0x20)),
        earlier: LogIndex(1024),
        earlier_digest: Digest(run(0x40)),
        summary: b"own",
    };
    let suspect = Suspect { shard: ShardId(4), segment: SegmentId { index: LogIndex(100), ordinal: 2 } };
    let budget = Budget {
        shard: ShardId(4),
        keep_nanos: 86_400_000_000_000,
        seen_bytes: 8192,
        seen_versions: 1,
        bytes: 1_073_741_824,
        versions: 1_000_000,
        fitting_bytes: 4_294_967_296,
        capacity_bytes: 8_589_934_592,
        capacity_inodes: 600_000,
        margin_bytes: 1_073_741_824,
        margin_inodes: 65_536,
    };
    vec![
        sample(5, 7, 17, announce),
        sample(5, 7, 18, compare),
        sample(5, 7, 19, suspect),
        sample(5, 7, 20, budget),
    ]
}

fn tail() -> Vec<Sample> {
    let step = Tail {
        step: TailStep::Append,
        sync: true,
        epoch: 12,
        at: 4096,
        mark: 4102,
        end: 4102,
        age: 1_000_000,
        bytes: b"record",
    };
    let answer = TailReply { answer: TailAnswer::Done, epoch: 12, received: 4102, durable: 4102, bytes: b"" };
    vec![tagged(sample(5, 9, 20, step)), tagged(sample(5, 9, 21, answer))]
}

fn puts() -> Vec<Sample> {
    let step = Put { step: PutStep::Confirm, number: 17, bytes: b"" };
    let answer = PutReply { answer: PutAnswer::Confirmed, number: 17, bytes: b"" };
    vec![tagged(sample(5, 11, 22, step)), tagged(sample(5, 11, 23, answer))]
}
