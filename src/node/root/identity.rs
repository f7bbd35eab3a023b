//! Identity of a data root: the file `identity`, written when the root is created and when it gets a new incarnation.
//!
//! The format version of the file is the level that the node has promised to the cluster. A build of a lower level does
//! not start on this root. The layout is the same in every version.
//!
//! The file holds its own inode number, which distinguishes the original from a root that was copied file by file. Two
//! nodes must never share an incarnation. A copy can get the same number again, so the file `birth` is asked as well.
//! The layout is fixed and little-endian, and ends with a checksum.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;

use crate::base::config::NodeConfig;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::{ClusterId, Incarnation, NodeId};
use crate::base::wire::{RecordFormat, RecordLayout, field_at};
use crate::node::root::birth;
use crate::state::cluster::Level;
use crate::store::records::{open_existing, read_start, replace};
use crate::uring::{Core, Dir, Errno};

pub(crate) const NAME: &str = "identity";
const MAGIC: [u8; 8] = *b"RWYIDENT";
/// Bit of the version that seals the root. No build reads a version with it as its own level.
const SEALED: u32 = 1 << 31;
/// Bit of the version of a root whose cluster was recovered. Builds that know no generations refuse the root.
const RECOVERED: u32 = 1 << 30;
pub(super) const BYTES: usize = 68;

/// Content of the `identity` file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Cluster to which the root belongs.
    pub cluster: ClusterId,
    /// Node to which the root belongs.
    pub node: NodeId,
    /// Incarnation of the root.
    pub incarnation: Incarnation,
    /// Number of shards of the cluster when the root was created.
    pub shards: u32,
    /// Level that the node has promised to the cluster.
    pub level: Level,
    /// The root is sealed: a copy takes its place.
    pub is_sealed: bool,
    /// The root belongs to a later generation of its cluster than the first.
    pub is_recovered: bool,
}

/// Reason for which this node must not use a data root.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IdentityError {
    /// The root belongs to another cluster.
    #[error("the root belongs to cluster {found}, and this node to {expected}")]
    OtherCluster {
        /// Configured cluster.
        expected: ClusterId,
        /// Cluster in the file.
        found: ClusterId,
    },
    /// The root belongs to another node.
    #[error(
        "the root belongs to node {found}, and this is node {expected}; if it is a copy, `ringway adopt` makes it \
         this node's"
    )]
    OtherNode {
        /// Configured node.
        expected: NodeId,
        /// Node in the file.
        found: NodeId,
    },
    /// The root was created for another number of shards.
    #[error("the root was made for {found} shards, and {expected} are configured")]
    OtherShards {
        /// Configured number.
        expected: u32,
        /// Number in the file.
        found: u32,
    },
    /// The root is a copy: in the original, its files had other inodes.
    #[error(
        "the root is a copy of node {node}'s, and two nodes cannot run on one root; for a new node run `ringway adopt`"
    )]
    Copied {
        /// Node that both the original and the copy claim to be.
        node: NodeId,
    },
    /// The file has an unknown format version.
    #[error("{}", if found & SEALED != 0 {
        String::from(
            "the root is sealed, because it was moved; start the copy, after `ringway take` with its configuration"
        )
    } else {
        format!(
            "the root's identity has format version {found}; this program reads {}: a newer version of it has used \
             the root",
            Level::BUILD
        )
    })]
    UnknownVersion {
        /// Version in the file.
        found: u32,
    },
    /// The file is damaged.
    #[error("the root's identity is damaged: {why}; restore the file or start empty")]
    Damaged {
        /// Kind of damage.
        why: &'static str,
    },
    /// A disk operation failed.
    #[error("{}", if errno.is_damage() {
        format!("the root's identity is unreadable: {errno}; restore the file or start empty")
    } else {
        format!("the root's identity: {errno}")
    })]
    Disk {
        /// Error of the kernel.
        #[source]
        errno: Errno,
    },
}

