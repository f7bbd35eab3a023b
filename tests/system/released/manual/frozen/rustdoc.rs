//! Examples of rustdoc, with their hidden lines. Each is named after the item that it shows.

pub mod admin {
    pub fn operate(
        engine: &ringway::Engine,
        shard: &ringway::Shard,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let minute = std::time::Duration::from_secs(60);
        engine.admin().remove_member(ringway::NodeId(4), minute).wait()?;
        println!("{} files were damaged", shard.admin().scrub(minute).wait()?.damaged.len());
        Ok(())
    }
}

pub mod active_files {
    use ringway::admin::checkpoint::{ActiveFile, ActiveFiles, CaptureMode, Frozen};
    use std::path::PathBuf;
    use std::sync::{Condvar, Mutex};

    /// A log that is appended to, and what the writers look at before each record.
    pub struct Log {
        pub file: PathBuf,
        pub bytes: Mutex<u64>,
        pub frozen: Mutex<bool>,
        pub thawed: Condvar,
    }

    impl ActiveFiles for Log {
        fn freeze(&self) -> Result<Frozen, String> {
            *self.frozen.lock().map_err(|_| "a writer has panicked")? = true;
            let bytes = *self.bytes.lock().map_err(|_| "a writer has panicked")?;
            Ok(vec![ActiveFile::new(&self.file, "log", CaptureMode::Copy { bytes })].into())
        }

        fn thaw(&self) {
            if let Ok(mut frozen) = self.frozen.lock() {
                *frozen = false;
            }
            self.thawed.notify_all();
        }
    }

    /// At most 200 ms still, then on every replica or an error.
    pub fn checkpoint(shard: &ringway::Shard, log: std::sync::Arc<Log>) {
        use ringway::engine::{ChangeOptions, Durability};
        let lease = std::time::Duration::from_millis(200);
        match shard.checkpoint(log, lease, ChangeOptions::durable(Durability::Landed(3))).wait() {
            Ok(done) => println!("{} files at {}", done.files, done.committed.index),
            Err(error) => println!("no checkpoint: {error}"),
        }
    }
}

pub mod open_guest {
    #[cfg(feature = "tokio-uring")]
    pub fn main() -> Result<(), Box<dyn std::error::Error>> {
        use ringway::{ClusterId, Engine, NodeId};
        let dir = tempfile::tempdir()?;
        let builder = Engine::builder()
            .cluster(ClusterId([7; 16]))
            .node(NodeId(1), "127.0.0.1:0".parse()?)
            .root(dir.path())
            .secret("b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9");
        tokio_uring::start(async {
            let node = builder.open_guest()?;
            let cores: Vec<_> =
                node.cores.into_iter().map(|core| tokio_uring::spawn(core.run_on_tokio_uring())).collect();
            let engine = node.engine.await?;
            engine.bootstrap().await?; // and so on, beside the executor's other tasks

            engine.shut_down(); // asks, and blocks nobody
            for core in cores {
                core.await??; // has stopped
            }
            Ok(())
        })
    }
    #[cfg(not(feature = "tokio-uring"))]
    pub fn main() {}
}

pub mod sync_manager {
    use ringway::admin::repair::{ReplicaData, SyncManager};
    use ringway::{Engine, OpenError};
    pub fn open(counters: impl ReplicaData) -> Result<(), OpenError> {
        let sync = SyncManager::new(counters);
        let engine = Engine::builder()
            .own_data(sync.own_data()) // and the rest of the node's description
            .open()?;
        Ok(())
    }
}

pub mod open_log {
    use ringway::{LogError, LogOptions, LogPosition, Shard, block_on};
    use std::time::Duration;
    pub fn write(shard: &Shard) -> Result<(), LogError> {
        let log = shard.open_log("wal", LogOptions::default()).wait()?;
        let mut replay = log.replay(LogPosition::START);
        while let Some(record) = block_on(replay.next(Duration::from_secs(5)))? {
            println!("{} bytes before {}", record.bytes.len(), record.position);
        }
        let position = log.append(b"a record").wait()?;
        log.trim(position).wait()?;
        Ok(())
    }
}

pub mod test_cluster {
    pub fn main() -> Result<(), Box<dyn std::error::Error>> {
        let mut cluster = ringway::testing::TestCluster::new(3);
        cluster.shard(1).put("greeting", "hello").wait()?;
        cluster.wipe(1);
        let object = cluster.shard(2).get("greeting").wait()?;
        assert_eq!(object.read(..).wait()?, b"hello");
        cluster.restart(1);
        Ok(())
    }
}

