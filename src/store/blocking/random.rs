//! Random secrets and ids, from the kernel.

use ring::rand::{SecureRandom, SystemRandom};

use crate::base::ids::ClusterId;

/// Returns a new random secret for a cluster, as `ringway secret new` writes it. Every node gets the same one.
#[must_use]
pub fn new_secret() -> String {
    hex::encode(random::<32>())
}

/// Returns a new random id for a cluster. Every node gets the same one.
#[must_use]
pub fn new_cluster_id() -> ClusterId {
    ClusterId(random())
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("getrandom(2) gives bytes once the system is up");
    bytes
}
