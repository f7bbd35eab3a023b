//! Calls of a busy store: streams, uploads, lists with a delimiter, repetitions, and large deletions.

use std::fs;
use std::io::Read;
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::future::try_join_all;
use ringway::testing::TestCluster;
use ringway::{Batch, ChangeError, Listed, LocateError, LogOptions, Shard, Upload, block_on, repeat};

use crate::nodes::register;
use support::wait::{PATIENCE, until};

const MIB: usize = 1 << 20;

fn single() -> (TestCluster, Shard) {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    (cluster, shard)
}

fn commit(shard: &Shard, batch: Batch) {
    shard.commit(batch).wait().expect("committed");
}

#[test]
fn an_upload_joins_the_chosen_parts_and_a_stream_returns_any_range_of_them() {
    let (_cluster, shard) = single();
    let is_refused = |result: Result<(), ChangeError>| matches!(result, Err(ChangeError::Refused { .. }));
    let bytes = [vec![1; 2 * MIB + 3], vec![2; 5], Vec::new(), vec![3; 20_000]];
    let upload = Upload::begin(&shard).wait().expect("created");
    let parts = bytes.each_ref().map(|part| upload.reserve(part.len() as u64).expect("open"));
    assert!(is_refused(upload.content(&parts).wait().map(drop)), "nothing is written");
    for (part, bytes) in parts.iter().zip(&bytes).rev() {
        upload.write(part.start, bytes.chunks(700_001).map(<[u8]>::to_vec)).wait().expect("written");
    }
    assert!(
        is_refused(upload.write(3, [b"again"]).wait())
            && is_refused(upload.write(parts[3].end, [b"beyond"]).wait())
    );
    for order in [&[0, 1, 2, 3][..], &[3, 1, 3], &[0, 1, 2, 3]] {
        let content = upload.content(&Vec::from_iter(order.iter().map(|at| parts[*at].clone()))).wait();
        shard.put("joined", content.expect("all are written")).wait().expect("committed");
        let (object, whole) =
            (shard.get("joined").wait().expect("there"), order.iter().map(|at| &bytes[*at][..]));
        let whole = Vec::from_iter(whole).concat();
        for from in [0, 7, whole.len(), whole.len() + 1] {
            let pieces = object.stream(from as u64..).wait().expect("begun");
            assert!(
                block_on(pieces.try_concat()).expect("read") == whole[from.min(whole.len())..],
                "{order:?} {from}"
            );
        }
    }
    assert!(is_refused(upload.reserve(1).map(drop)));
    drop(upload);
    let private = shard.directory().with_file_name(".ringway/checkpoints");
    until("no private file is left", || fs::read_dir(&private).expect("there").count() == 0);
}

#[test]
fn a_delimiter_joins_the_paths_with_a_common_beginning() {
    let (_cluster, shard) = single();
    let paths =
        ["a", "a-b-c", "b/1", "b/2/x", "b/2/y", "b0", "\u{d7ff}x", "\u{e000}", "\u{10ffff}1", "\u{10ffff}2"];
    commit(&shard, paths.iter().fold(Batch::new(), |batch, path| batch.put(*path, "")));
    for (prefix, delimiter) in ["", "a", "b/", "c"].into_iter().flat_map(|prefix| {
        ["/", "", "-b", "2/", "\u{d7ff}", "\u{10ffff}"].map(|delimiter| (prefix, delimiter))
    }) {
        let model = |path: &&str| match path
            .strip_prefix(prefix)?
            .find(delimiter)
            .filter(|_| !delimiter.is_empty())
        {
            Some(at) => Some((path[..prefix.len() + at + delimiter.len()].to_owned(), true)),
            None => Some(((*path).to_owned(), false)),
        };
        let mut expected = Vec::from_iter(paths.iter().filter_map(model));
        expected.dedup();
        let items = shard.list(prefix).delimited(delimiter).map_ok(|item| match item {
            Listed::Object(info) => (info.path, false),
            Listed::Prefix(text) => (text, true),
        });
        assert_eq!(block_on(items.try_collect()), Ok(expected), "{prefix:?} {delimiter:?}");
    }
}

