//! Brings the content of a batch's first put to the holders before the commit: as a stream, or as an upload in parts.

use std::error::Error;
use std::pin::Pin;

use ringway::internal::{Joined, PieceStream, UploadRecord, Uploads};
use ringway::{Batch, NodeId, Shard, ShardId, repeat};

use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::Run;
use crate::nodes::ledger::root_of;
use crate::nodes::secs;
use crate::nodes::workload::content;

use super::model::Body;

/// Object with whose version all open uploads of a shard end.
pub(super) const OWNER: &str = "bucket-of-uploads";

/// Work of a client before its commit. It goes on only when it is polled.
pub(super) type Feeding = Pin<Box<dyn Future<Output = Result<Fed, Box<dyn Error>>>>>;

/// Result of that work.
#[derive(Default)]
pub(super) struct Fed {
    pub content: Option<Joined>,
    pub upload: Option<UploadRecord>,
}

impl Run {
    /// Begins to feed a content in the way of an item, if the node runs.
    pub(super) fn feed(&mut self, item: Item, node: NodeId, id: ShardId, body: Body) -> Option<Feeding> {
        let shard = self.handle(node, id)?.1.within(secs(2));
        let piece_bytes = (body.bytes / 4 + self.draw(body.bytes as u64 + 1) as usize / 2).max(16);
        let pieces = Vec::from_iter(content(body.number, body.bytes).chunks(piece_bytes).map(<[u8]>::to_vec));
        if item == Item::Streams {
            let expected_bytes = (self.draw(2) == 0).then_some(body.bytes as u64);
            return Some(Box::pin(stream(shard, expected_bytes, pieces)));
        }
        if self.draw(6) == 0 {
            self.keep(None, shard.commit(Batch::new().delete(OWNER)));
        }
        let mut parts = Vec::new();
        for piece in pieces {
            let part = Body { bytes: piece.len(), root: root_of(&piece), ..body };
            self.objects.bodies.entry(part.root).or_insert((part, self.cluster.sim.now()));
            parts.push((self.handle(self.any_writer(id), id)?.1.within(secs(2)), piece));
        }
        Some(Box::pin(upload(shard, body, parts)))
    }
}

async fn stream(
    shard: Shard,
    expected_bytes: Option<u64>,
    pieces: Vec<Vec<u8>>,
) -> Result<Fed, Box<dyn Error>> {
    let stream = PieceStream::begin(&shard, expected_bytes).await?;
    for piece in pieces {
        stream.write(vec![piece]).await?;
    }
    Ok(Fed { content: Some(Joined::Drafts(stream)), upload: None })
}

async fn upload(shard: Shard, body: Body, parts: Vec<(Shard, Vec<u8>)>) -> Result<Fed, Box<dyn Error>> {
    let owner = match shard.get(OWNER).await {
        Ok(owner) => owner.info().id,
        Err(_) => shard.commit(Batch::new().put(OWNER, "")).await?.segments[0],
    };
    let name = format!("{:x}", body.number);
    let record =
        UploadRecord { name, owner_path: OWNER.to_owned(), owner, key: String::new(), note: String::new() };
    shard.commit(record.begin(Vec::new())).await?;
    let mut ids = Vec::new();
    for (number, (through, bytes)) in (1..).zip(parts) {
        let put = |_| through.commit(record.put_part(number, bytes.clone()).once(record.path(Some(number))));
        ids.extend(repeat(&through, put).await?.segments);
    }
    let content = Uploads(&shard).join(&ids, body.bytes as u64).await?;
    Ok(Fed { content: Some(content), upload: Some(record) })
}
