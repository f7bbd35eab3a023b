//! Tests the writes of objects: puts, copies and renames, their races, and what a failed put leaves behind.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use ringway::admin::config::Rates;
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::internal::PieceStream;
use ringway::limits::RATE_BYTES_MIN;
use ringway::testing::TestCluster;
use ringway::{Batch, ChangeError, Committed, Condition, Durability, LocateError, NewFile, Reply, Shard};

use crate::nodes::{Appender, FETCHED_BYTES, seal};
use support::wait::{PATIENCE, until, until_some, with_enough_time};

const LARGE: &[u8] = &[7; FETCHED_BYTES];

fn commit(shard: &Shard, batch: Batch) -> Result<Committed, ChangeError> {
    shard.within(PATIENCE).commit(batch).wait()
}

fn read(shard: &Shard, path: &str) -> Option<Vec<u8>> {
    match shard.within(PATIENCE).get(path).wait() {
        Err(LocateError::NotFound) => None,
        found => Some(found.expect("a leader answers").read(..).wait().expect("the bytes exist")),
    }
}

fn file(shard: &Shard, bytes: &[u8]) -> NewFile {
    let mut file = shard.create().wait().expect("created");
    file.write_all(bytes).expect("written");
    file
}

fn private_files(shard: &Shard) -> usize {
    fs::read_dir(shard.directory().with_file_name(".ringway/checkpoints")).expect("it exists").count()
}

fn missing(cluster: &TestCluster, node: usize) -> u64 {
    cluster.engine(node).status().wait().expect("it runs").shards[0].missing
}

fn drafts_folder(cluster: &TestCluster, node: usize) -> PathBuf {
    cluster.shard(node).directory().with_file_name(".ringway/drafts")
}

fn drafts(cluster: &TestCluster, node: usize) -> usize {
    fs::read_dir(drafts_folder(cluster, node)).map_or(0, Iterator::count)
}

