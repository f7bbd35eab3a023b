//! Tests a source that lists malicious paths, and a destination whose links lead elsewhere.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::{lchown, symlink};
use std::path::Path;
use std::sync::mpsc;
use std::time::Instant;

use ringway::admin::copy::PullError;
use ringway::auth::{Secret, SecretSet};
use ringway::limits::CHUNK_BYTES;
use ringway::status::{GroupId, Incarnation};
use ringway::transport::{Peer, RefusedCode, Transport, TransportOptions};
use ringway::uring::{Core, KernelOptions, KernelRing, Priority, Turn};
use ringway::wire::{Body, Class, Cursor, FetchRefused, ListReply, Purpose, Refusal};
use ringway::{ClusterId, Nanos, NodeId};

use crate::bad_input::tools::pulled;
use crate::disk::Disk;
use crate::processes::finish;
use crate::pull::rig::Rig;
use support::background::Background;
use support::binary::{content, errors, files, pull, refused, secret, write};
use support::wait::PATIENCE;

/// Answer to each list request, counted from 1: a page and the cursor of the next one, which is empty after the last.
/// `None` refuses the request.
type Answers = Box<dyn Fn(u64) -> Option<(Vec<u8>, Vec<u8>)> + Send>;

/// Returns a page that lists files with these paths and sizes.
fn page(files: &[(&[u8], u64)]) -> Vec<u8> {
    let mut page = [u32::MAX, 1, 1, 0].map(u32::to_le_bytes).concat();
    for (path, bytes) in files {
        page.push(3);
        page.extend_from_slice(&u32::try_from(path.len()).expect("short").to_le_bytes());
        page.extend_from_slice(path);
        page.extend_from_slice(&bytes.to_le_bytes());
        page.extend_from_slice(&[7; 32]);
        // The mode and the time.
        page.extend_from_slice(&[0; 20]);
    }
    page
}

/// Source with the right secret that sends any page, valid or not.
struct Liar {
    address: SocketAddr,
    _thread: Background<()>,
}

impl Liar {
    /// Starts a source that lists one path.
    fn start(secret: &Path, path: &[u8], bytes: u64) -> Self {
        let page = page(&[(path, bytes)]);
        Self::answering(secret, Box::new(move |_| Some((page.clone(), Vec::new()))))
    }

    fn answering(secret: &Path, answers: Answers) -> Self {
        let text = fs::read(secret).expect("ours");
        let (tell, told) = mpsc::channel();
        let thread = Background::start(move |goes_on| {
            let ring = KernelRing::open(KernelOptions::default()).expect("io_uring");
            let core = Core::new(Box::new(ring), 8, CHUNK_BYTES);
            drop(core.spawn(Priority::Urgent, lie(text, answers, tell)));
            while goes_on() {
                if let Turn::Park(_) = core.turn() {
                    core.park(Some(core.now().plus(Nanos::from_millis(10))));
                }
            }
            core.shut_down();
        });
        let address = told.recv_timeout(PATIENCE).expect("it listens");
        Self { address, _thread: thread }
    }
}

async fn lie(secret: Vec<u8>, answers: Answers, tell: mpsc::Sender<SocketAddr>) {
    let secrets = SecretSet::new(Secret::parse(&secret).expect("a secret"), None);
    let cluster = ClusterId(*b"ringway-point-v1");
    let life = Incarnation([3; 16]);
    let transport = Transport::new(TransportOptions::new(Some(cluster), Some(NodeId(1)), life, secrets));
    let mut incoming = transport.incoming();
    let address = transport.listen(SocketAddr::from(([127, 0, 0, 1], 0))).await.expect("loopback");
    tell.send(address).expect("the test waits");
    while let Some(next) = incoming.receive().await {
        let (mut stream, mut place) = (next.stream, 0_u64);
        while let Ok(message) = stream.receive().await {
            let Ok(Body::ListPage(page_request)) = message.decode() else { break };
            place += 1;
            let request = page_request.request;
            let sent = match answers(place) {
                Some((page, next)) => {
                    let (end, cursor) = (next.is_empty(), [&[0xff, 3][..], &next].concat());
                    let next = Cursor(if end { &[] } else { &cursor });
                    stream.send(ListReply { request, end, entries: &page, next }).await
                }
                None => stream.send(FetchRefused { request, code: Refusal::NotHere }).await,
            };
            if sent.is_err() {
                break;
            }
        }
    }
}

