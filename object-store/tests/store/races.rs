//! Racers on all nodes for one key.

use futures_util::future::join_all;
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutResult, UpdateVersion};

use crate::rotating::{Rotating, three_nodes};
use crate::{SIZES, keys, read};

const RACERS: usize = 32;

/// Lets all racers put, and returns the result of the only winner. Every node must have its tag and its bytes.
async fn race(store: &Rotating, round: usize, mode: PutMode) -> PutResult {
    let (key, creates) = (Path::from(format!("race/{round}")), mode == PutMode::Create);
    // Rounds 0 to 2 have equal bytes, 3 to 5 equal sizes, and round 6 has all sizes.
    let content = |racer: usize| match round % 7 {
        kind @ 0..3 => vec![round as u8; SIZES[kind]],
        kind @ 3..6 => vec![(round + racer) as u8; SIZES[kind - 3]],
        _ => vec![(round + racer) as u8; SIZES[racer / 3 % 3]],
    };
    let puts = (0..RACERS).map(|racer| store.put_opts(&key, content(racer).into(), mode.clone().into()));
    let mut winners = Vec::new();
    for (racer, result) in join_all(puts).await.into_iter().enumerate() {
        match result {
            Ok(put) => winners.push((racer, put)),
            Err(Error::AlreadyExists { .. }) if creates => {}
            Err(Error::Precondition { .. }) if !creates => {}
            Err(error) => panic!("round {round}, racer {racer}: {error}"),
        }
    }
    assert_eq!(winners.len(), 1, "round {round}: {winners:?}");
    let (winner, put) = winners.remove(0);
    for node in &store.nodes {
        let got = node.get(&key).await.unwrap();
        assert_eq!(got.meta.e_tag, put.e_tag, "round {round} at {node}");
        assert!(got.bytes().await.unwrap() == content(winner), "round {round} at {node}: other bytes");
    }
    put
}

async fn races(rounds: usize) {
    let (_cluster, store) = three_nodes();
    for round in 0..rounds {
        let created = race(&store, round, PutMode::Create).await;
        race(&store, round, PutMode::Update(created.into())).await;
    }
    assert_eq!(keys(&store).await.len(), rounds);
}

#[tokio::test]
async fn one_of_32_racers_creates_a_key_and_one_updates_it() {
    races(7).await;
}

#[tokio::test]
#[ignore = "long tier"]
async fn long_one_of_32_racers_wins_1000_times() {
    races(1000).await;
}

/// A copy that is followed by a deletion would have several winners.
#[tokio::test]
async fn one_of_32_racers_renames_a_key() {
    let (_cluster, store) = three_nodes();
    let from = Path::from("from");
    store.put(&from, vec![7; SIZES[1]].into()).await.unwrap();
    let targets: Vec<_> = (0..RACERS).map(|racer| Path::from(racer.to_string())).collect();
    let results = join_all(targets.iter().map(|to| store.rename(&from, to))).await;
    let losers = results.iter().filter(|result| matches!(result, Err(Error::NotFound { .. })));
    assert_eq!(losers.count(), RACERS - 1, "{results:?}");
    let winner = results.iter().position(Result::is_ok).unwrap().to_string();
    assert!(read(&store, &winner).await == vec![7; SIZES[1]]);
    assert_eq!(keys(&store).await, [winner]);
}

#[tokio::test]
async fn a_tag_of_an_earlier_release_still_matches_and_one_with_another_content_does_not() {
    let ((_cluster, store), key) = (three_nodes(), Path::from("key"));
    let tag = store.put(&key, "a".into()).await.unwrap().e_tag.unwrap();
    let id = tag.split_once('-').unwrap().0;
    let update = async |tag: &str| {
        let mode = PutMode::Update(UpdateVersion { e_tag: Some(tag.to_owned()), version: None });
        store.put_opts(&key, "b".into(), mode.into()).await
    };
    assert!(matches!(update(&format!("{id}-{:032}", 0)).await, Err(Error::Precondition { .. })));
    store.get_opts(&key, GetOptions::new().with_if_match(Some(id))).await.unwrap();
    let unchanged = store.get_opts(&key, GetOptions::new().with_if_none_match(Some(id))).await;
    assert!(matches!(unchanged, Err(Error::NotModified { .. })));
    update(id).await.unwrap();
    assert!(matches!(update(id).await, Err(Error::Precondition { .. })));
}
