//! Rule by which a node with an empty data root may found a cluster.

use crate::node::root::permit::Permit;

/// Rule by which a node founds. Several first members vouch for each other. A sole one needs another safeguard against
/// a second founding after a lost disk.
#[derive(Clone, Debug)]
pub(crate) enum Founding {
    /// The node founds once all first members answer, and none knows a cluster.
    Together,
    /// The node founds whenever its root is empty. So its cluster must never have another member.
    Alone,
    /// The node is the sole first member, and spends this permit.
    ByPermit(Permit),
    /// The node only finds a cluster.
    Never,
}

impl Founding {
    /// Returns the rule for a node that was described with this one, and names this number of first members.
    pub(crate) fn with_members(self, count: usize) -> Self {
        match self {
            Self::Together if count == 1 => Self::Alone,
            Self::ByPermit(_) if count > 1 => Self::Together,
            Self::Together | Self::Alone | Self::ByPermit(_) | Self::Never => self,
        }
    }

    pub(crate) fn is_alone(&self) -> bool {
        matches!(self, Self::Alone)
    }

    /// Returns the steps that give a node with this rule a cluster.
    pub(crate) fn remedy(&self) -> &'static str {
        match self {
            Self::Together | Self::Alone => "start the other members, and one node with `--bootstrap`",
            Self::ByPermit(_) => {
                "if this node has lost its disk, mount that or start the other members. Only if no cluster exists, \
                 as after an interrupted first start, run `ringway config permit --config FILE`, and run the node \
                 with `--bootstrap`"
            }
            Self::Never => "start the other members, because with `never_found` this node founds no cluster",
        }
    }
}