#[test]
fn a_listed_path_that_leads_out_of_the_destination_is_refused_and_nothing_is_written() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = secret(dir.path(), "secret");
    let long = vec![b'a'; 256];
    let paths: [&[u8]; 11] = [
        b"../escaped",
        b"a/../../escaped",
        b"/etc/escaped",
        b"./here",
        b"a//b",
        b".ringway/inventory",
        b".ringway",
        b"nul\0byte",
        b"new\nline",
        b"not utf-8 \xff",
        &long,
    ];
    for (number, path) in paths.into_iter().enumerate() {
        let dest = dir.path().join(format!("below/dest-{number}"));
        let liar = Liar::start(&secret, path, 5);
        refused(&finish(&mut pull(liar.address, &dest, &secret, &[])), 1, "the source lists the path");
        assert!(!dest.exists(), "{:?}", files(&dest));
    }
    let liar = Liar::start(&secret, b"huge", u64::MAX);
    let dest = dir.path().join("below/huge");
    refused(&finish(&mut pull(liar.address, &dest, &secret, &[])), 1, "the source lists a file of");
    assert!(!dir.path().join("escaped").exists() && !dir.path().join("below/escaped").exists());
    assert!(!Path::new("/etc/escaped").exists());
}

/// Regression test: the pull requested one page after another forever.
#[test]
fn a_list_of_empty_pages_without_an_end_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = secret(dir.path(), "secret");
    let empty = |place: u64| Some((page(&[]), place.to_be_bytes().to_vec()));
    let liar = Liar::answering(&secret, Box::new(empty));
    let output = finish(&mut pull(liar.address, &dir.path().join("dest"), &secret, &[]));
    refused(&output, 1, "the source's list has no end");
}

#[test]
fn a_source_of_an_early_release_is_refused_by_its_version() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = secret(dir.path(), "secret");
    let source = Liar::answering(&secret, Box::new(|_| Some((vec![0; 4], Vec::new()))));
    let dest = dir.path().join("dest");
    refused(
        &finish(&mut pull(source.address, &dest, &secret, &[])),
        1,
        "older than 0.1.19; upgrade ringway there",
    );
    assert!(!dest.exists());
}

#[test]
fn every_kind_of_impossible_list_is_a_listing_error() {
    fn liar(secret: &Path, answers: impl Fn(u64) -> Option<(Vec<u8>, Vec<u8>)> + Send + 'static) -> Liar {
        Liar::answering(secret, Box::new(answers))
    }
    let dir = tempfile::tempdir().expect("a directory");
    let secret = secret(dir.path(), "secret");
    let last = |page: Vec<u8>| move |_| Some((page.clone(), Vec::new()));
    let name = |place: u64| format!("{place:03}");
    let cases = [
        (Liar::start(&secret, b"a/../b", 5), "lists the path"),
        (Liar::start(&secret, b"huge", (1 << 40) + 1), "a file of 1099511627777 bytes"),
        (liar(&secret, last(vec![1, 2])), "does not decode"),
        (liar(&secret, last(page(&[(b"b", 1), (b"a", 1)]))), "behind a path that follows it"),
        (
            liar(&secret, |place| Some((page(&[(b"a", 1)]), vec![place as u8]))),
            "behind a path that follows it",
        ),
        (liar(&secret, |place| Some((page(&[]), vec![place as u8]))), "has no end"),
        (liar(&secret, move |place| Some((page(&[(name(place).as_bytes(), 1)]), vec![9]))), "goes round"),
        (liar(&secret, |_| None), "something else"),
    ];
    for (number, (liar, words)) in cases.into_iter().enumerate() {
        let dest = dir.path().join(format!("dest-{number}"));
        match pulled(liar.address, &dest, &secret) {
            Err(PullError::List { why }) => assert!(why.contains(words), "{words:?} is not in: {why}"),
            other => panic!("{words:?}: {other:?}"),
        }
        assert!(!dest.exists(), "{words}: {:?}", files(&dest));
    }
}

