//! Real clusters for the tests of an embedder. The module needs the feature `testing`.
//!
//! [`TestCluster`] runs its nodes in the test's process, on loopback and in a temporary directory. The test needs no
//! root rights, and may run beside other tests.

mod cluster;
mod faulty_ring;
mod full_disk;
mod port;

pub use cluster::TestCluster;
