//! Rust blocks of docs/embedding.md, named after their sections. The first one is `minimal`.

pub mod put_a_file {
    use std::io::Write;

    use ringway::Shard;

    pub fn flush(shard: &Shard, blocks: &[Vec<u8>]) -> Result<(), Box<dyn std::error::Error>> {
        let mut table = shard.create().wait()?; // removed if it is dropped, and after a crash
        for block in blocks {
            table.write_all(block)?;
        }
        shard.put("tables/17.sst", table).wait()?;
        shard.put("CURRENT", "tables/17.sst").wait()?;
        Ok(())
    }
}

pub mod get_and_list {
    use ringway::{LocateError, Shard};

    pub async fn footers(shard: &Shard) -> Result<Vec<Vec<u8>>, LocateError> {
        let mut footers = Vec::new();
        for table in shard.list("tables/").all().await? {
            let object = shard.get(table.id).await?;
            footers.push(object.read(table.bytes.saturating_sub(48)..).await?);
        }
        Ok(footers)
    }
}

pub mod start_a_cluster {
    use std::{net::SocketAddr, path::Path};

    use ringway::{ClusterId, Engine, NodeId, OpenError};

    pub fn start(node: u8, cluster: ClusterId, secret: &str, root: &Path) -> Result<Engine, OpenError> {
        let address = |node| SocketAddr::from(([10, 0, 0, node], 7400));
        let mut builder = Engine::builder().cluster(cluster).secret(secret).root(root);
        for member in 1..=3 {
            builder = builder.member(NodeId(member.into()), address(member));
        }
        // Upgrade step of 0.1.20.
        builder = builder.plain_beyond_loopback(true);
        builder.node(NodeId(node.into()), address(node)).start()
    }
}

pub mod change_several_files {
    use ringway::{Batch, ChangeError, Condition, NewFile, SegmentInfo, Shard};

    pub fn compacted(
        shard: &Shard,
        job: &str,
        merged: NewFile,
        old: &[SegmentInfo],
    ) -> Result<(), ChangeError> {
        let mut batch = Batch::new().put(format!("tables/{job}.sst"), merged).label("level", "1");
        for table in old {
            batch = batch.require(Condition::segment(&table.path, table.id)).delete(&table.path);
        }
        shard.commit(batch.once(job)).wait().map(drop)
    }
}

pub mod read_one_version {
    use ringway::Shard;

    pub fn read_all(shard: &Shard) -> Result<(), Box<dyn std::error::Error>> {
        let view = shard.current_view().wait()?;
        for segment in view.list("").all().wait()? {
            let _file = view.get(segment.id).wait()?.open().wait()?;
        }
        Ok(())
    }
}

pub mod keep_a_log {
    use std::time::Duration;

    use ringway::{LogError, LogOptions, LogPosition, Shard, block_on};

    pub fn write(shard: &Shard, checkpoint: LogPosition, apply: impl Fn(&[u8])) -> Result<(), LogError> {
        // Waits for the writer lease if it is on. Earlier writers get no more acknowledgements.
        let log = shard.open_log("wal", LogOptions::default()).wait()?;
        let mut replay = log.replay(checkpoint);
        while let Some(record) = block_on(replay.next(Duration::from_secs(5)))? {
            apply(&record.bytes);
        }
        let position = log.append(b"a record").wait()?; // from any number of threads
        // Once the engine's own files have everything up to `position`:
        log.trim(position).wait()
    }

    pub async fn follow(shard: &Shard, from: LogPosition, apply: impl Fn(&[u8], LogPosition)) -> LogError {
        let mut reader = shard.follow_log("wal", from); // on any node that has the shard
        loop {
            match reader.next(Duration::from_secs(1)).await {
                Ok(Some(record)) => apply(&record.bytes, record.position),
                Ok(None) | Err(LogError::TimedOut) => {}
                Err(error) => return error,
            }
        }
    }
}

pub mod test_your_engine {
    use ringway::testing::TestCluster;

    pub fn main() {
        let mut cluster = TestCluster::new(3);
        cluster.shard(1).put("table", "rows").wait().expect("a majority has it");
        cluster.wipe(1);
        let table = cluster.shard(2).get("table").wait().expect("it was acknowledged");
        assert_eq!(table.read(..).wait().expect("a copy is left"), b"rows");
    }
}

pub mod register_files {
    use ringway::{Change, EnqueueError, Shard};

    pub fn flushed(shard: &Shard, path: &str) -> Result<(), EnqueueError> {
        shard.enqueue(Change::register(path)).wait().map(|_ticket| ())
    }
}

pub mod follow_the_changes {
    use futures_util::TryStreamExt;
    use ringway::{EventCursor, EventKind, EventsError, Shard};

    pub async fn follow(shard: &Shard, cursor: &mut EventCursor) -> Result<(), EventsError> {
        let mut events = shard.follow(*cursor);
        while let Some(event) = events.try_next().await? {
            match (event.what, event.segment) {
                (EventKind::Installed, Some(segment)) => println!("open {}", segment.path),
                (EventKind::Deleted { .. }, Some(segment)) => println!("close {}", segment.path),
                _ => {}
            }
            *cursor = event.cursor;
        }
        Ok(())
    }
}