pub mod backups {
    use ringway::Engine;
    use ringway::admin::backup::{BackupError, BackupOptions, Backups, RestoreOptions};
    pub fn nightly(engine: &Engine, new_cluster: &Engine) -> Result<(), BackupError> {
        Backups::create("/backup", engine, &BackupOptions::default().keep(30))?;
        Backups::open("/backup")?.restore(new_cluster, &RestoreOptions::default())?;
        Ok(())
    }
}

pub mod follow_tail {
    use ringway::{FollowError, Shard, block_on};
    use std::time::Duration;
    pub fn read(shard: &Shard, log: &mut Vec<u8>) -> Result<(), FollowError> {
        let mut follower = shard.follow_tail("wal/000007.log").named("cache");
        loop {
            match block_on(follower.next(Duration::from_secs(1))) {
                Ok(found) if found.is_end => return Ok(()), // sealed, and all of it is read
                Ok(found) => log.extend(found.bytes),
                // A later writer has gone on without the last bytes, or the engine has cut them off.
                Err(FollowError::Gap { from }) => log.truncate(from.offset as usize),
                Err(error) => return Err(error),
            }
        }
    }
}

pub mod scrub {
    use ringway::{LocateError, Shard};
    use std::time::Duration;
    pub fn scrub(shard: &Shard) -> Result<(), LocateError> {
        let report = shard.scrub(Duration::from_secs(3600)).wait()?;
        report
            .damaged
            .iter()
            .for_each(|found| println!("{} had {} damaged chunks", found.path, found.chunks));
        Ok(())
    }
}

pub mod update_merged {
    use ringway::admin::repair::{VersionVector, VersionedUpdate};
    use ringway::{ChangeError, ChangeOptions, NewSegment, Shard};
    pub async fn changed(
        shard: &Shard,
        path: &str,
        version: VersionVector,
    ) -> Result<VersionedUpdate, ChangeError> {
        let merge = |other: &VersionedUpdate| {
            // Write a file with the content of both, and return it.
            let _content = other.other_content.as_ref()?;
            Some(NewSegment::at(path))
        };
        shard.admin().update_merged(NewSegment::at(path), &version, ChangeOptions::default(), merge).await
    }
}

pub mod get {
    pub async fn footer(shard: &ringway::Shard) -> Result<Vec<u8>, ringway::LocateError> {
        let table = shard.get("000017.sst").await?;
        let footer = table.read(table.info().bytes.saturating_sub(48)..).await?;
        Ok(footer)
    }
}

pub mod repeat {
    use ringway::{Batch, Shard, repeat};
    pub async fn swap(shard: &Shard) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
        repeat(shard, |token| shard.commit(Batch::new().put("head", "17").once(token))).await?;
        let head = repeat(shard, |_| async { shard.get("head").await?.read(..).await }).await?;
        Ok(head)
    }
}

pub mod open_tail {
    use ringway::{ChangeOptions, NewSegment, Shard, TailOptions};
    use std::io::Write;
    use std::time::Duration;
    pub fn append(shard: &Shard) -> Result<(), Box<dyn std::error::Error>> {
        let tail = shard.open_tail("wal/000007.log", TailOptions::default()).wait()?;
        let mut file = std::fs::File::options().append(true).open(shard.directory().join(tail.path()))?;
        file.write_all(b"record")?;
        tail.advance(file.metadata()?.len());
        tail.wait_majority(Duration::from_secs(1)).wait()?;
        tail.seal(NewSegment::at(tail.path()), ChangeOptions::default()).wait()?;
        Ok(())
    }
}

pub mod upload {
    use ringway::{ChangeError, Shard, Upload};
    pub async fn write(shard: &Shard, blocks: Vec<Vec<u8>>) -> Result<(), ChangeError> {
        let (upload, mut parts) = (Upload::begin(shard).await?, Vec::new());
        for block in blocks {
            let part = upload.reserve(block.len() as u64)?;
            upload.write(part.start, [block]).await?;
            parts.push(part);
        }
        shard.put("tables/17.sst", upload.content(&parts).await?).await?;
        Ok(())
    }
}

pub mod commit {
    use ringway::{Batch, ChangeError, Condition, Shard};
    pub fn publish(shard: &Shard) -> Result<(), ChangeError> {
        let batch =
            Batch::new().put("commits/17", "tables/9").require(Condition::not_registered("commits/17"));
        shard.commit(batch).wait()?;
        Ok(())
    }
}
