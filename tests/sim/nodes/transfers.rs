//! Both ends of a restore's transfer, for simulated nodes. These have no admin endpoint.

use std::io::{self, Cursor};

use ringway::Engine;
use ringway::admin::duties::EngineRequest;
use ringway::internal::restore::{ObjectsRequest, SavedObject, Transfer, TransferStop, restore_objects};

/// First bytes of a transfer's requests and answers between members.
const MAGIC: &[u8] = b"RWOT";

/// Error of a sender that has gone before the end of its transfer.
#[derive(Debug)]
pub struct Gone;

/// Sends objects through a node. `stored` returns the content at a position. `goes_on` sees each request first.
pub async fn send<C: AsRef<[u8]>>(
    engine: &Engine,
    transfer: &mut Transfer,
    objects: &[SavedObject],
    stored: impl Fn(usize) -> C,
    goes_on: impl Fn(&ObjectsRequest) -> bool,
) -> Result<Option<TransferStop>, Gone> {
    let open = |position| io::Result::Ok(Cursor::new(stored(position)));
    let sent = transfer.send(objects, open, async |request| {
        if goes_on(request) { Ok(restore_objects(engine, request).await) } else { Err(Gone) }
    });
    sent.await
}

/// Answers a request that another member has passed on, as the server of a node does.
pub async fn answer_member(engine: Engine, asked: EngineRequest) {
    let bytes = asked.bytes.strip_prefix(MAGIC).expect("members pass only transfers on");
    let mut request = ObjectsRequest::from_bytes(&bytes.to_vec().into()).expect("a member has written it");
    request.node = Some(engine.config().node.0);
    let answer = restore_objects(&engine, &request).await;
    asked.answer([MAGIC, &serde_json::to_vec(&answer).expect("plain values serialise")].concat());
}