#[test]
fn a_repetition_keeps_its_token_and_hides_no_unknown_outcome() {
    let (_cluster, shard) = single();
    let run = |shard: &Shard, errors: &[ChangeError]| {
        let (mut errors, mut tokens) = (errors.iter().cloned(), Vec::new());
        let result = block_on(repeat(shard, |token| {
            tokens.push(token);
            std::future::ready(errors.next().map_or(Ok(()), Err))
        }));
        assert!(tokens.iter().all(|token| *token == tokens[0]));
        (result, tokens.len())
    };
    let (busy, unknown, late) =
        (ChangeError::TooMany, ChangeError::OutcomeUnknown, ChangeError::NoLeader { last: None });
    let lost = ChangeError::ConditionFailed { condition: 0, why: String::new() };
    assert_eq!(run(&shard, &vec![busy.clone(); 5]), (Ok(()), 6));
    assert_eq!(run(&shard.within(Duration::from_millis(4)), &vec![busy.clone(); 9]), (Err(busy), 4));
    assert_eq!(run(&shard, &vec![late.clone(); 9]), (Err(late), 3));
    assert_eq!(run(&shard, std::slice::from_ref(&lost)), (Err(lost.clone()), 1));
    assert_eq!(run(&shard, &[unknown.clone(), lost]), (Err(unknown), 2));
}

/// Regression test: a list failed with `Busy` while other calls filled the core's mailbox.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_more_calls_than_a_node_takes_wait_for_room() {
    let (_cluster, shard) = &single();
    let call = async |number: u32| {
        let path = &number.to_string();
        repeat(shard, |token| shard.commit(Batch::new().put(path, path.as_str()).once(token)))
            .await
            .expect("put");
        let listed = shard.list(path.as_str()).try_next().await?.expect("it is listed");
        let read = repeat(shard, |_| async { shard.get(path.as_str()).await?.read(..).await }).await?;
        assert_eq!((&listed.path, &read[..]), (path, path.as_bytes()));
        Ok::<_, LocateError>(())
    };
    block_on(try_join_all((0..3000).map(call))).expect("each has waited");
}

/// Regression test: each deleted key had a task and an open folder, so 1,000 keys used up the usual 1,024 descriptors.
/// Beside a log or a registered file, the empty folders stayed, and more than 256 of them blocked their name for good.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_large_deletion_takes_few_descriptors_and_leaves_only_the_engines_folders() {
    let (cluster, shard) = single();
    let log = shard.open_log("wal", LogOptions::default()).wait().expect("opened");
    log.append(b"a record").wait().and_then(|_| log.rotate().wait()).expect("sealed");
    register(&shard, "engine/file", b"registered");
    let keys =
        Vec::from_iter((0..1000).map(|number| format!("old/{number}/data")).chain(["engine/put".to_owned()]));
    commit(&shard, keys.iter().fold(Batch::new(), |batch, key| batch.put(key, key.as_str())));
    until("all have landed", || shard.list("").all().wait().expect("listed").iter().all(|info| info.here));
    commit(&shard, Batch::new().delete("engine/file"));
    fs::remove_file(shard.directory().join("engine/file")).expect("removed");
    commit(&shard, keys.iter().fold(Batch::new(), Batch::delete));
    let (mut most, root) = (0, cluster.root(1));
    until("the folders are gone", || {
        let open = fs::read_dir("/proc/self/fd")
            .expect("mounted")
            .filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
        most = most.max(open.filter(|path| path.starts_with(&root)).count());
        !shard.directory().join("old").exists() && !shard.directory().join("engine/put").exists()
    });
    assert!(most < 250, "{most} descriptors were open");
    assert!(shard.directory().join("engine").is_dir());

    (0..300).for_each(|number| {
        fs::create_dir_all(shard.directory().join(format!("old/{number}"))).expect("made")
    });
    commit(&shard, Batch::new().put("old", "a file now"));
    until("the key has landed", || shard.directory().join("old").is_file());
}

/// Regression test: the file was opened by its absolute path, which exceeded `PATH_MAX`.
#[test]
fn the_file_of_the_longest_key_opens() {
    let (_cluster, shard) = single();
    let (key, mut read) = (format!("{}/", "z".repeat(254)).repeat(16) + &"x".repeat(15), String::new());
    commit(&shard, Batch::new().put(&key, "deep"));
    let mut file = shard.get(key.as_str()).wait().expect("there").open().wait().expect("opened");
    file.read_to_string(&mut read).expect("read");
    assert_eq!(read, "deep");
}
