//! Objects between their entries and their files: who waits for them, who reads them, and what they cost.

use ringway::broken::Broken;
use ringway::{Batch, Durability, Nanos};

use super::scene::{FOR_GOOD, SHARD, check};
use crate::nodes::ledger::file;
use crate::nodes::object_reads::handle;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};
use crate::simulator::{Chance, Fault, OpKind, Rule};

fn counted(kind: OpKind, path: &str) -> Rule {
    Rule::new(Fault::Slow(Nanos(0))).on(kind).path(path).times(u64::MAX)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_steady_puts_take_at_most_14_flushes_each_and_read_fetch_and_sweep_nothing() {
    const PUTS: u64 = 20;
    check(&[], |scene| {
        let nodes = scene.cluster.nodes();
        let floor = scene.floor(scene.leader);
        // A holder fetches if its streams trail, behind a lost packet or in a window that is too small for the load.
        scene.cluster.sim.world().options.net.loss = Chance::NEVER;
        scene.cluster.sim.world().options.net.window = (1 << 20, 1 << 20);
        scene.put()?;
        // Each load has a size, a number of different contents, and the most flushes of a put.
        for (bytes, contents, most) in
            [(128 << 10, PUTS, 14), (128 << 10, 1, 14), (1 << 20, PUTS, 14), (4096, PUTS, 8)]
        {
            scene.mend();
            let rules = [
                counted(OpKind::Sync, "shard-0000"),
                counted(OpKind::Read, "/drafts/"),
                counted(OpKind::Read, "/segments/"),
            ];
            let rules = rules.map(|rule| {
                Vec::from_iter(nodes.iter().map(|node| (*node, scene.cluster.sim.fault(*node, rule.clone()))))
            });
            for number in 0..PUTS {
                let path = format!("{bytes}-{contents}-{number}");
                scene.commit(Batch::new().put(path, content(number % contents, bytes).to_vec()))?;
            }
            scene.cluster.go_on(millis(300))?;
            let [flushes, reads @ ..] = rules.map(|rules| {
                rules.iter().map(|(node, rule)| scene.cluster.sim.hits(*node, *rule)).sum::<u64>()
            });
            eprintln!("{PUTS} puts of {bytes} bytes: {flushes} flushes");
            assert!(flushes <= most * PUTS && reads == [0, 0], "{flushes} flushes, {reads:?} reads");
        }
        scene.expect_no_drafts(&nodes)?;
        assert_eq!(scene.floor(scene.leader), floor);
        Ok(true)
    });
}

#[test]
fn a_landing_waits_for_others_until_a_caller_needs_the_file() {
    check(&[], |scene| {
        let shard = handle(&scene.cluster, scene.writer);
        // A lost packet takes longer than the wait of a landing.
        scene.cluster.sim.world().options.net.loss = Chance::NEVER;
        for round in 0..16 {
            scene.bytes = content(100 + round, if round < 8 { 20_000 } else { 900 }).to_vec();
            let index = scene.put()?.index;
            let object = scene.cluster.answer_of(shard.get("put"))?.expect("it exists");
            assert!(scene.cluster.answer_of(object.read(..))?.as_ref() == Ok(&scene.bytes));
            scene.cluster.go_on(millis(6))?;
            assert!(!scene.has_file(scene.writer), "round {round}");
            let began = scene.cluster.sim.now();
            let cluster = &mut scene.cluster;
            let durable = Batch::new().put("other", round.to_string()).durability(Durability::Landed(3));
            let is_done = match round % 8 {
                0 => cluster.answer_of(shard.admin().chunks("put"))?.is_ok(),
                1 => cluster.answer_of(object.pin())?.is_ok(),
                2 => cluster.answer_of(shard.pin_file("put"))?.is_ok(),
                3 => cluster.answer_of(shard.view_from(index, secs(5)))?.is_ok(),
                4 => cluster.answer_of(shard.wait_installed(index, secs(5)))?.is_ok(),
                5 => cluster.answer_of(shard.commit(Batch::new().copy("put", "copy")))?.is_ok(),
                6 => cluster.answer_of(shard.commit(durable))?.is_ok(),
                _ => cluster.answer_of(shard.admin().sync_member(scene.third, secs(5)))?.is_ok(),
            };
            let took = cluster.sim.now().since(began);
            assert!(is_done && took < millis(30), "round {round}: {took}");
            cluster.go_on(millis(100))?;
            assert!(scene.has_file(scene.third), "round {round}");
        }
        Ok(true)
    });
}

#[test]
fn an_object_whose_stream_trails_is_not_fetched() {
    check(&[], |scene| {
        scene
            .cluster
            .sim
            .fault(scene.third, Rule::new(Fault::Slow(secs(1))).on(OpKind::Write).path("/drafts/"));
        let fetched = scene.cluster.sim.fault(scene.third, counted(OpKind::Write, "/staging/"));
        scene.put()?;
        let has_landed = scene.lands_on(&[scene.third])?;
        assert_eq!(scene.cluster.sim.hits(scene.third, fetched), 0);
        Ok(has_landed)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_draft_that_cannot_land_serves_readers_and_peers() {
    check(&[], |scene| {
        scene.refuse(scene.third, "/staging/");
        scene.put_apart()?;
        scene.cluster.kill(scene.writer, FOR_GOOD);
        scene.cluster.sim.heal();
        for node in [scene.third, scene.leader] {
            let object =
                scene.cluster.answer_of(handle(&scene.cluster, node).get("put"))?.expect("it exists");
            assert!(scene.cluster.answer_of(object.read(..))?.as_ref() == Ok(&scene.bytes));
        }
        scene.cluster.sim.clear_faults(scene.leader);
        Ok(scene.lands_on(&[scene.leader])? && !scene.has_file(scene.third))
    });
}

#[test]
fn a_draft_in_which_a_reader_finds_rot_does_not_land() {
    check(&[], |scene| {
        scene.put()?;
        scene.cluster.go_on(millis(6))?;
        let draft = scene.private(scene.writer, "drafts").concat();
        assert!(scene.cluster.sim.host(scene.writer).disk.rot(&draft, 5000, 1));
        let object =
            scene.cluster.answer_of(handle(&scene.cluster, scene.writer).get("put"))?.expect("it exists");
        assert!(scene.cluster.answer_of(object.read(..))?.as_ref() == Ok(&scene.bytes));
        scene.cluster.go_on(secs(1))?;
        Ok(scene.has_file(scene.writer) && scene.lands_on(&[scene.writer])?)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_version_that_goes_before_it_lands_serves_its_reader_and_enters_the_trash() {
    check(&[Broken::UnlandedVersionDropped], |scene| {
        let shard = handle(&scene.cluster, scene.writer);
        let mut versions = Vec::new();
        for (number, bytes) in (0..).zip([70_000, 70_000, 900, 900, 0]) {
            scene.bytes = content(100 + number, bytes).to_vec();
            let path = number.to_string();
            let label = format!("label {number}");
            scene.commit(Batch::new().put(&*path, scene.bytes.clone()).label("note", &*label))?;
            let object = scene.cluster.answer_of(shard.get(&*path))?.expect("it exists");
            scene.commit(if number % 2 == 0 {
                Batch::new().delete(&*path)
            } else {
                Batch::new().put(&*path, "new")
            })?;
            assert_eq!(scene.cluster.sim.host(scene.writer).disk.file(&file(SHARD, &path)), None);
            scene.cluster.go_on(secs(1))?;
            if scene.cluster.answer_of(object.read(..))?.as_ref() != Ok(&scene.bytes) {
                return Ok(false);
            }
            versions.push((scene.bytes.clone(), label));
        }
        // A new bucket tries its name in this way, which once left a file in the trash.
        scene.commit(Batch::new().put("trial", "never listed").delete("trial"))?;
        scene.cluster.go_on(secs(2))?;
        for node in scene.cluster.nodes() {
            assert!(!scene.has_private(node, "trash", b"never listed"));
            let notes = scene.private(node, "trash").into_iter().find(|path| path.ends_with("/notes"));
            let notes =
                scene.cluster.sim.host(node).disk.file(&notes.expect("it exists")).expect("it is a file");
            for (bytes, label) in &versions {
                let is_kept = scene.has_private(node, "trash", bytes)
                    && String::from_utf8_lossy(&notes).contains(label);
                assert!(is_kept, "node {node}: {label}");
            }
            assert_eq!(
                ["drafts", "pins", "staging"].map(|folder| scene.private(node, folder)).concat(),
                [""; 0]
            );
            assert_eq!(scene.cluster.shard(node, SHARD).expect("it runs").store().drafts.draft_count(), 0);
        }
        Ok(true)
    });
}
