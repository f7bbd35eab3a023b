//! Metrics of the node's problems.

use ringway::engine::ProblemKind;

use super::family::{Family, Read, gauge};

pub(super) const FAMILIES: &[Family] = &[gauge(
    "ringway_problems",
    "Problems of the node, by kind. `ringway status` names them.",
    Read::Problems(|problems, out| {
        for kind in ProblemKind::ALL {
            let of_kind = problems.iter().filter(|problem| problem.kind == *kind);
            out.put(&[("kind", kind)], of_kind.map(|problem| problem.count).sum());
        }
    }),
)];
