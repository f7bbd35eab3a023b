//! Tests segments on a real file system: landing, sharing, replacing, reopening, pinning and removing them.

use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use ringway::digest::{ChunkList, Kernel, TreeHasher, VerifiedChunks};
use ringway::internal::ImportWriter;
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{
    Gone, Health, Ownership, RelativePath, Shared, Sharing, Store, StoreOptions, Want, healing, recovery,
    reuse,
};
use ringway::uring::{Buffer, WriteScheduler};
use ringway::{LogIndex, SegmentId};

use super::{on_core, scratch, skip};

pub fn segment(index: u64, name: &str, bytes: &[u8]) -> (Want, VerifiedChunks) {
    let mut hasher = TreeHasher::new(Kernel::Ring);
    hasher.update(bytes);
    let tree = hasher.finish();
    let id = SegmentId { index: LogIndex(index), ordinal: 0 };
    let path = RelativePath::parse(name).expect("a safe path");
    let want = Want { id, path, len: tree.len, root: tree.root };
    let chunks = ChunkList::from(tree).verify(want.root).expect("a tree's own list");
    (want, chunks)
}

fn content(len: usize, salt: u8) -> Vec<u8> {
    (0..len).map(|at| (at / 251) as u8 ^ (at % 251) as u8 ^ salt).collect()
}

pub fn options(root: &Path, ownership: Ownership) -> StoreOptions {
    let path = |path: &Path| path.to_str().expect("a plain path").to_owned();
    StoreOptions {
        segments_root: path(&root.join("segments")),
        private: path(root),
        ownership,
        direct: true,
        kernel: Kernel::Ring,
        scheduler: WriteScheduler::new(),
        boot: [1; 16],
        removes_engine_files: false,
        is_owned: |_| false,
        looks_first: usize::MAX,
        may_have_engine: false,
        keeps_replaced: false,
        whole_files: None,
    }
}

async fn open(root: &Path, ownership: Ownership) -> Store {
    Store::open(options(root, ownership)).await.expect("a sound disk").0
}

async fn land(store: &Store, want: &Want, chunks: &VerifiedChunks, bytes: &[u8]) {
    let landing = store.lander.begin(want.clone(), chunks.clone()).await.expect("it is missing");
    for index in landing.missing().flatten() {
        let piece = bytes.chunks(CHUNK_BYTES).nth(index as usize).expect("a chunk of it");
        landing.write_chunk(index, Buffer::from_bytes(piece)).await.0.expect("a sound disk");
    }
    landing.checkpoint().await.expect("a sound disk");
    landing.land().await.expect("a sound disk");
}

async fn read(store: &Store, id: SegmentId) -> Vec<u8> {
    let reader = store.files.open_segment(id).await.expect("it is held");
    let mut all = Vec::new();
    for index in 0..reader.chunk_count() {
        let (count, buffer) = reader.read_chunk(index, Buffer::heap(CHUNK_BYTES)).await;
        assert_eq!(count, Ok(buffer.filled().len()));
        all.extend_from_slice(buffer.filled());
    }
    all
}

#[test]
fn segments_land_on_a_real_disk_and_are_held_when_the_store_is_opened_again() {
    let folder = scratch();
    std::fs::create_dir(folder.path().join("segments")).expect("an empty folder");
    let sizes = [0, 1, 4095, 65_536, 65_537, CHUNK_BYTES, 2 * CHUNK_BYTES + 4097];
    let root = folder.path().to_owned();
    on_core(|_| async move {
        let store = open(&root, Ownership::Ours).await;
        for (index, len) in sizes.into_iter().enumerate() {
            let bytes = content(len, index as u8);
            let name = format!("a/{index}/{len}.seg");
            let (want, chunks) = segment(index as u64 + 1, &name, &bytes);
            land(&store, &want, &chunks, &bytes).await;
            assert_eq!(std::fs::read(root.join("segments").join(&name)).expect("it landed"), bytes, "{len}");
            assert_eq!(read(&store, want.id).await, bytes);
            assert_eq!(healing::verify(&store, want.id).await, Ok(Health::Sound));
        }
        if !store.disk.paths().direct {
            skip("O_DIRECT on the build's file system");
        }
        assert_eq!(std::fs::read_dir(root.join(".ringway/staging")).expect("it is there").count(), 0);
    });
    let root = folder.path().to_owned();
    on_core(|_| async move {
        let store = open(&root, Ownership::Ours).await;
        assert_eq!(store.inventory.held().count(), sizes.len(), "records and statx agree");
        let bytes = content(2 * CHUNK_BYTES + 4097, 6);
        let (again, _) = segment(100, "b/again.seg", &bytes);
        let sharing = reuse::link_existing(&store, &again).await.expect("a sound disk").expect("it is held");
        let Sharing::Staged(landing, shared) = sharing else { panic!("another name: {sharing:?}") };
        assert!(matches!(shared, Shared::Linked | Shared::Reflinked), "{shared:?}");
        landing.land().await.expect("a sound disk");
        let bytes = content(10, 9);
        let (newer, chunks) = segment(101, "b/again.seg", &bytes);
        land(&store, &newer, &chunks, &bytes).await;
        assert_eq!(read(&store, newer.id).await, bytes);
        assert_eq!(store.removal.remove(newer.id).await, Ok(Gone::File));
        assert!(!root.join("segments/b/again.seg").exists());
    });
}

