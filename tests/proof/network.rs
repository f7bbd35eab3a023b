//! Network of the nodes. Each node has a namespace, and the driver's namespace routes or drops their packets.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::host::{live, run, tool};
use crate::notes::NODES;

const PORT: u16 = 7400;
pub const S3_PORT: u16 = 7402;

/// Returns the address of a node.
pub fn address(node: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, node as u8, 2], PORT))
}

/// Brings up the loopback of the driver's namespace, with 100 Mbit/s to each of these ports and as much from it.
pub fn slow_down_loopback(ports: impl Iterator<Item = u16>) {
    run(&mut tool("ip link set lo up"));
    run(&mut tool("tc qdisc add dev lo root handle 1: htb"));
    let links = ports.flat_map(|port| [format!("dport {port}"), format!("sport {port}")]);
    for (class, link) in (1..).zip(links) {
        run(&mut tool(&format!("tc class add dev lo parent 1: classid 1:{class} htb rate 100mbit")));
        run(tool("tc filter add dev lo parent 1: protocol ip u32 match ip")
            .args(format!("{link} 0xffff flowid 1:{class}").split(' ')));
    }
}

/// Router between the nodes.
pub struct Network {
    live: PathBuf,
    /// Number of rules that drop packets. Their priorities count from 1.
    rules: u32,
}

impl Network {
    /// Creates the namespaces and connects them.
    pub fn new(dir: &Path) -> Self {
        let network = Self { live: live(dir), rules: 0 };
        fs::write("/proc/sys/net/ipv4/ip_forward", "1").expect("the driver's namespace");
        for node in NODES {
            let namespace = network.namespace(node);
            File::create(&namespace).expect("a mount point");
            run(tool("unshare").arg(format!("--net={}", namespace.display())).arg("true"));
            run(tool(&format!("ip link add to{node} up type veth peer name eth0 netns")).arg(&namespace));
            run(&mut tool(&format!("ip address add 10.0.{node}.1/24 dev to{node}")));
            let inside = format!(
                "ip link set lo up && ip link set eth0 up && ip address add 10.0.{node}.2/24 dev eth0 && \
                 ip route add default via 10.0.{node}.1"
            );
            let [enter, namespace] = network.enter(node);
            run(tool(&enter).args([&namespace, "sh", "-c", &inside]));
        }
        network
    }

    /// Drops the packets from one node to another, without a message to either.
    pub fn drop_packets(&mut self, from: usize, to: usize) {
        self.add_rule(from, to, "");
    }

    /// Drops the packets of the connections that one node opens to another. The other node can still dial.
    pub fn drop_dials(&mut self, from: usize, to: usize) {
        self.add_rule(from, to, &format!("dport {PORT}-{S3_PORT} "));
    }

    /// Lets all packets pass.
    pub fn heal(&mut self) {
        for rule in 1..=std::mem::take(&mut self.rules) {
            run(&mut tool(&format!("ip rule delete priority {rule}")));
        }
    }

    /// Returns the words before a command that runs in the namespace of a node.
    pub fn enter(&self, node: usize) -> [String; 2] {
        ["nsenter".to_owned(), format!("--net={}", self.namespace(node).display())]
    }

    fn add_rule(&mut self, from: usize, to: usize, more: &str) {
        self.rules += 1;
        let (rule, from, to) = (self.rules, address(from).ip(), address(to).ip());
        run(&mut tool(&format!("ip rule add priority {rule} from {from} to {to} {more}blackhole")));
    }

    fn namespace(&self, node: usize) -> PathBuf {
        self.live.join(format!("network-{node}"))
    }
}

impl Drop for Network {
    /// Frees the names and the addresses for the next cluster.
    fn drop(&mut self) {
        self.heal();
        NODES.iter().for_each(|node| run(&mut tool(&format!("ip link delete to{node}"))));
    }
}
