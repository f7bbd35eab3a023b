//! Three nodes with one shard, whose keepers crash between two calls, lose their majority, and hand the lease over.

use ringway::admin::duties::LeaseKind;
use ringway::internal::cuts::{At, Disk};
use ringway::{Engine, Nanos, NodeId};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{Shape, three};
use crate::nodes::tails::found;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Crash, Fault, How, Rule, SimOptions};

use super::{Driver, Markers, confirm, finish};

struct Scene {
    cluster: Cluster,
    markers: Markers,
}

impl Scene {
    /// Returns a cluster with its first cut.
    fn new(seed: u64) -> Result<Self, Found> {
        let shape = Shape { shards: 0, has_cuts: true, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        cluster.working = false;
        let mut scene = Self { markers: Markers::new(&cluster, true).expect("the shape has cuts"), cluster };
        confirm(&mut scene, |_| true)?;
        Ok(scene)
    }

    fn go_on(&mut self, length: Nanos, works: bool) -> Result<(), Found> {
        (0..length.0 / millis(4).0).try_for_each(|_| {
            self.cluster.go_on(millis(4))?;
            self.markers.step(&mut self.cluster, works)
        })
    }

    fn strike(&mut self) -> Result<(), Found> {
        let Self { cluster, markers } = self;
        let [any, way, place, skip, length] = [3, 8, 3, 60, 4000].map(|bound| cluster.sim.draw(bound));
        let node = markers.writer().filter(|_| cluster.sim.draw(2) == 0).unwrap_or(NodeId(1 + any));
        let (others, mut reply) = ([1, 2].map(|step| NodeId(1 + (node.0 - 1 + step) % 3)), None);
        tracing::info!(%node, way, length, "an event begins");
        match (way, cluster.host(node).engine()) {
            (0, Some(engine)) => {
                reply = Some(engine.admin().hand_shard_lease_over(
                    markers.shard,
                    LeaseKind::Writer,
                    None,
                    secs(5),
                ))
            }
            (1, _) => cluster.sim.partition(&[node], &others),
            (2, _) => cluster.power_cut(node, millis(length)),
            (3, _) => cluster.kill(node, millis(length)),
            _ => {
                let crash = Crash { how: if way == 4 { How::Kill } else { How::PowerCut }, after: way == 5 };
                let rule =
                    Rule::new(Fault::Crash(crash)).path(["/cuts", "/segments", "/data/0"][place as usize]);
                cluster.sim.fault(node, rule.skip(skip));
            }
        }
        self.go_on(millis(if (1..4).contains(&way) { length } else { 600 }), true)?;
        self.cluster.sim.heal();
        drop(reply);
        Ok(())
    }
}

impl Driver for Scene {
    fn parts(&mut self) -> (&Cluster, &mut Markers) {
        (&self.cluster, &mut self.markers)
    }

    fn until(&mut self, time: Nanos, mut look: impl FnMut(&mut Self) -> Option<Found>) -> Result<(), Found> {
        let end = self.cluster.sim.now().plus(time);
        while let Some(Found { checker, what }) = look(self) {
            if self.cluster.sim.now() > end {
                let problems =
                    Vec::from_iter(self.cluster.hosts.iter().map(|host| host.engine().map(Engine::problems)));
                return Err(found(checker, format!("{what}; {problems:?}")));
            }
            self.go_on(millis(100), false)?;
        }
        Ok(())
    }
}

/// In seed 48, two markers have one size and time. The second one was taken for rot.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_replicas_of_an_engine_with_markers_always_open_and_keep_what_was_confirmed() {
    seeds::campaign(Seeds::two_of((1..=16).chain([48])), |seed| {
        let mut scene = Scene::new(seed)?;
        (0..10).try_for_each(|_| scene.strike())?;
        scene.cluster.nodes().into_iter().for_each(|node| scene.cluster.sim.clear_faults(node));
        scene.go_on(secs(3), false)?;
        finish(&mut scene)?;
        let Markers { engines, confirmed, history, stops, .. } = &scene.markers;
        let (history, counts) = (history.borrow(), (engines.len(), confirmed.len(), stops.completed));
        eprintln!(
            "seed {seed}, {:?}: {} markers, {counts:?} engines, waits and planned stops",
            history.layout,
            history.versions.len()
        );
        Ok(())
    });
}

/// A former writer removed its captured pieces once. A power cut brought them back, and they stayed for ever.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_starts_removes_the_pieces_of_unfinished_cuts() {
    seeds::campaign(Seeds::one_of([1, 2]), |seed| {
        let mut scene = Scene::new(seed)?;
        let (folder, piece) = (At::Private("cuts/captured"), At::Private("cuts/captured/piece"));
        for node in scene.cluster.nodes() {
            scene.cluster.kill(node, millis(100));
            let files = &mut scene.markers.sites[&node].borrow_mut().files;
            let _may_exist = [At::Private("cuts"), folder].map(|at| files.make_folder(at));
            files.append(piece, b"captured").expect("the disk works");
        }
        scene.go_on(secs(10), false)?;
        for (node, site) in &scene.markers.sites {
            assert!(site.borrow().files.inode(piece).is_err(), "node {node} keeps the piece");
        }
        Ok(())
    });
}
