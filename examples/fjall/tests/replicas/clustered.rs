//! Tests a real storage engine in a cluster: cuts of a fjall database under load are complete on every replica,
//! although one replica is killed.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use ringway::ChangeOptions;

use ringway_fjall_example::cluster::{CLUSTER, Place, SHARD, SLAB_BUFFERS, builder, places, secret};
use ringway_fjall_example::load::Load;
use ringway_fjall_example::source::{Named, Source, compare, landed};

use crate::wait_for_batches;
use support::ports;
use support::wait::{PATIENCE, until};

/// Node that runs as a process.
struct Process(Child);

impl Process {
    fn start(places: &[Place], place: &Place, secret: &Path) -> Self {
        ports::until_free(place.address);
        let home = secret.parent().expect("a directory");
        let config = home.join(format!("node-{}.toml", place.node));
        fs::write(&config, toml(places, place, secret)).expect("written");
        let log = fs::File::options().create(true).append(true).open(config.with_extension("log"));
        let mut command = Command::new(support::binary::program());
        command.args(["node", "--config"]).arg(&config);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.expect("a log"));
        Self(command.spawn().expect("it starts"))
    }

    /// Kills the node with SIGKILL, so that it can neither report nor write anything more.
    fn kill(mut self) {
        assert_eq!(self.0.try_wait().expect("a child"), None, "it ran until now");
        self.0.kill().expect("killed");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Returns the configuration of `cluster::builder` as the text of a file.
fn toml(places: &[Place], place: &Place, secret: &Path) -> String {
    let members: BTreeMap<_, _> = places.iter().map(|other| (other.node, other.address)).collect();
    let members: String =
        members.iter().map(|(node, address)| format!("\"{node}\" = \"{address}\"\n")).collect();
    format!(
        "cluster = \"{CLUSTER}\"\nnode = {}\nroot = {:?}\nlisten = \"{}\"\nsecret_file = {secret:?}\nshards = 1\n\
         [members]\n{members}[segments]\n\"{SHARD}\" = {:?}\n[cores]\nslab_buffers = {SLAB_BUFFERS}\n",
        place.node, place.root, place.address, place.segments
    )
}

fn secret_file(base: &Path, secret: &str) -> PathBuf {
    let path = base.join("secret");
    let file = fs::File::options().create_new(true).write(true).mode(0o600).open(&path);
    std::io::Write::write_all(&mut file.expect("made"), secret.as_bytes()).expect("written");
    path
}

#[test]
fn a_replica_killed_under_load_comes_back_and_every_copy_opens_and_equals_the_source() {
    let base = tempfile::tempdir().expect("a directory");
    let mut places = places(base.path()).expect("ports");
    places.iter_mut().for_each(|place| place.address = ports::address());
    let secret = secret().expect("random bytes");
    let secret_at = secret_file(base.path(), &secret);
    let start = |place: usize| Process::start(&places, &places[place], &secret_at);
    let _second = start(1);
    let third = start(2);
    let first = builder(&places, &places[0], &secret).start().expect("all three are there");

    let live = base.path().join("live");
    let load = Load::new(&live).expect("a database");
    let mut source = Source::new(&live, first.shard(SHARD).expect("the shard")).expect("it runs");
    let mut next = |options: ChangeOptions| {
        wait_for_batches(&load, 60);
        source.cut(&load, options).expect("a committed cut")
    };
    let same = |places: &[Place], cut: &Named| {
        for place in places {
            let keys = compare(&place.segments, cut, &base.path().join("scratch"));
            assert!(keys.expect("the source's keys and values") > 500, "node {}: {}", place.node, cut.name);
        }
    };
    let (last, _third) = load
        .while_writing(|| {
            let whole = next(landed(3, PATIENCE.as_secs()));
            assert!(whole.committed.reached, "{:?}", whole.committed);
            same(&places[1..], &whole);
            // Two nodes commit the next cut. Node 3 is killed at whatever point of its fetch it has reached.
            next(ChangeOptions::default().within(PATIENCE));
            third.kill();
            for _ in 0..4 {
                let without = next(landed(2, PATIENCE.as_secs()));
                assert!(without.committed.reached, "{:?}", without.committed);
                same(&places[1..2], &without);
            }
            let third = start(2);
            for _ in 0..3 {
                next(ChangeOptions::default().within(PATIENCE));
            }
            (next(landed(3, PATIENCE.as_secs())), third)
        })
        .expect("it wrote");
    assert!(last.committed.reached, "node 3 has caught up: {:?}", last.committed);
    same(&places[1..], &last);
    for place in &places[1..] {
        until("old cuts go", || !place.segments.join("cut-0000/version").exists());
    }

    let model = load.close();
    let closed = source.closed(model, landed(3, PATIENCE.as_secs())).expect("committed");
    assert!(closed.committed.reached, "{:?}", closed.committed);
    same(&places[1..], &closed);
    first.shut_down();
}
