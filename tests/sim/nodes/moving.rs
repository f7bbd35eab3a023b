//! Nodes that move. They get other addresses, one by one or all at once, and their roots are sealed and taken again,
//! while nodes fail. The cluster has to accept writes again, even if configurations have wrong addresses of other
//! nodes.

use std::cell::RefCell;

use ringway::NodeId;
use ringway::internal::{CoreProbe, seal_here};
use ringway::status::GroupId;
use support::seeds::Seeds;

use super::checks::Found;
use super::cluster::Cluster;
use super::history::{History, Struck};
use super::host::{PORT, Shape, three};
use super::seeds;
use super::{millis, secs};

/// Number of seeds in the long tier.
const SEEDS: u64 = 24;

struct Moving {
    history: History,
    /// Number of ports that were given out. No node listens on the earlier ones.
    used: u16,
}

impl Moving {
    fn pick(&self) -> NodeId {
        NodeId(1 + self.history.cluster.sim.draw(self.history.cluster.shape.nodes))
    }

    fn rest(&self, most: u64) -> ringway::Nanos {
        millis(20 + self.history.cluster.sim.draw(most))
    }

    /// Runs until the members have agreed on the address of each node. Nodes that move one by one before that may know
    /// no address of any other node.
    fn are_known(&mut self) -> Result<(), Found> {
        let is_known = |cluster: &mut Cluster| {
            let leader = cluster.leader_of(GroupId::CLUSTER).map(|leader| cluster.host(leader));
            let group = leader.and_then(|leader| leader.probes.borrow().iter().find_map(CoreProbe::cluster));
            let Some(group) = group else { return false };
            let machine = group.machine();
            let state = machine.borrow();
            state.nodes().all(|node| {
                let of = node.record.id;
                node.record.address == cluster.config(of).listen.to_string()
            })
        };
        match self.history.cluster.until(secs(20), is_known)? {
            true => Ok(()),
            false => {
                let leader = self.history.cluster.leader_of(GroupId::CLUSTER);
                let what = format!("{leader:?} does not find a node; {}", self.history.cluster.unsettled());
                Err(Found { checker: "moved", what })
            }
        }
    }

    /// Restarts a node at another address. Only its own configuration has the new address.
    fn change_address(&mut self, node: NodeId) {
        self.used += 1;
        let (port, rest) = (PORT + self.used, self.rest(800));
        self.history.cluster.host_mut(node).ports.insert(node, port);
        self.history.cluster.kill(node, rest);
    }

    /// Restarts all nodes at other addresses. Every configuration has the new addresses.
    fn change_all(&mut self) {
        for node in self.history.cluster.nodes() {
            self.used += 1;
            let port = PORT + self.used;
            for host in &mut self.history.cluster.hosts {
                host.ports.insert(node, port);
            }
        }
        for node in self.history.cluster.nodes() {
            let rest = self.rest(800);
            self.history.cluster.kill(node, rest);
        }
    }

    /// Seals the root of a node, checks that the node refuses to start, and takes the root again.
    fn seal(&mut self, node: NodeId) -> Result<(), Found> {
        for take in [false, true] {
            let cluster = &mut self.history.cluster;
            cluster.power_cut(node, secs(1000));
            cluster.sim.restart(node);
            let (core, config) = (cluster.sim.core(node, 0), cluster.config(node));
            let done = cluster.sim.block_on(&core, async move { seal_here(&config, take).await });
            if let Err(error) = done {
                return Err(Found { checker: "sealed", what: format!("node {node}: {error}") });
            }
            cluster.power_cut(node, millis(10));
            if !take {
                let is_refused = |cluster: &mut Cluster| {
                    let refused = cluster.host(node).refused.as_deref();
                    refused.is_some_and(|why| why.contains("the root is sealed"))
                };
                if !cluster.until(secs(5), is_refused)? {
                    let what = format!("node {node} starts on a sealed root");
                    return Err(Found { checker: "sealed", what });
                }
            }
        }
        Ok(())
    }

    fn event(&mut self) -> Result<&'static str, Found> {
        let node = self.pick();
        let rest = self.rest(500);
        let name = match self.history.cluster.sim.draw(8) {
            0..=2 => {
                self.are_known()?;
                self.change_address(node);
                "one address"
            }
            3 => {
                self.change_all();
                "all addresses"
            }
            4 | 5 => {
                self.seal(node)?;
                "root sealed"
            }
            6 => {
                self.history.cluster.power_cut(node, rest);
                "power cut"
            }
            _ => {
                self.history.cluster.kill(node, rest);
                "killed"
            }
        };
        Ok(name)
    }
}

fn run(seed: u64, struck: &Struck) -> Result<(), Found> {
    let shape = Shape { snapshot_entries: if seed.is_multiple_of(2) { 30 } else { 1000 }, ..three() };
    let mut moving = Moving { history: History::begin(seed, shape)?, used: 0 };
    moving.history.work(millis(300))?;
    for _ in 0..6 {
        let name = moving.event()?;
        *struck.borrow_mut().entry(name).or_default() += 1;
        if std::env::var_os("TELL").is_some() {
            let ports: Vec<_> = moving.history.cluster.hosts.iter().map(|host| &host.ports).collect();
            eprintln!("{} {name}: {ports:?}", moving.history.cluster.sim.now().0 / 1_000_000);
        }
        let length = moving.rest(1500);
        moving.history.work(length)?;
        if moving.history.cluster.sim.draw(2) == 0 {
            moving.history.takes_writes()?;
        }
    }
    moving.history.takes_writes()?;
    moving.history.cluster.settle()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_takes_writes_again_wherever_its_nodes_have_moved() {
    let struck = RefCell::default();
    seeds::campaign(Seeds::one_of(1..=SEEDS), |seed| run(seed, &struck));
    eprintln!("{:?}", struck.borrow());
}