/// Begins a large put on node 1 that the other nodes cannot store.
fn stuck_put(cluster: &TestCluster) -> Reply<Committed, ChangeError> {
    for node in 2..=3 {
        fs::write(drafts_folder(cluster, node), "a file in the place of the folder").expect("written");
    }
    let put = cluster.shard(1).within(PATIENCE).put("stuck", LARGE);
    until("node 1 has its draft", || drafts(cluster, 1) == 1);
    put
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_random_batches_at_changing_nodes_give_what_a_map_gives() {
    const PATHS: [&str; 4] = ["a", "b", "c/d", "c/e"];
    let (cluster, mut seed) = (TestCluster::new(3), 1_u64);
    let mut below = move |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % bound
    };
    let (mut model, mut ids, mut refused) = (BTreeMap::<&str, Vec<u8>>::new(), BTreeSet::new(), 0);
    for round in 0..60 {
        let shard = cluster.shard(round % 3 + 1);
        let (mut batch, mut next, mut absent) = (Batch::new(), model.clone(), None);
        for _ in 0..=below(4) {
            let (kind, from, to) = (below(8), PATHS[below(4)], PATHS[below(4)]);
            let bytes = vec![below(3) as u8; [0, 9, FETCHED_BYTES - 1, FETCHED_BYTES][below(4)]];
            let content;
            (batch, content) = match kind {
                0 => (batch.delete(to), None),
                1 => (batch.copy(from, to), next.get(from).cloned()),
                2 | 3 => (batch.rename(from, to), next.remove(from)),
                4 => (batch.put(to, file(&shard, &bytes)), Some(bytes)),
                _ => (batch.put(to, &bytes[..]), Some(bytes)),
            };
            absent = absent.or((kind > 0 && content.is_none()).then_some(from));
            next.remove(to);
            next.extend(content.map(|content| (to, content)));
        }
        let (asked, done) = (format!("round {round}: {batch:?}"), commit(&shard, batch));
        if let Some(path) = absent {
            assert_eq!(done, Err(ChangeError::NotFound { path: path.to_owned() }), "{asked}");
            refused += 1;
        } else {
            assert!(done.expect(&asked).segments.into_iter().all(|id| ids.insert(id)), "{asked}");
            model = next;
        }
        let reader = cluster.shard(below(3) + 1);
        assert!(PATHS.iter().all(|path| read(&reader, path).as_ref() == model.get(path)), "{asked}");
    }
    assert!((5..30).contains(&refused), "{refused}");
    for shard in (1..=3).map(|node| cluster.shard(node)) {
        shard.admin().sync(PATIENCE).wait().expect("all files land");
        assert!(
            model.iter().all(|(path, bytes)| fs::read(shard.directory().join(path)).expect(path) == *bytes)
        );
        assert_eq!(private_files(&shard), 0);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_one_racer_wins_also_with_equal_bytes_and_only_its_token_repeats_the_success() {
    let cluster = TestCluster::new(3);
    for (path, bytes) in [("small", &b"small"[..]), ("large", LARGE)] {
        let create = |racer: usize| {
            let batch = Batch::new().put(path, bytes).require(Condition::not_registered(path));
            batch.once(format!("{path} {racer}"))
        };
        let race = |shift: usize| {
            let begin =
                |racer: usize| cluster.shard((racer + shift) % 3 + 1).within(PATIENCE).commit(create(racer));
            let results = Vec::from_iter((0..6).map(begin)).into_iter().map(Reply::wait);
            Vec::from_iter(results.map(|result| match result {
                Err(ChangeError::ConditionFailed { condition: 0, .. }) => None,
                won => Some(won.expect("it wins or loses").segments),
            }))
        };
        let first = race(0);
        assert_eq!(first.iter().flatten().count(), 1);
        assert_eq!(race(1), first);

        let rename = |node| commit(&cluster.shard(node), Batch::new().rename(path, "moved").once(path));
        let moved = rename(1).expect("renamed").segments;
        assert_eq!(rename(2).expect("the source is gone").segments, moved);
        let since = commit(&cluster.shard(1), Batch::new().put(path, "other")).expect("put").index;
        assert_eq!(rename(3).expect("the source is another one").segments, moved);
        assert_eq!(read(&cluster.shard(3), "moved").as_deref(), Some(bytes));

        let unchanged = || Batch::new().put(path, bytes).require(Condition::unchanged_since(since));
        commit(&cluster.shard(2), unchanged()).expect("its own hidden file is no change");
        assert!(matches!(commit(&cluster.shard(3), unchanged()), Err(ChangeError::ConditionFailed { .. })));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_small_puts_share_entries_and_a_batch_takes_more_of_them_than_an_entry_holds() {
    let cluster = TestCluster::new(1);
    let (shard, content) = (cluster.shard(1), |number: u8| vec![number; FETCHED_BYTES - 1]);
    until("two puts have one index", || {
        let puts = Vec::from_iter((0..50).map(|number| shard.put(format!("shared/{number}"), "x")));
        BTreeSet::from_iter(puts.into_iter().map(|put| put.wait().expect("put").index)).len() < 50
    });
    seal(&shard, "sealed", b"of the engine");
    let batch = (0..200).fold(Batch::new(), |batch, number| batch.put(number.to_string(), content(number)));
    let batch = batch.label("kept", "1").label("set", "1").rename("199", "199/moved").label("set", "2");
    let ids = commit(&shard, batch.register("sealed")).expect("committed").segments;
    assert!((0..199).all(|number| read(&shard, &number.to_string()) == Some(content(number))));
    let [moved, sealed] =
        ["199/moved", "sealed"].map(|path| shard.get(path).wait().expect(path).info().clone());
    assert_eq!(ids[200..], [moved.id, sealed.id]);
    assert_eq!(moved.labels, [("kept".to_owned(), "1".to_owned()), ("set".to_owned(), "2".to_owned())]);
}

#[test]
fn a_refused_batch_names_its_cause_and_leaves_no_file() {
    let cluster = TestCluster::new(2);
    let (shard, new) = (cluster.shard(1), Batch::new);
    commit(&shard, new().put("a", "")).expect("put");
    let _growing = Appender::with(&shard, "log", b"record");
    let cases = [
        (new(), "no operations"),
        (new().put("a/b", file(&shard, LARGE)), r#""a/b" cannot exist beside "a""#),
        (new().rename("a", "b/c").put("b", ""), r#"change 1 is refused: "b" cannot exist beside "b/c""#),
        (new().put("../a", file(&shard, LARGE)), "is not a path"),
        (new().put(".ringway-puts", ""), "is reserved"),
        (new().copy("a", ".ringway-cuts/head-1"), "is reserved"),
        (new().put("b", LARGE).label("", ""), "must have a name"),
        (new().put("b", file(&shard, b"")).delete("a").label("a", "b"), "a label must follow"),
        (new().put("b", file(&cluster.shard(2), b"")), "another shard or node"),
        (new().put("log", ""), "a growing file"),
        (new().copy("log", "b"), "a growing file"),
        (new().register("b").copy("b", "c"), "in a later batch"),
        (new().delete("a").once(""), "the token is empty"),
        ((0..5001).fold(new(), |batch, _| batch.rename("a", "b")), "10002 operations"),
    ];
    for (batch, cause) in cases {
        let error = commit(&shard, batch).expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!((read(&shard, "a"), read(&shard, "b")), (Some(Vec::new()), None));
    assert_eq!(private_files(&shard) + private_files(&cluster.shard(2)), 0);

    let rule = LeaseRule { mode: LeaseMode::Automatic, silence_millis: 30_000, ..LeaseRule::default() };
    until("the lease is on", || {
        cluster.engine(1).admin().set_lease(LeaseKind::Writer, rule, PATIENCE).wait().is_ok()
    });
    let writer =
        until_some("a node has the lease", || (1..=2).find(|node| cluster.shard(*node).writer().is_some()));
    commit(&cluster.shard(writer), new().put("b", LARGE)).expect("it has the lease");
    let refused = commit(&cluster.shard(3 - writer), new().put("b", LARGE));
    assert!(matches!(refused, Err(ChangeError::NotHolder { .. })), "{refused:?}");
    // Such a node once let all holders join the parts of an upload, and was refused only then.
    let refused = PieceStream::begin(&cluster.shard(3 - writer), None).wait();
    assert!(matches!(refused, Err(ChangeError::NotHolder { .. })), "{refused:?}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_commit_succeeds_while_only_one_node_has_the_bytes_and_a_restart_leaves_nothing() {
    let mut cluster = TestCluster::new(3);
    let (_put, _unused) = (stuck_put(&cluster), file(&cluster.shard(1), b"never put"));
    cluster.crash(1);
    cluster.restart(1);
    until("the draft is swept", || drafts(&cluster, 1) == 0);
    let shard = cluster.shard(1);
    assert_eq!((read(&shard, "stuck"), private_files(&shard)), (None, 0));

    (2..=3).for_each(|node| seal(&cluster.shard(node), "alone/obstacle", b"the file cannot land"));
    seal(&shard, "alone", LARGE);
    commit(&shard, Batch::new().register("alone").durability(Durability::Committed)).expect("committed");
    let hasty = |batch| shard.within(Duration::from_millis(100)).commit(batch).wait();
    assert_eq!(hasty(Batch::new().register("alone")), Err(ChangeError::OutcomeUnknown));
    for batch in [Batch::new().put("new", LARGE), Batch::new().rename("alone", "new")] {
        assert_eq!(hasty(batch), Err(ChangeError::NoMajority { path: "new".to_owned() }));
    }
    assert_eq!(read(&cluster.shard(2), "new"), None);
    until("only the registered file is missing", || missing(&cluster, 2) == 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_drafts_of_a_silent_node_go_and_its_put_goes_on_when_it_is_back() {
    let cluster = TestCluster::new(3);
    let shard = cluster.shard(1).within(PATIENCE);
    let bytes = vec![7; 200_000];
    let stream = PieceStream::begin(&shard, None).wait().expect("the level is high");
    stream.write(vec![bytes.clone()]).wait().expect("all nodes run");
    until("the others have a draft", || drafts(&cluster, 2) + drafts(&cluster, 3) == 2);
    cluster.cut_off(1);
    until("these are gone", || drafts(&cluster, 2) + drafts(&cluster, 3) == 0);
    cluster.heal();
    shard.put("resumed", stream.content()).wait().expect("node 1 sends its own draft");
    assert_eq!(read(&cluster.shard(2), "resumed"), Some(bytes));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_is_renamed_although_another_one_of_its_entry_cannot_land() {
    let cluster = TestCluster::new(3);
    let shard = cluster.shard(1);
    (2..=3).for_each(|node| seal(&cluster.shard(node), "alone/obstacle", b"the file cannot land"));
    seal(&shard, "alone", LARGE);
    seal(&shard, "sound", &[8; FETCHED_BYTES]);
    commit(&shard, Batch::new().register("alone").register("sound").durability(Durability::Committed))
        .expect("committed");
    until("node 2 has the file", || cluster.shard(2).open_file("sound").wait().is_ok());
    commit(&shard, Batch::new().rename("sound", "moved")).expect("a majority has it");
    let many =
        (0..300).fold(Batch::new().put("small", &LARGE[1..]), |all, to| all.copy("small", to.to_string()));
    commit(&shard, many).expect("the copies do not repeat the content");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_put_outlasts_its_time_out_while_its_bytes_move() {
    let cluster = TestCluster::with(2, |builder| {
        builder.rates(Rates { serve: Some(RATE_BYTES_MIN), ..Rates::default() })
    });
    with_enough_time("the put succeeds", Duration::from_secs(3), |time| {
        let content = vec![7; (3 * time.as_secs() * RATE_BYTES_MIN) as usize];
        cluster.shard(1).within(time).put("large", content).wait().ok()
    });
}
