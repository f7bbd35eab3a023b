//! Connects a core with the other cores of its node, and with other nodes.

use std::collections::BTreeSet;
use std::rc::Rc;

use crate::base::broken::{self, Broken};
use crate::base::config::CONGESTION_AUTO;
use crate::base::ids::ShardId;
use crate::base::limits::LEND_CORES_MAX;
use crate::net::transfer::{HelpRequest, Helpers, LocalShards};
use crate::net::transport::{Caps, Transport, TransportOptions};
use crate::node::root::identity::Identity;
use crate::node::state::admission::PeerAdmission;
use crate::node::state::core_parts::{CoreParts, congestion};
use crate::node::state::request::Request;
use crate::node::state::test_hooks::Hooks;
use crate::shard::StreamCores;
use crate::state::cluster::Lineage;
use crate::uring::{Core, Priority, SendError, SocketOptions};

/// Size from which on the stream of a put runs on another core. It then takes about twenty messages between the two.
const STREAM_BESIDE_BYTES_MIN: u64 = 512 << 10;

/// Returns the transport of a core.
pub(crate) fn transport(
    parts: &CoreParts,
    identity: &Identity,
    lineage: &Lineage,
    admission: &Rc<PeerAdmission>,
    hooks: &Hooks,
) -> Transport {
    let config = &parts.config;
    let on_wire = match broken::is(Broken::GenerationUnmarked) {
        true => config.cluster,
        false => lineage.wire_id(config.cluster),
    };
    let mut options =
        TransportOptions::new(Some(on_wire), Some(config.node), identity.incarnation, parts.secrets.clone());
    options.core_index = parts.index;
    options.protocol = hooks.supported_level().protocol();
    options.core_count = config.cores.count;
    options.caps = Caps::of_node(config.cores.count, config.shards, Core::current().descriptors_max());
    options.socket = SocketOptions { congestion: congestion(config) };
    options.suits_distance = config.transfer.congestion == Some(CONGESTION_AUTO);
    let noting = Rc::clone(admission);
    let admission = Rc::clone(admission);
    options.other_life = Rc::new(move |peer, address| noting.found_other_life(peer, address));
    options.admit = Rc::new(move |peer| admission.admit(peer));
    let cores = parts.cores.clone();
    options.carry = Some(Rc::new(move |core, hand_over| {
        match cores[usize::from(core)].try_send(Request::HandOver(hand_over)) {
            Ok(()) => Ok(()),
            Err(SendError::Full(back) | SendError::Closed(back)) => {
                let Request::HandOver(hand_over) = back else {
                    unreachable!("the mailbox gives back what it was given")
                };
                Err(hand_over)
            }
        }
    }));
    Transport::new(options)
}

/// Returns the node's other cores, which help to fetch large segments, or `None` if the node has a single core.
pub(crate) fn helpers(parts: &CoreParts) -> Option<Rc<Helpers>> {
    let cores = parts.cores.clone();
    let own = parts.index;
    let others = parts.config.cores.count - 1;
    let ask = move |place: u32, loan: Box<HelpRequest>| {
        let core = (usize::from(own) + 1 + place as usize) % cores.len();
        if let Err(SendError::Full(_) | SendError::Closed(_)) = cores[core].try_send(Request::Lend(loan)) {
            tracing::debug!(core, "another core has no time to be asked for help");
        }
    };
    (others > 0).then(|| Rc::new(Helpers::new(others, ask)))
}

/// Returns the cores that run the streams of a shard's large puts: those that help with its fetches too.
pub(crate) fn stream_cores(parts: &CoreParts) -> StreamCores {
    let cores = parts.cores.clone();
    let own = usize::from(parts.index);
    let others = (parts.config.cores.count - 1).min(LEND_CORES_MAX);
    // The simulator's contents are small.
    let bytes_min = if parts.is_simulated() { 0 } else { STREAM_BESIDE_BYTES_MIN };
    StreamCores::new(others.into(), bytes_min, move |place, order| {
        let request = Request::call(|node| {
            let propose = order(&node.shards.stream_helper, &node.transport);
            drop(Core::current().spawn(Priority::Bulk, propose));
        });
        // The shard's own core runs a stream that another one has no time for.
        drop(cores[(own + 1 + place) % cores.len()].try_send(request));
    })
}

/// Returns the cores that run the node's other shards. The shard's own core is among them if it runs another shard,
/// too.
pub(crate) fn neighbours(parts: &CoreParts, id: ShardId) -> LocalShards {
    let config = &parts.config;
    let others = (0..config.shards).map(ShardId).filter(|other| *other != id);
    let on: BTreeSet<u16> = others.map(|other| config.core_of(other.group())).collect();
    let cores = parts.cores.clone();
    LocalShards::new(on.into_iter().collect(), move |core, inquiry| {
        if cores[usize::from(core)].try_send(Request::Inquire(inquiry)).is_err() {
            tracing::debug!(core, "another core has no time to say what its shards hold");
        }
    })
}
