//! Finds threads of the daemon and of S3 that are no `Job`. Nothing would stop them, join them, or log their panics.

use crate::source::{Source, inline_modules, words};
use crate::{none, product};

const FOLDERS: [&str; 2] = ["src/daemon/", "src/s3/"];
/// Files whose threads are no background jobs, each with the reason.
const EXCEPTIONS: [(&str, &str); 3] = [
    ("src/daemon/host.rs", "its threads are the cores of the node"),
    ("src/daemon/node/handle.rs", "its thread owns the jobs, and passes a panic on to the caller"),
    ("src/daemon/admin/elsewhere.rs", "its threads are the named, scoped workers of one job"),
];

/// Returns the places at which a file starts a thread by itself, outside of its tests.
fn raw_threads(source: &Source) -> Vec<String> {
    let code = &source.code;
    let in_lists = words(code, "thread::{").filter(|at| {
        let list = code[*at..].split('}').next().unwrap_or_default();
        words(list, "Builder").chain(words(list, "spawn")).next().is_some()
    });
    let places = words(code, "thread::Builder").chain(words(code, "thread::spawn")).chain(in_lists);
    let is_product = |at: &usize| !source.path.ends_with("tests.rs") && inline_modules(code, *at) == 0;
    let what = "a background thread is a `base::job::Job`";
    places.filter(is_product).map(|at| source.finding(at, what)).collect()
}

#[test]
fn background_threads_of_the_daemon_and_of_s3_are_jobs() {
    let mut sources = product();
    sources.retain(|source| FOLDERS.iter().any(|folder| source.path.starts_with(folder)));
    for (path, reason) in EXCEPTIONS {
        let is_needed = sources.iter().any(|source| source.path == path && !raw_threads(source).is_empty());
        assert!(is_needed, "{path} no longer needs its exception: {reason}");
        sources.retain(|source| source.path != path);
    }
    none(sources.iter().flat_map(raw_threads));
}

#[test]
fn a_raw_thread_is_found() {
    let found = |text: &str| raw_threads(&Source::new("src/s3/a.rs", text)).len();
    assert_eq!(found("thread::spawn(a); std::thread::Builder::new();"), 2);
    assert_eq!(found("use std::thread::{self, Builder};"), 1);
    assert_eq!(found("use std::thread::{self, Thread}; Builder::new(); Job::spawn(a); thread::scope(b);"), 0);
    assert_eq!(found("mod tests { fn f() { thread::spawn(a); } }"), 0);
}
