//! Tests of encrypted connections and of access that changes while nodes run. The nodes are processes, and relays
//! record what passes between them.

mod changes;
mod fleet;
mod joins;
mod markers;
mod one_way;
mod relay;
mod unused;
