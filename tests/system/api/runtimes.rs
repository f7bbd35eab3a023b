//! Makes the same calls from tokio, from another executor, and from threads without one. Handles also move between
//! threads.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use ringway::admin::directory::DirectoryAdapter;
use ringway::admin::guest::GuestCore;
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::testing::TestCluster;
use ringway::{
    Builder, ChangeError, Durability, Engine, Log, NewSegment, NoAnswer, Object, Reply, Segment, Shard,
    Upload, block_on,
};

use crate::calls::ShortCalls;
use crate::nodes::{patient, seal};
use support::wait::PATIENCE;

/// Does the typical work of an embedder in any runtime.
async fn work(engine: Engine, shard: Shard, name: String) {
    let cursor = shard.events_now().await.expect("it runs");
    seal(&shard, &name, name.as_bytes());
    let done =
        shard.register(NewSegment::at(&name), patient(Durability::LandedQuorum)).await.expect("committed");
    shard.wait_installed(done.index, PATIENCE).await.expect("here");
    let segment = shard.open_file(&name).await.expect("here");
    assert_eq!((segment.id, segment.bytes), (done.segments[0], name.len() as u64));
    assert!(!shard.next_events(cursor).await.expect("no gap").is_empty());
    assert!(!engine.status().await.expect("it runs").shards.is_empty());
    assert_eq!(engine.admin().members().await.expect("it runs").len(), 1);
    shard.delete(name, "done", patient(Durability::Committed)).await.expect("committed");
}

#[test]
fn the_api_works_from_tokio_with_open_and_shutdown_on_blocking_threads() {
    let nodes = TestCluster::unfounded(1, 1);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(async {
        let builder = nodes.builder(1);
        let opened = tokio::task::spawn_blocking(move || builder.open()).await.expect("no panic");
        let engine = opened.expect("it opens");
        engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).await.expect("founded");
        let shard = engine.shards().next().expect("one");
        let tasks: Vec<_> = (0..8)
            .map(|task| tokio::spawn(work(engine.clone(), shard.clone(), format!("tokio/{task}"))))
            .collect();
        for task in tasks {
            task.await.expect("no panic");
        }
        // A future that is dropped halfway must not disturb later calls.
        let now = shard.events_now().await.expect("it runs");
        let given_up = tokio::time::timeout(Duration::from_millis(10), shard.next_events(now)).await;
        assert!(given_up.is_err(), "nothing happened in that time");
        tokio::task::spawn_blocking(move || engine.shut_down()).await.expect("no panic");
        assert_eq!(shard.events_now().await, Err(NoAnswer::Stopped));
    });
}

#[test]
fn the_api_works_from_a_foreign_executor() {
    let nodes = TestCluster::new(1);
    pollster::block_on(work(nodes.engine(1).clone(), nodes.shard(1), "pollster".to_owned()));
}

#[test]
fn the_api_works_from_threads_without_a_runtime() {
    let nodes = TestCluster::new(1);
    let threads: Vec<_> = (0..4)
        .map(|thread| {
            let (engine, shard) = (nodes.engine(1).clone(), nodes.shard(1));
            std::thread::spawn(move || block_on(work(engine, shard, format!("thread-{thread}"))))
        })
        .collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
}

#[test]
fn handles_and_replies_go_from_thread_to_thread() {
    fn sent<T: Send + 'static>() {}
    fn shared<T: Send + Sync + Clone + 'static>() {}
    shared::<Engine>();
    shared::<Shard>();
    shared::<ringway::CheckedFile>();
    sent::<Builder>();
    sent::<GuestCore>();
    sent::<Segment>();
    sent::<DirectoryAdapter>();
    sent::<Reply<u64, ChangeError>>();
}

#[test]
fn handles_and_replies_cross_catch_unwind() {
    fn unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}
    unwind_safe::<Engine>();
    unwind_safe::<Shard>();
    unwind_safe::<Object>();
    unwind_safe::<ringway::CheckedFile>();
    unwind_safe::<Upload>();
    unwind_safe::<Log>();
    unwind_safe::<Reply<u64, ChangeError>>();
}
