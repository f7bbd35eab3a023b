//! Tests small segments that are staged by one job, on the file system of the build.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ringway::segment::{Ownership, Store, StoreOptions, WholeSegment};
use ringway::uring::{Buffer, FirstName};

use super::segments::{options, segment};
use super::{on_core, scratch};

fn whole(index: u64, name: &str, bytes: &[u8]) -> WholeSegment {
    let (want, chunks) = segment(index, name, bytes);
    WholeSegment { want, digest: chunks.digests()[0], chunks, content: Buffer::from_bytes(bytes) }
}

/// Runs a scene with each first name. No scene leaves a staged file.
fn with_store(scene: impl AsyncFn(Store, &Path, FirstName) + Copy + 'static) {
    for first in [FirstName::Temporary, FirstName::Final] {
        let folder = scratch();
        let root = folder.path().to_owned();
        fs::create_dir(root.join("segments")).expect("an empty folder");
        on_core(|_| async move {
            let options = StoreOptions { whole_files: Some(first), ..options(&root, Ownership::Ours) };
            scene(Store::open(options).await.expect("a sound disk").0, &root, first).await;
            assert_eq!(staged(&root), 0);
        });
    }
}

fn staged(root: &Path) -> usize {
    fs::read_dir(root.join(".ringway/staging")).expect("it is there").count()
}

#[test]
fn only_small_new_files_with_the_right_content_are_staged_whole() {
    with_store(async |store, root, first| {
        let all = || (1..=20).map(|at| whole(at, &format!("a/{at}"), &[at as u8; 4097])).collect();
        if first == FirstName::Final {
            drop(store.lander.stage_whole(all()).await);
        }
        let (landings, rest) = store.lander.stage_whole(all()).await;
        assert_eq!(
            (landings.len(), rest.len(), staged(root)),
            (20, 0, if first == FirstName::Final { 0 } else { 20 })
        );
        // The trash once got no labels of a file that was deleted during such a landing.
        assert!(landings.iter().all(|one| store.staging.partial(one.want().id, one.want().root).is_some()));
        assert!(store.lander.land_all(landings).await.iter().all(Result::is_ok));
        for at in 1..=20 {
            let path = root.join(format!("segments/a/{at}"));
            assert_eq!(fs::read(&path).expect("it has landed"), [at; 4097]);
            assert_eq!(fs::metadata(path).expect("it has landed").nlink(), 1);
        }
        let damaged = WholeSegment { digest: whole(1, "x", b"b").digest, ..whole(23, "damaged", b"a") };
        let others = vec![whole(21, "a/1", b"an update"), whole(22, "large", &vec![1; 1 << 16]), damaged];
        let (landings, rest) = store.lander.stage_whole(others).await;
        assert_eq!((landings.len(), rest.len()), (0, 3));
    });
}

#[test]
fn a_file_that_takes_the_name_meanwhile_goes_to_the_quarantine() {
    with_store(async |store, root, _| {
        let (mut landings, _) = store.lander.stage_whole(vec![whole(1, "a", b"ours")]).await;
        fs::write(root.join("segments/a"), "theirs").expect("room for it");
        landings.remove(0).land().await.expect("a sound disk");
        assert_eq!(fs::read(root.join("segments/a")).expect("it has landed"), b"ours");
        let aside = support::binary::files(&root.join(".ringway/quarantine"));
        assert!(aside.values().any(|bytes| bytes == b"theirs"), "{aside:?}");
    });
}

#[test]
fn a_file_system_without_a_journal_gets_temporary_names() {
    assert_eq!(FirstName::of(Path::new("/dev/shm/not/yet")), FirstName::Temporary);
}
