//! Table of the requests in flight. It owns all memory that the kernel may still read or write.
//!
//! A flight stays in its slot from before its request is built until after its last completion. Its name contains the
//! number of times that the slot was used. A late completion can therefore never match a newer request
//! (kernel-notes/cancellation.md).

use io_uring::types::OpenHow;

use crate::base::limits::OPERATIONS_IN_FLIGHT_MAX;
use crate::uring::op::Op;

use super::address::Address;

/// Request in flight: the operation, and the memory that the kernel uses beside the operation's own buffer.
pub(super) struct Flight {
    pub(super) token: u64,
    pub(super) op: Op,
    pub(super) kept: Kept,
    /// Whether the kernel has the request, and not a helper thread.
    pub(super) in_kernel: bool,
}

impl Flight {
    fn is_on_disk(&self) -> bool {
        self.in_kernel && !self.op.waits_for_a_peer()
    }
}

/// Memory of a request, at an address that does not change.
pub(super) enum Kept {
    Nothing,
    How(Box<OpenHow>),
    Facts(Box<libc::statx>),
    From(Box<Address>),
    /// Number of bytes that a receive has received so far, and whether it was cancelled.
    Received(usize, bool),
    /// Socket that is being connected, and the address of its peer.
    To(i32, Box<Address>),
}

/// Name of the read of the wake's eventfd. No flight has this name.
pub(super) const WAKE: u64 = u64::MAX;
/// Name of all cancel requests. They own no memory, and their answers are ignored.
pub(super) const CANCEL: u64 = u64::MAX - 1;

struct Slot {
    life: u32,
    flight: Option<Flight>,
}

pub(super) struct Flights {
    slots: Vec<Slot>,
    free: Vec<u32>,
    in_kernel: usize,
    /// Number of flights in the kernel that wait for no peer, and so for a disk.
    on_disk: usize,
}

fn name(index: u32, life: u32) -> u64 {
    u64::from(life) << 32 | u64::from(index)
}

fn index(name: u64) -> usize {
    (name & u64::from(u32::MAX)) as usize
}

impl Flights {
    pub(super) fn new() -> Self {
        Self {
            slots: Vec::with_capacity(OPERATIONS_IN_FLIGHT_MAX),
            free: Vec::with_capacity(OPERATIONS_IN_FLIGHT_MAX),
            in_kernel: 0,
            on_disk: 0,
        }
    }

    /// Adds a flight and returns its name.
    #[inline]
    pub(super) fn insert(&mut self, flight: Flight) -> u64 {
        self.in_kernel += usize::from(flight.in_kernel);
        self.on_disk += usize::from(flight.is_on_disk());
        let place = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot { life: 0, flight: None });
            u32::try_from(self.slots.len() - 1).expect("fewer flights than memory has bytes")
        });
        assert!(place < u32::MAX - 1, "the last two names are not flights'");
        let slot = &mut self.slots[place as usize];
        slot.life = slot.life.wrapping_add(1);
        slot.flight = Some(flight);
        name(place, slot.life)
    }

    /// Returns the flight with that name.
    pub(super) fn get_mut(&mut self, name: u64) -> Option<&mut Flight> {
        let slot = self.slots.get_mut(index(name))?;
        if u64::from(slot.life) == name >> 32 { slot.flight.as_mut() } else { None }
    }

    /// Removes a flight after its last completion.
    #[inline]
    pub(super) fn remove(&mut self, name: u64) -> Option<Flight> {
        let slot = self.slots.get_mut(index(name))?;
        if u64::from(slot.life) != name >> 32 {
            return None;
        }
        let flight = slot.flight.take()?;
        self.free.push((name & u64::from(u32::MAX)) as u32);
        self.in_kernel -= usize::from(flight.in_kernel);
        self.on_disk -= usize::from(flight.is_on_disk());
        Some(flight)
    }

    /// Returns the name under which the kernel knows the core's operation `token`, if the kernel has it.
    pub(super) fn in_kernel_by_token(&self, token: u64) -> Option<u64> {
        let named = (0_u32..).zip(&self.slots);
        let found = named.into_iter().find(|(_, slot)| {
            slot.flight.as_ref().is_some_and(|flight| flight.token == token && flight.in_kernel)
        });
        found.map(|(index, slot)| name(index, slot.life))
    }

    /// Returns the sockets of the zero-copy sends that the kernel still has, on one socket or on all.
    pub(super) fn sends(&self, socket: Option<i32>) -> impl Iterator<Item = i32> {
        let flights = self.slots.iter().filter_map(|slot| slot.flight.as_ref());
        let sends = flights.filter_map(|flight| {
            if let Op::SendZeroCopy { socket, .. } = &flight.op { Some(socket.raw()) } else { None }
        });
        sends.filter(move |raw| socket.is_none_or(|socket| socket == *raw))
    }

    /// Returns the number of flights that the kernel still has.
    pub(super) fn in_kernel(&self) -> usize {
        self.in_kernel
    }

    /// Returns the number of flights that the kernel needs a disk for.
    pub(super) fn on_disk(&self) -> usize {
        self.on_disk
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flight(token: u64) -> Flight {
        Flight { token, op: Op::Close { raw: -1, aside: false }, kept: Kept::Nothing, in_kernel: true }
    }

    #[test]
    fn a_late_completion_never_finds_the_next_operation_of_its_slot() {
        let mut flights = Flights::new();
        let first = flights.insert(flight(1));
        assert!(flights.remove(first).is_some());
        let second = flights.insert(flight(2));
        assert_eq!(index(first), index(second), "the slot is used again");
        assert!(flights.get_mut(first).is_none() && flights.remove(first).is_none());
        assert_eq!(flights.in_kernel_by_token(2), Some(second));
        assert_eq!(flights.in_kernel(), 1);
    }
}
