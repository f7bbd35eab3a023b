//! Merges the reports of all cores into one status of the node.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::base::config::NodeConfig;
use crate::node::root::identity::Identity;
use crate::shard::types::reply::{NoAnswer, Reply, reply};
use crate::shard::types::status::{
    ConnectionStatus, CoreStatus, GroupStatus, MemberStatus, NodeStatus, ShardStatus,
};
use crate::shard::types::status_counters::RateStatus;

/// State of a core and of everything that it runs.
#[derive(Debug)]
pub(crate) struct CoreReport {
    pub(crate) core: CoreStatus,
    pub(crate) connections: Vec<ConnectionStatus>,
    pub(crate) groups: Vec<GroupStatus>,
    pub(crate) shards: Vec<ShardStatus>,
    pub(crate) members: Vec<MemberStatus>,
    pub(crate) not_ready: Vec<String>,
    /// Rate limits of the node. Only core 0 reports them.
    pub(crate) rates: Vec<RateStatus>,
}

/// Collector of the cores' reports. The last report to arrive completes the status and answers the caller.
pub(crate) struct StatusAggregator {
    gathered: Mutex<Gathered>,
    empty: NodeStatus,
}

struct Gathered {
    reports: Vec<CoreReport>,
    expected: usize,
    tell: Option<Box<dyn FnOnce(NodeStatus) + Send>>,
}

impl StatusAggregator {
    /// Creates a collector for the reports of all cores, and the reply to come. The reply is the part of the merged
    /// status that `part` returns.
    pub(crate) fn new<T: Send + 'static>(
        config: &NodeConfig,
        identity: &Identity,
        address: SocketAddr,
        part: fn(NodeStatus) -> T,
    ) -> (Arc<Self>, Reply<T>) {
        let (replier, waiting) = reply::<T, NoAnswer>();
        let empty = NodeStatus {
            node: config.node.0,
            cluster: config.cluster.to_string(),
            incarnation: identity.incarnation.to_string(),
            address: address.to_string(),
            ..NodeStatus::default()
        };
        let tell = move |status| replier.answer(Ok(part(status)));
        let expected = usize::from(config.cores.count);
        let gathered = Gathered { reports: Vec::new(), expected, tell: Some(Box::new(tell)) };
        (Arc::new(Self { gathered: Mutex::new(gathered), empty }), waiting)
    }

    /// Adds the report of one core.
    pub(crate) fn take(&self, report: CoreReport) {
        let mut gathered = self.gathered.lock();
        gathered.reports.push(report);
        if gathered.reports.len() < gathered.expected {
            return;
        }
        let reports = std::mem::take(&mut gathered.reports);
        if let Some(tell) = gathered.tell.take() {
            tell(self.merge(reports));
        }
    }

    fn merge(&self, mut reports: Vec<CoreReport>) -> NodeStatus {
        reports.sort_by_key(|report| report.core.core);
        let mut status = self.empty.clone();
        let mut members = BTreeMap::<u64, MemberStatus>::new();
        for report in reports {
            status.cores.push(report.core);
            status.groups.extend(report.groups);
            status.shards.extend(report.shards);
            status.connections.extend(report.connections);
            status.not_ready.extend(report.not_ready);
            status.rates.extend(report.rates);
            for member in report.members {
                match members.entry(member.node) {
                    Entry::Vacant(place) => drop(place.insert(member)),
                    Entry::Occupied(mut known) => known.get_mut().seats.extend(member.seats),
                }
            }
        }
        status.members = members.into_values().collect();
        for member in &mut status.members {
            member.seats.sort_by_key(|seat| seat.group);
            member.voter = member.seats.first().is_some_and(|seat| seat.group == 0 && seat.voter);
        }
        status.groups.sort_by_key(|group| group.group);
        status.shards.sort_by_key(|shard| shard.shard);
        status.ready = status.not_ready.is_empty();
        status
    }
}