impl Classified for IdentityError {
    fn kind(&self) -> ErrorKind {
        ErrorKind::Config
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(IdentityError);

impl Identity {
    /// Reads the root's identity, or creates it if there is none.
    ///
    /// # Errors
    /// The root belongs to another node, is damaged, or cannot be read.
    pub async fn load_or_make(
        root: &Dir,
        cluster: ClusterId,
        node: NodeId,
        shards: u32,
    ) -> Result<Self, IdentityError> {
        match Found::read(root).await? {
            Some(found) => {
                let identity = found.original()?.expect(cluster, node, shards)?;
                if let Some(bytes) = &found.without_birth {
                    birth::note(root, bytes).await;
                }
                Ok(identity)
            }
            None => {
                let new = Self {
                    cluster,
                    node,
                    shards,
                    incarnation: Incarnation::default(),
                    level: Level::NONE,
                    is_sealed: false,
                    is_recovered: false,
                };
                new.renew(root).await
            }
        }
    }

    /// Reads the root's identity. Returns `None` if there is none.
    ///
    /// # Errors
    /// The identity is damaged, copied, of another version, or cannot be read.
    pub async fn load(root: &Dir) -> Result<Option<Self>, IdentityError> {
        Found::read(root).await?.map(|found| found.original()).transpose()
    }

    /// Reads the root's identity, and whether the root is a copy. Returns `None` if there is none.
    ///
    /// # Errors
    /// The identity is damaged, of another version, or cannot be read.
    pub async fn found(root: &Dir) -> Result<Option<(Self, bool)>, IdentityError> {
        Ok(Found::read(root).await?.map(|found| (found.identity, found.is_copy)))
    }

    /// Gives the root a new incarnation, durably. From then on the node is no longer the voter that it was.
    ///
    /// # Errors
    /// The error of the kernel.
    pub async fn renew(self, root: &Dir) -> Result<Self, IdentityError> {
        Self { incarnation: Incarnation(Core::current().random()), is_sealed: false, ..self }
            .store(root)
            .await
    }

    /// Promises a level, durably. From then on builds of a lower level refuse the root.
    ///
    /// # Errors
    /// The error of the kernel.
    pub async fn promise(self, root: &Dir, level: Level) -> Result<Self, IdentityError> {
        if level <= self.level {
            return Ok(self);
        }
        Self { level, ..self }.store(root).await
    }

    /// Seals the root, or removes its seal, durably.
    ///
    /// # Errors
    /// The error of the kernel.
    pub async fn with_seal(self, root: &Dir, is_sealed: bool) -> Result<Self, IdentityError> {
        Self { is_sealed, ..self }.store(root).await
    }

    /// Gives the root an incarnation in a later generation of its cluster, durably.
    ///
    /// # Errors
    /// The error of the kernel.
    pub async fn recovered(self, root: &Dir, incarnation: Incarnation) -> Result<Self, IdentityError> {
        Self { incarnation, is_recovered: true, is_sealed: false, ..self }.store(root).await
    }

    /// Returns whether a cluster has had this root promise a level.
    pub(super) fn has_promised(&self) -> bool {
        self.level > Level::FIRST
    }

    /// Returns the version in the file.
    pub(crate) fn version(&self) -> u32 {
        let bit = |is_set, bit| if is_set { bit } else { 0 };
        self.level.0 | bit(self.is_sealed, SEALED) | bit(self.is_recovered, RECOVERED)
    }

    async fn store(self, root: &Dir) -> Result<Self, IdentityError> {
        let mut to_note = None;
        let stored = replace(root, NAME, async |file| {
            let stat = file.stat().await?;
            let bytes = encode(&self, stat.inode);
            to_note = stat.born.map(|_| bytes);
            Ok(bytes)
        });
        stored.await.map_err(|errno| IdentityError::Disk { errno })?;
        if let Some(bytes) = &to_note {
            birth::note(root, bytes).await;
        }
        Ok(self)
    }

    /// Returns the identity if it belongs to this cluster and this node.
    ///
    /// # Errors
    /// The first difference found.
    pub fn expect(self, cluster: ClusterId, node: NodeId, shards: u32) -> Result<Self, IdentityError> {
        if self.cluster != cluster {
            return Err(IdentityError::OtherCluster { expected: cluster, found: self.cluster });
        }
        if self.node != node {
            return Err(IdentityError::OtherNode { expected: node, found: self.node });
        }
        if self.shards != shards {
            return Err(IdentityError::OtherShards { expected: shards, found: self.shards });
        }
        Ok(self)
    }
}

/// Checks the identity of a data root against a configuration, and changes nothing. A root that was never used passes.
///
/// # Errors
/// `InvalidData` with the reason if a node would refuse the root, or the error of reading the identity.
pub fn check_root(config: &NodeConfig) -> io::Result<()> {
    let Some((bytes, inode)) = read_blocking(config)? else { return Ok(()) };
    let (identity, own_inode) = decode(&bytes).map_err(refused)?;
    let is_copy = own_inode != inode || birth::proves_copy(&config.root, &encode(&identity, own_inode))?;
    let identity = Found { identity, is_copy, without_birth: None }.original().map_err(refused)?;
    identity.expect(config.cluster, config.node, config.shards).map(drop).map_err(refused)
}

/// Returns the level that a data root has promised, or `None` if the root was never used.
pub(super) fn stored_level(config: &NodeConfig) -> io::Result<Option<Level>> {
    read_blocking(config)?.map(|(bytes, _)| Ok(decode(&bytes).map_err(refused)?.0.level)).transpose()
}

/// Returns the bytes and the inode of the file, if it exists.
fn read_blocking(config: &NodeConfig) -> io::Result<Option<(Vec<u8>, u64)>> {
    let mut file = match File::open(config.root.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(Some((bytes, file.metadata()?.ino())))
}

fn refused(error: IdentityError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Identity as it was found in a root.
struct Found {
    identity: Identity,
    is_copy: bool,
    /// Bytes of the file, if the file system has times of creation and the root has noted none for them.
    without_birth: Option<[u8; BYTES]>,
}

impl Found {
    async fn read(root: &Dir) -> Result<Option<Self>, IdentityError> {
        let disk = |errno| IdentityError::Disk { errno };
        let Some(file) = open_existing(root, NAME).await.map_err(disk)? else { return Ok(None) };
        let stat = file.stat().await.map_err(disk)?;
        let (identity, own_inode) = decode(read_start(&file, BYTES + 1).await.map_err(disk)?.filled())?;
        let mut found = Self { identity, is_copy: own_inode != stat.inode, without_birth: None };
        if !found.is_copy && stat.born.is_some() {
            let bytes = encode(&identity, own_inode);
            match birth::is_copy(root, &bytes).await.map_err(disk)? {
                Some(is_copy) => found.is_copy = is_copy,
                None => found.without_birth = Some(bytes),
            }
        }
        Ok(Some(found))
    }

    /// Returns the identity of a root that is neither sealed nor a copy.
    fn original(&self) -> Result<Identity, IdentityError> {
        if self.identity.is_sealed {
            return Err(IdentityError::UnknownVersion { found: self.identity.version() });
        }
        if self.is_copy {
            return Err(IdentityError::Copied { node: self.identity.node });
        }
        Ok(self.identity)
    }
}

impl IdentityError {
    /// Returns whether the disk is full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Disk { errno } if errno.is_disk_full())
    }
}

fn format(version: u32) -> RecordFormat {
    RecordFormat { magic: MAGIC, version, layout: RecordLayout::Fixed(BYTES) }
}

fn encode(identity: &Identity, inode: u64) -> [u8; BYTES] {
    let bytes = format(identity.version()).encode(|writer| {
        writer.u32(identity.shards);
        writer.put(&identity.cluster.0);
        writer.u64(identity.node.0);
        writer.put(&identity.incarnation.0);
        writer.u64(inode);
    });
    field_at(&bytes, 0)
}

/// Returns the identity in the bytes of a file, and the inode number that the file was written with.
pub(crate) fn decode(bytes: &[u8]) -> Result<(Identity, u64), IdentityError> {
    if bytes.len() != BYTES {
        return Err(IdentityError::Damaged { why: "it has the wrong size" });
    }
    let Some(rest) = bytes.strip_prefix(&MAGIC) else {
        return Err(IdentityError::Damaged { why: "it does not begin as an identity" });
    };
    let version = u32::from_le_bytes(field_at(rest, 0));
    let is_sealed = version & SEALED != 0;
    let is_recovered = version & RECOVERED != 0;
    let level = Level(version & !(SEALED | RECOVERED));
    if level > Level::BUILD {
        return Err(IdentityError::UnknownVersion { found: version });
    }
    let decoded = format(version).decode(bytes, |fields| {
        let shards = fields.u32()?;
        let cluster = ClusterId(fields.array()?);
        let node = NodeId(fields.u64()?);
        let incarnation = Incarnation(fields.array()?);
        Ok((Identity { cluster, node, incarnation, shards, level, is_sealed, is_recovered }, fields.u64()?))
    });
    decoded.map_err(|_| IdentityError::Damaged { why: "its checksum differs" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::page::vector;

    const AT_VERSION: usize = 8;
    const AT_SHARDS: usize = 12;
    const ID: Identity = Identity {
        cluster: ClusterId([7; 16]),
        node: NodeId(3),
        incarnation: Incarnation([9; 16]),
        shards: 4,
        level: Level::FIRST,
        is_sealed: false,
        is_recovered: false,
    };

    #[test]
    fn an_identity_has_the_documented_bytes() {
        assert_eq!(hex::encode(encode(&ID, 42)), vector("identity"));
    }

    #[test]
    fn an_identity_reads_back_and_every_flipped_bit_is_noticed() {
        let bytes = encode(&ID, 42);
        assert_eq!(decode(&bytes), Ok((ID, 42)));
        let damaged = |why| Err(IdentityError::Damaged { why });
        for bit in 0..BYTES * 8 {
            let mut bad = bytes;
            bad[bit / 8] ^= 1 << (bit % 8);
            let expected = match bit / 8 {
                ..AT_VERSION => damaged("it does not begin as an identity"),
                // The two highest bits of the version are no part of the level.
                11 if bit % 8 >= 6 => damaged("its checksum differs"),
                AT_VERSION..AT_SHARDS => match 1 ^ (1 << (bit - AT_VERSION * 8)) {
                    // The flipped bit makes it another level that this build knows.
                    found if found <= Level::BUILD.0 => damaged("its checksum differs"),
                    found => Err(IdentityError::UnknownVersion { found }),
                },
                _ => damaged("its checksum differs"),
            };
            assert_eq!(decode(&bad), expected, "bit {bit}");
        }
        for bytes in [&bytes[..BYTES - 1], &[], &[bytes.as_slice(), &[0]].concat()] {
            assert_eq!(decode(bytes), damaged("it has the wrong size"));
        }
    }

    #[test]
    fn a_root_of_another_cluster_node_or_size_is_refused() {
        assert_eq!(ID.expect(ID.cluster, ID.node, 4), Ok(ID));
        assert!(matches!(ID.expect(ClusterId([8; 16]), ID.node, 4), Err(IdentityError::OtherCluster { .. })));
        assert!(matches!(ID.expect(ID.cluster, NodeId(4), 4), Err(IdentityError::OtherNode { .. })));
        assert!(matches!(ID.expect(ID.cluster, ID.node, 5), Err(IdentityError::OtherShards { .. })));
    }
}
