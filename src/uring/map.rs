//! Read-only mappings of sealed files. Their bytes stay valid after the file's handle is dropped.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// Bytes of a sealed file. Only files that no process writes or truncates are mapped: access to a truncated one would
/// end the process with SIGBUS. See kernel-notes/mappings.md.
#[derive(Clone)]
pub struct Mapping(Arc<Bytes>);

enum Bytes {
    Mapped(memmap2::Mmap),
    Owned(Box<[u8]>),
}

impl Mapping {
    /// Wraps a mapping of the kernel.
    #[must_use]
    pub fn mapped(map: memmap2::Mmap) -> Self {
        Self(Arc::new(Bytes::Mapped(map)))
    }

    /// Wraps bytes in memory, for empty files and for the simulator.
    #[must_use]
    pub fn owned(bytes: Box<[u8]>) -> Self {
        Self(Arc::new(Bytes::Owned(bytes)))
    }
}

impl Deref for Mapping {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &*self.0 {
            Bytes::Mapped(map) => map,
            Bytes::Owned(bytes) => bytes,
        }
    }
}

impl fmt::Debug for Mapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Mapping({} bytes)", self.len())
    }
}
