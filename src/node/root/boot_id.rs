//! Id of the machine's current boot.

use std::fs;

use crate::base::ids::Incarnation;

/// Returns the id of the current boot. Data that was written in an earlier boot, but not synced, may be lost.
pub(crate) fn boot_id() -> [u8; 16] {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    Incarnation::from_hex(&digits).map_or([0; 16], |id| id.0)
}
