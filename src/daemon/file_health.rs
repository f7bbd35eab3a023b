//! Section `health` of the configuration: the silence of a member.

use std::path::Path;

use ringway::engine::HealthRules;
use ringway::ids::Nanos;
use serde::{Deserialize, Serialize};

use super::file::FileError;
use super::units;

#[derive(Deserialize, Serialize, Debug, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct HealthPart {
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) unhealthy_millis: Option<u64>,
    #[serde(default, deserialize_with = "units::millis")]
    pub(crate) dead_millis: Option<u64>,
}

impl HealthPart {
    /// Returns the thresholds, of which the second one has to be longer.
    pub(super) fn rules(&self, path: &Path) -> Result<HealthRules, FileError> {
        let usual = HealthRules::default();
        let unhealthy_after = self.unhealthy_millis.map_or(usual.unhealthy_after, Nanos::from_millis);
        let dead_after = self.dead_millis.map_or(usual.dead_after, Nanos::from_millis);
        if unhealthy_after.0 > 0 && unhealthy_after < dead_after {
            return Ok(HealthRules { unhealthy_after, dead_after });
        }
        let given = format!("{} ms", dead_after.0 / 1_000_000);
        let wanted = "longer than health.unhealthy_millis, which is more than 0";
        Err(FileError::Value { path: path.to_owned(), key: "health.dead_millis", given, wanted })
    }
}
