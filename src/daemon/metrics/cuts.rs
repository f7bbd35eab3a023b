//! Metrics of the directories that are replicated as cuts.

use super::family::{Family, Read, gauge};

pub(super) const FAMILIES: &[Family] = &[
    gauge(
        "ringway_cut_writer",
        "1 if this node makes the cuts.",
        Read::Cuts(|cuts| Some(cuts.is_writer.into())),
    ),
    gauge(
        "ringway_cut_last",
        "Number of the last cut; 0 without one.",
        Read::Cuts(|cuts| cuts.last.or(Some(0))),
    ),
    gauge(
        "ringway_cut_landed",
        "Number of the cut that the directory has; 0 without one.",
        Read::Cuts(|cuts| cuts.landed.or(Some(0))),
    ),
    gauge("ringway_cut_age_seconds", "Age of the last cut.", Read::Cuts(|cuts| cuts.last_age_millis))
        .in_parts(1000),
    gauge(
        "ringway_uncut_age_seconds",
        "Age of the engine's oldest commit that is in no cut; 0 without one.",
        Read::Cuts(|cuts| cuts.uncut_age_millis.or(Some(0))),
    )
    .in_parts(1000),
    gauge(
        "ringway_kept_cuts",
        "Cuts that are kept after a large loss; 0 unless this node makes the cuts.",
        Read::Cuts(|cuts| cuts.kept_cuts.or(Some(0))),
    ),
    gauge(
        "ringway_kept_cut_bytes",
        "Size of the files that the kept cuts have and the last one lacks.",
        Read::Cuts(|cuts| cuts.kept_bytes.or(Some(0))),
    ),
    gauge(
        "ringway_cut_excluded_bytes",
        "Size of the files that the patterns exclude; 0 unless this node makes the cuts.",
        Read::Cuts(|cuts| cuts.excluded_bytes.or(Some(0))),
    ),
];