/// Regression test: a client with the secret could claim to be any number of nodes, each with its own limits.
#[test]
fn a_served_directory_admits_pullers_and_refuses_nodes() {
    let rig = Rig::new();
    write(&rig.source, "file", &content(1, 3000));
    let (_serve, address) = rig.serve();
    let refusal = |node: Option<NodeId>| {
        let ring = KernelRing::open(KernelOptions::default()).expect("io_uring");
        let core = Core::new(Box::new(ring), 8, CHUNK_BYTES);
        let secrets =
            SecretSet::new(Secret::parse(&fs::read(&rig.secret).expect("ours")).expect("one"), None);
        let (told, answer) = mpsc::channel();
        drop(core.spawn(Priority::Urgent, async move {
            let cluster = Some(ClusterId(*b"ringway-point-v1"));
            let transport =
                Transport::new(TransportOptions::new(cluster, node, Incarnation([3; 16]), secrets));
            let peer = Peer { node: Some(NodeId(1)), address };
            let opened = transport.open_stream(peer, GroupId(0), Class::Bulk, Purpose::Transfer).await;
            told.send(opened.map(drop).map_err(|error| error.refusal())).expect("the test waits");
        }));
        let begun = Instant::now();
        let answer = loop {
            if let Turn::Park(_) = core.turn() {
                core.park(Some(core.now().plus(Nanos::from_millis(10))));
            }
            match answer.try_recv() {
                Ok(answer) => break answer,
                Err(_) => assert!(begun.elapsed() < PATIENCE, "it neither opens nor refuses"),
            }
        };
        core.shut_down();
        answer
    };
    assert_eq!(refusal(Some(NodeId(7))), Err(Some(RefusedCode::Role)));
    assert_eq!(refusal(None), Ok(()));
}

/// Links that belong to the user of the pull may lead to other disks. Links of other users could lead anywhere.
#[test]
fn a_link_of_another_user_in_the_destination_is_not_followed_out_of_it() {
    let rig = Rig::new();
    let outside = rig.dir.path().join("outside");
    for path in ["linked/file", "plain/file", "linked-file"] {
        write(&rig.source, path, &content(1, 3000));
    }
    fs::create_dir_all(&outside).expect("made");
    fs::create_dir_all(&rig.dest).expect("made");
    write(rig.dir.path(), "target", b"not ours");
    symlink(&outside, rig.dest.join("linked")).expect("made");
    symlink(rig.dir.path().join("target"), rig.dest.join("linked-file")).expect("made");
    let (_serve, address) = rig.serve();
    if lchown(rig.dest.join("linked"), Some(4321), None).is_ok() {
        refused(&finish(&mut rig.command(address, &[])), 1, "dest/linked: the link belongs to user 4321");
        assert!(fs::read_dir(&outside).expect("readable").next().is_none(), "nothing outside");
    } else {
        support::skip("only root can give a link away");
        fs::remove_file(rig.dest.join("linked")).expect("ours");
        finish(&mut rig.command(address, &[]));
    }
    assert_eq!(fs::read(rig.dir.path().join("target")).expect("there"), b"not ours");
    assert_eq!(fs::read(rig.dest.join("plain/file")).expect("what could be had is there"), content(1, 3000));
}

#[test]
fn a_destination_that_is_a_file_or_cannot_be_written_is_named() {
    let rig = Rig::new();
    write(&rig.source, "file", &content(1, 3000));
    write(rig.dir.path(), "plain", b"a file");
    let (_serve, address) = rig.serve();
    let into = |dest: &Path| finish(&mut pull(address, dest, &rig.secret, &[]));
    refused(&into(&rig.dir.path().join("plain")), 1, "plain");
    refused(&into(&rig.dir.path().join("plain/below")), 1, "plain/below");
    refused(&into(Path::new("/proc/ringway")), 1, "/proc/ringway");
    assert_eq!(fs::read(rig.dir.path().join("plain")).expect("there"), b"a file");
    let Some(disk) = Disk::mount(&rig.dest, 8) else { return };
    disk.read_only();
    let output = into(&rig.dest);
    refused(&output, 1, "dest");
    assert!(errors(&output).contains("ead-only"), "{}", errors(&output));
}
