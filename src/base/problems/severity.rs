//! Severity of a problem.

use std::fmt;

/// Severity of a [`Problem`](super::Problem). The order is from the least to the most urgent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename_all = "lowercase"))]
pub enum Severity {
    /// Replication works. A person should look at the problem some time, as at files in a quarantine.
    Notice,
    /// The cluster works with fewer copies or votes than it should have, or some work waits.
    Degraded,
    /// Some writes or reads cannot succeed, or an engine runs nowhere.
    Critical,
}

impl Severity {
    /// Every severity, in ascending order.
    pub const ALL: [Self; 3] = [Self::Notice, Self::Degraded, Self::Critical];

    /// Returns the name in JSON and on the command line, such as `notice`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Degraded => "degraded",
            Self::Critical => "critical",
        }
    }

    /// Returns the severity with this name. An unknown name gives [`Degraded`](Self::Degraded).
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self::ALL.into_iter().find(|severity| severity.name() == name).unwrap_or(Self::Degraded)
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for Severity {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Severity {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|name| Self::named(&name))
    }
}
