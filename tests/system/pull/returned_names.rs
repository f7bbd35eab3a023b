//! Pulls to a destination in which deleted names have returned as links to other files. e2fsck leaves such names on
//! ext4 without a journal (kernel-notes/fsync-and-rename.md).

use std::fs;

use support::binary::{content, errors, same, write};

use super::pulled;
use super::rig::Rig;

/// Regression test: a chunk list was written through such a name. That destroyed a landed file, and the pull succeeded.
#[test]
fn a_returned_name_is_neither_trusted_nor_written_through() {
    for returned in ["new", ".ringway/staging/{}", ".ringway/digests/{}"] {
        let rig = Rig::new();
        let twin = rig.dir.path().join("twin");
        let pull = |dest| {
            let (_server, address) = rig.serve();
            let done = pulled(address, dest, &rig.secret, &[]);
            assert!(done.status.success(), "{returned}: {}", errors(&done));
        };
        write(&rig.source, "landed", &content(1, 1000));
        pull(&twin);
        pull(&rig.dest);
        write(&rig.source, "new", &content(2, 3_000_000));
        // The twin shows the private name that the new file will have.
        pull(&twin);
        let list = fs::read_dir(twin.join(".ringway/digests")).expect("made").flatten().next();
        let version = list.expect("a chunk list").file_name().into_string().expect("utf-8");
        fs::hard_link(rig.dest.join("landed"), rig.dest.join(returned.replace("{}", &version)))
            .expect("linked");
        pull(&rig.dest);
        assert!(rig.dest.join(".ringway/digests").join(version).exists(), "the twin has other names");
        assert!(fs::read(rig.dest.join("landed")).expect("there") == content(1, 1000), "{returned}");
        same(&rig.source, &rig.dest);
    }
}
