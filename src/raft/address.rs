//! The call by which a member tells another one its own address.

use std::net::SocketAddr;
use std::rc::Rc;

use crate::ids::{Nanos, NodeId};

use super::call::Call;
use super::group::Group;
use super::machine::Machine;
use super::network::CallError;
use super::serve::{Server, text};
use super::types::Member;

/// Callback for the address that a member tells.
pub type OnAddress = Rc<dyn Fn(NodeId, SocketAddr)>;

impl<M: Machine> Group<M> {
    /// Passes the addresses that other members tell to `on_address`.
    pub fn serve_address(&self, on_address: OnAddress) {
        self.server().0.on_address.replace(Some(on_address));
    }

    /// Tells a member this node's address.
    ///
    /// # Errors
    /// `CallError`.
    pub async fn tell_address(
        &self,
        node: NodeId,
        member: &Member,
        address: SocketAddr,
        within: Nanos,
    ) -> Result<(), CallError> {
        self.call_member(node, member, Call::Address, address.to_string().into_bytes(), within)
            .await
            .map(drop)
    }
}

impl<M: Machine> Server<M> {
    /// Takes the address that a peer tells. A peer speaks for itself only.
    pub(super) fn take_address(&self, peer: Option<NodeId>, bytes: &[u8]) -> Result<(), String> {
        let peer = peer.ok_or("only a node has an address")?;
        let address: SocketAddr = std::str::from_utf8(bytes).map_err(text)?.parse().map_err(text)?;
        if let Some(on_address) = &*self.0.on_address.borrow() {
            on_address(peer, address);
        }
        Ok(())
    }
}
