//! Tests a trash whose disk is mounted after the node has looked for it.

use std::fs;

use ringway::ShardId;
use ringway::segment::{SegmentVersion, Trash, TrashIndex, TrashRules};

use super::segments::segment;
use super::{on_core, scratch};

/// A disk that came between the look for its trash and the opening of its shard kept its trash unread.
#[test]
fn a_trash_whose_folder_was_missing_is_read_when_its_shard_opens() {
    let folder = scratch();
    let disk = folder.path().to_owned();
    on_core(|_| async move {
        let (trash, beside) =
            (Trash::new(TrashIndex::new(TrashRules::default())), disk.to_str().expect("plain"));
        trash.load(ShardId(0), beside).await;
        let (want, files) = (segment(1, "a", b"a").0, disk.join(".ringway/trash"));
        let name = SegmentVersion { id: want.id, root: want.root }.to_string();
        fs::create_dir_all(&files).and_then(|()| fs::write(files.join(name), "a")).expect("written");
        assert_eq!(trash.index().status().files, 0);
        trash.load_late(ShardId(0), beside, false).await.expect("nothing is short");
        assert_eq!(trash.index().status().files, 1);
    });
}
