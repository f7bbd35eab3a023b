//! Lists `pins/` when a store opens. The thread that reads the folder also parses and sorts the names of segments.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::uring::{Dir, Errno, Name, NameFilter};

use crate::segment::private_names::SegmentVersion;

/// Returns the versions that have a pin, sorted, and all other names.
pub(in crate::segment) async fn list_pins(pins: &Dir) -> Result<(Vec<SegmentVersion>, Vec<Name>), Errno> {
    let versions = Arc::new(Versions::default());
    let others = pins.list_rest(Some(Arc::<Versions>::clone(&versions))).await?;
    let versions = std::mem::take(&mut *versions.lock());
    Ok((versions, others))
}

#[derive(Debug, Default)]
struct Versions(Mutex<Vec<SegmentVersion>>);

impl Versions {
    fn lock(&self) -> MutexGuard<'_, Vec<SegmentVersion>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NameFilter for Versions {
    fn take(&self, name: &[u8]) -> bool {
        let version = std::str::from_utf8(name).ok().and_then(SegmentVersion::parse);
        self.lock().extend(version);
        version.is_some()
    }

    fn end(&self) {
        self.lock().sort_unstable_by_key(|version| version.id.number());
    }
}
