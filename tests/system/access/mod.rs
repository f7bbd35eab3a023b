//! Tests of encrypted connections and of access that changes while nodes run. The nodes are processes, and relays
//! record what passes between them.

mod certificates;
mod changes;
pub mod fleet;
pub mod issued;
mod joins;
mod markers;
mod one_way;
mod plain;
mod protocols;
mod relay;
mod rights;
mod text_files;
mod unused;
