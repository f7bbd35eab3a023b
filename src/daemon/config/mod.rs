//! Configuration file of a node. `file` has its keys, and `load` checks them with the help of the other modules.

pub(super) mod changeable;
pub(super) mod file;
pub(super) mod load;
mod members;
mod owner;
mod register;
pub(super) mod s3;
#[cfg(test)]
mod tests;
mod unused;