#[test]
fn an_imported_file_is_not_read_for_its_digest_unless_it_has_changed() {
    let folder = scratch();
    let (root, bytes) = (folder.path().to_owned(), content(2 * CHUNK_BYTES + 77, 3));
    std::fs::create_dir(root.join("segments")).expect("an empty folder");
    let file = std::fs::File::create(root.join("segments/x")).expect("room for it");
    let mut writer = ImportWriter::new(&file, bytes.len() as u64).expect("it is large");
    writer.write_all(&bytes).expect("room for it");
    let writer = writer.into_inner().ok().expect("room for it");
    // Only a read would find this change.
    file.write_all_at(b"other", 5).expect("room for it");
    if file.metadata().expect("it is open").created().is_err() {
        return skip("birth times on the build's file system");
    }
    writer.leave_list(&root.join("segments")).expect("room for it");
    on_core(|_| async move {
        let (store, (want, chunks)) = (open(&root, Ownership::Engine).await, segment(1, "x", &bytes));
        assert_eq!(store.registration.digest_file(&want.path).await.expect("it is sealed").chunks, chunks);
        let (_, read) = segment(1, "x", &std::fs::read(root.join("segments/x")).expect("it is there"));
        assert_eq!(
            store.registration.digest_with(&want.path, true).await.expect("it is sealed").chunks,
            read
        );
        file.set_modified(std::time::UNIX_EPOCH).expect("it is ours");
        assert_eq!(store.registration.digest_file(&want.path).await.expect("it is sealed").chunks, read);
    });
}

#[test]
fn an_engines_file_is_pinned_by_a_link_and_outlives_its_name() {
    let folder = scratch();
    let file = folder.path().join("segments/x.sst");
    std::fs::create_dir(folder.path().join("segments")).expect("an empty folder");
    let bytes = content(CHUNK_BYTES + 77, 3);
    std::fs::write(&file, &bytes).expect("room for it");
    let root = folder.path().to_owned();
    on_core(|_| async move {
        let store = open(&root, Ownership::Engine).await;
        let (want, chunks) = segment(1, "x.sst", &bytes);
        let digested = store.registration.digest_file(&want.path).await.expect("it is sealed");
        assert_eq!((digested.root, digested.chunks), (want.root, chunks));
        store.registration.pin(&want).await.expect("it has not changed");
        assert_eq!(std::fs::metadata(&file).expect("it is there").nlink(), 2);
        std::fs::remove_file(&file).expect("the engine may");
        assert_eq!(read(&store, want.id).await, bytes);
        assert_eq!(store.removal.remove(want.id).await, Ok(Gone::Record));
        assert_eq!(std::fs::read_dir(root.join(".ringway/pins")).expect("it is there").count(), 0);
    });
}

/// A path of 4096 bytes leaves no space for the terminating zero in a system call.
///
/// Regression test: such a segment landed and could not be read. If its file had changed, the store did not open any
/// more.
#[test]
fn a_segment_of_the_longest_path_is_read_and_found_again() {
    let folder = scratch();
    std::fs::create_dir(folder.path().join("segments")).expect("an empty folder");
    let mut components = vec!["a".repeat(255); 15];
    components.extend(["b".repeat(200), "c".repeat(55)]);
    let name = components.join("/");
    assert_eq!(name.len(), 4096);
    for life in 0..2 {
        let (root, name) = (folder.path().to_owned(), name.clone());
        on_core(move |_| async move {
            if life == 1 {
                // Without its record, the file has to be hashed.
                std::fs::remove_file(root.join(".ringway/inventory")).expect("there");
            }
            let store = open(&root, Ownership::Ours).await;
            let bytes = content(CHUNK_BYTES + 5, 1);
            let (want, chunks) = segment(1, &name, &bytes);
            match life {
                0 => land(&store, &want, &chunks, &bytes).await,
                _ => drop(recovery::reconcile(&store, [want.clone()]).await.expect("a sound disk")),
            }
            assert!(store.is_held(want.id, want.root));
            assert_eq!(read(&store, want.id).await, bytes);
        });
    }
}

/// After the deletion of a bucket, its folders went while a landing read them. The landing failed with a warning.
#[test]
fn a_name_is_freed_although_its_empty_folders_go_meanwhile() {
    let folder = scratch();
    let lake = folder.path().join("segments/lake");
    let inner = Vec::from_iter((0..300).map(|number| lake.join(format!("{number:03}"))));
    std::fs::create_dir(folder.path().join("segments")).expect("an empty folder");
    let root = folder.path().to_owned();
    on_core(|_| async move {
        let store = open(&root, Ownership::Ours).await;
        for _ in 0..5 {
            inner.iter().for_each(|path| std::fs::create_dir_all(path).expect("made"));
            let going = inner.clone();
            let remover =
                std::thread::spawn(move || going.iter().rev().for_each(|path| _ = std::fs::remove_dir(path)));
            let freed = store.lander.free_name(&RelativePath::parse("lake").expect("a safe path")).await;
            remover.join().expect("it ends");
            assert_eq!((freed, lake.exists()), (Ok(()), false));
        }
    });
}
