//! The command line's grammar.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, RangedU64ValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};

use crate::daemon::cuts::presets;
use crate::daemon::units::Unit;
use crate::daemon::{Address, Host};

pub(crate) use super::args_access::{Certs, Endpoint, Reading, Reload, Steered, TlsOfPeer, Token};
pub(crate) use super::args_backup::{Backup, BackupCommand, CreateBackup, RestoreBackup};
pub(crate) use super::args_care::{Drain, Init, Support};
pub(crate) use super::args_change::{Delete, Level, Register};
pub(crate) use super::args_cluster::{Cluster, Compact, Join};
pub(crate) use super::args_cuts::{CutsCommand, Run};
pub(crate) use super::args_follow::Follow;
pub(crate) use super::args_health::{Deletions, Repair, Scrub, Sync};
pub(crate) use super::args_pull::Pull;
pub(crate) use super::args_root::{Adopt, Recover, Rejoin, Seal, Take};
pub(crate) use super::args_trash::Trash;

/// Replicates the immutable files of storage engines to several hosts, verified by SHA-256.
#[derive(Parser, Debug)]
#[command(name = "ringway", version, propagate_version = true, max_term_width = 100)]
#[command(
    after_help = "Exit codes: 0 done, 1 failed, 2 usage, 3 configuration, secret or root, 4 authentication, \
5 disk full, 6 no leader or not reachable, 7 damage found, 8 not ready or not healthy, 9 incomplete, \
130 interrupted."
)]
pub(crate) struct Cli {
    /// Command to run.
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Format of standard output.
    #[arg(short, long, global = true, value_enum, default_value_t)]
    pub(crate) output: Output,
    /// Log more (-v information, -vv debugging).
    #[arg(short, long, global = true, action = clap::ArgAction::Count)]
    pub(crate) verbose: u8,
    /// Log errors only, without progress.
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub(crate) quiet: bool,
}

/// How results are written.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Output {
    /// For people.
    #[default]
    Text,
    /// One JSON document with a `version` field.
    Json,
}

/// The commands.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Run a local test cluster, each node in its own process.
    Up(Up),
    /// Run one node of a cluster.
    Node(Node),
    /// Make a new node from a join token, run it, and add it to the cluster.
    Join(Join),
    /// Run a storage engine while the node on this host has the writer lease of its directory.
    ///
    /// Start the command on every node whose `[register.N]` has `engine` or `markers`. The engine finds the directory
    /// in RINGWAY_DIRECTORY. When it ends, the command waits for a last cut and exits with the engine's code.
    Run(Run),
    /// Wait for the cuts of an engine's directory.
    Cuts {
        /// Command to run.
        #[command(subcommand)]
        command: CutsCommand,
    },
    /// Write the configuration files of a new cluster, or check one.
    Config {
        /// Command to run.
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Serve a directory to `ringway pull`.
    Serve(Serve),
    /// Copy a directory from `ringway serve`. A repeated pull fetches only what changed.
    Pull(Pull),
    /// Print digests of files.
    Digest(Digest),
    /// Check what this host offers a node, and print what to change.
    Doctor(Doctor),
    /// Show the state of a running node.
    Status(Status),
    /// List the members of the cluster, or change them.
    Members(Members),
    /// Show the whole cluster from any node: members, duties, leaders, lag, disks and versions.
    Cluster(Cluster),
    /// List the segments of a shard.
    Segments(Segments),
    /// Write the content of a segment to standard output or to a file. Every byte is verified.
    Fetch(Fetch),
    /// Write a growing file as it grows, from any node. An interrupted command goes on where it was.
    Follow(Follow),
    /// Register complete files in a shard's directory, so that every replica gets them.
    Register(Register),
    /// Delete registered files on every replica. The node that registered a file leaves it to its engine.
    Delete(Delete),
    /// Replace segments by their compaction: register the new files and delete the old ones in one step.
    Compact(Compact),
    /// Wait until a node is up to date.
    ///
    /// The command returns when the node has every segment that was committed when the command began. Writes can go on
    /// meanwhile.
    Sync(Sync),
    /// Make another member the leader of a group. Ask the present leader.
    TransferLeader(TransferLeader),
    /// Read segments of a running node again from its disk, and repair the damaged ones.
    ///
    /// A node does so by itself, every 14 days for each segment unless it is configured otherwise. The chunks that
    /// differ come from the other replicas.
    Scrub(Scrub),
    /// Decide about a registered file that somebody has changed.
    ///
    /// `ringway status` names such files.
    Repair(Repair),
    /// Decide about a mass deletion in a watched directory.
    ///
    /// If more than half of the bytes of a directory with `[register.N]` vanish, no node deletes them until this
    /// command confirms it. Ask the node that watches the directory.
    Deletions(Deletions),
    /// Read every segment of a node again and compare it with its digest.
    ///
    /// The command lists damaged files, exits with 1 if there are any, and changes nothing. To repair them, start the
    /// node and run `ringway scrub`. For a directory that `ringway pull` filled, compare `ringway digest` of both ends.
    Verify {
        /// Root of a node, or a directory of roots such as `ringway up` makes.
        #[arg(long)]
        root: PathBuf,
    },
    /// Prepare a node for maintenance: other nodes get its leases and the groups that it leads.
    Drain(Drain),
    /// Collect the status, the log and the metrics of a node for a person who helps from afar, without secrets.
    Support(Support),
    /// Back a running cluster up as plain files, and restore it.
    Backup(Backup),
    /// List and restore the files that nodes have deleted or replaced.
    ///
    /// Each node keeps such files for a day and up to a tenth of its disk, unless it is configured otherwise.
    Trash(Trash),
    /// Turn the copy of a node's root into the root of a new node.
    ///
    /// The copy may come from a volume's clone or a backup; no node may run on it. The command removes the logs, votes
    /// and membership of the original and keeps the segments, which are read and verified. Then start the node and run
    /// `ringway members add`.
    Adopt(Adopt),
    /// Let the cluster go on from this stopped node after a majority was lost for good.
    Recover(Recover),
    /// Seal the root of a stopped node, to move it to another disk or host.
    ///
    /// The node no longer starts on the original. Copy it with `cp -a` or `rsync -aH`, then run `ringway take` with the
    /// configuration of the copy. The node keeps its votes and fetches nothing again.
    Seal(Seal),
    /// Unseal the copy of a moved root, so that its node starts there.
    Take(Take),
    /// Replace the damaged log or snapshot of a node by its peers'.
    ///
    /// The command moves the damaged files aside; the next start fetches the log, but not the segments that the disk
    /// has. The node stays a member and votes again when it has caught up. The other members need a majority without
    /// this node, so this does not work in a cluster of two. For a shard that it cannot open, the node may keep
    /// running.
    Rejoin(Rejoin),
    /// Make an authority and the certificates of nodes, and renew those that end soon.
    ///
    /// The directory has one file for each node, with the certificate and its private key. Copy the file to its node,
    /// and `authority.pem` to all of them. A running node takes up a new file by itself.
    Certs(Certs),
    /// Print a token for admin endpoints that ends, or that permits only to read.
    Token(Token),
    /// Let a running node read its configuration again, as SIGHUP does.
    ///
    /// Secrets, certificates, time limits, rates and the log change at once. The command names every other key that was
    /// changed and needs a restart.
    Reload(Reload),
    /// Create secrets.
    Secret {
        /// Command to run.
        #[command(subcommand)]
        command: SecretCommand,
    },
    /// Print a completion script for a shell.
    Completions {
        /// Shell.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages of all commands to a directory.
    Man {
        /// Directory to fill; created if missing.
        dir: PathBuf,
    },
}

/// `ringway doctor`.
#[derive(Args, Debug)]
pub(crate) struct Doctor {
    /// Directory on the disk that a node would use. A file of 64 MiB is written there and removed.
    #[arg(default_value = ".")]
    pub(crate) dir: PathBuf,
}

/// `ringway up`.
#[derive(Args, Debug)]
pub(crate) struct Up {
    /// Number of nodes. A new root gets 3; an existing one keeps its number.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) nodes: Option<u16>,
    /// Number of shards. A new root gets 2, or 1 with `--watch`; an existing one keeps its number.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) shards: Option<u32>,
    /// Number of nodes that hold each shard of a new root. Without it, every node holds every shard.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) copies: Option<u16>,
    /// Directory of the nodes' roots; created if missing, never removed.
    #[arg(long, default_value = "ringway-data")]
    pub(crate) root: PathBuf,
    /// Directory whose files are copied to node 1 and registered. A later import adds new files and updates changed
    /// ones; it deletes none. Without this option, a new root gets sample files.
    #[arg(long)]
    pub(crate) import: Option<PathBuf>,
    /// Directory of a running engine, which node 1 replicates from its place to the other nodes.
    #[arg(long, value_name = "DIR", requires = "engine", conflicts_with_all = ["import", "copies"])]
    pub(crate) watch: Option<PathBuf>,
    /// Engine that writes the watched directory.
    #[arg(long, requires = "watch", value_parser = PossibleValuesParser::new(presets::names()))]
    pub(crate) engine: Option<String>,
    /// Stop when every node has every segment.
    #[arg(long)]
    pub(crate) exit_when_synced: bool,
    /// First of the consecutive ports on 127.0.0.1 of a new root: one for each node, then one for each status page. 0
    /// chooses free ports.
    #[arg(long, default_value_t = 0)]
    pub(crate) port: u16,
}

/// `ringway node`.
#[derive(Args, Debug)]
pub(crate) struct Node {
    /// Configuration file of the node (TOML).
    #[arg(long)]
    pub(crate) config: PathBuf,
    /// Executor of the node's cores; overrides `cores.host` of the configuration.
    #[arg(long, value_enum)]
    pub(crate) host: Option<Host>,
    /// Found the cluster: once, on one node, while all first members run. An existing cluster is left as it is.
    #[arg(long)]
    pub(crate) bootstrap: bool,
    /// Found the cluster if this node has this number. All nodes can then have the same command line.
    #[arg(long, value_name = "NODE", conflicts_with = "bootstrap")]
    pub(crate) bootstrap_node: Option<u64>,
    /// Stop when standard input ends, so that the node does not outlive the process that started it.
    #[arg(long, hide = true)]
    pub(crate) stop_with_stdin: bool,
}

/// `ringway config`.
#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Write the secret of a new cluster, and the configuration of each of its nodes.
    Init(Init),
    /// Check a configuration file as `ringway node` would.
    Check {
        /// Configuration file of the node (TOML).
        #[arg(long)]
        config: PathBuf,
    },
}

/// Secret that `serve` and `pull` share.
#[derive(Args, Debug)]
pub(crate) struct SecretFile {
    /// File with the secret that `serve` and `pull` share, mode 0600.
    #[arg(long)]
    pub(crate) secret_file: PathBuf,
}

/// `ringway serve`.
#[derive(Args, Debug)]
pub(crate) struct Serve {
    /// Directory to serve.
    pub(crate) dir: PathBuf,
    /// Address to listen on, such as 10.0.0.1:7400; port 0 chooses a free port.
    #[arg(long)]
    pub(crate) listen: Address,
    #[command(flatten)]
    pub(crate) secret: SecretFile,
    #[command(flatten)]
    pub(crate) tls: TlsOfPeer,
    /// File that keeps digests between starts; by default in the user's cache directory. Only this user may write to
    /// its folder.
    #[arg(long)]
    pub(crate) cache: Option<PathBuf>,
}

/// `ringway digest`.
#[derive(Args, Debug)]
pub(crate) struct Digest {
    /// Files, or directories with all of their files.
    #[arg(required = true)]
    pub(crate) paths: Vec<PathBuf>,
    /// Print plain SHA-256 as `sha256sum` does, not the root of the digest tree.
    #[arg(long)]
    pub(crate) flat: bool,
}

/// Time limit of a change.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct Within {
    /// Seconds to wait for a leader and for the durability.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = Unit::Seconds.flag(1..=86_400_u32))]
    pub(crate) timeout: u32,
}

impl Within {
    pub(crate) fn millis(self) -> u64 {
        u64::from(self.timeout) * 1000
    }
}

/// A shard of the node.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct OfShard {
    /// Shard.
    #[arg(long = "shard", value_name = "SHARD", default_value_t = 0)]
    pub(crate) id: u32,
}

/// `ringway status`.
#[derive(Args, Debug)]
pub(crate) struct Status {
    #[command(flatten)]
    pub(crate) node: Reading,
    /// Exit with 8 if the node is not ready.
    #[arg(long)]
    pub(crate) check: bool,
}

/// `ringway members`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Members {
    /// Change to make; without one, the members are listed.
    #[command(subcommand)]
    pub(crate) command: Option<MembersCommand>,
    /// Admin address of the node to ask.
    #[arg(long, required = true, env = "RINGWAY_ENDPOINT", hide_env_values = true)]
    pub(crate) endpoint: Option<Address>,
    /// File with the authority of the node's certificate, for an admin address with TLS.
    #[arg(long, env = "RINGWAY_AUTHORITY_FILE", hide_env_values = true)]
    pub(crate) authority_file: Option<PathBuf>,
    /// File with the cluster's secret or a token, for a node that asks for it.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: Option<PathBuf>,
}

/// Changes of the members, asked of any of them.
#[derive(Subcommand, Debug)]
pub(crate) enum MembersCommand {
    /// Add a running node. Its configuration has the cluster's secret and id, and lists the members and itself.
    ///
    /// The node fetches every segment, and votes once it has them.
    Add {
        #[command(flatten)]
        change: MemberChange,
        /// Address where the other nodes reach it.
        #[arg(long)]
        address: Address,
        /// Role of the node.
        #[arg(long, value_enum, default_value_t)]
        role: MemberRole,
    },
    /// Change the role of a member.
    Role {
        #[command(flatten)]
        change: MemberChange,
        /// Role of the node.
        #[arg(long, value_enum)]
        role: MemberRole,
    },
    /// Make a non-voter a voter, once it has every segment.
    Promote(MemberChange),
    /// Remove a node, dead or alive. Its disk is left as it is.
    Remove(MemberRemoval),
    /// Allow the formats of the newest version that every member supports.
    ///
    /// Older versions refuse the data roots of the members from then on. A cluster does this by itself once every
    /// member has run the newer version for a day.
    RaiseLevel(Steered),
}

/// Role of a member.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum MemberRole {
    /// Votes once it has every segment.
    #[default]
    Voter,
    /// Has every segment, and never votes.
    NonVoter,
}

/// A change of a member.
#[derive(Args, Debug)]
pub(crate) struct MemberChange {
    #[command(flatten)]
    pub(crate) asked: Steered,
    /// Number of the node.
    #[arg(long)]
    pub(crate) node: u64,
    /// Seconds to wait until the change is complete; with 0 the command returns when it is committed.
    /// Also with a unit, as in 10m.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    #[arg(value_parser = Unit::Seconds.flag(0..=u64::MAX))]
    pub(crate) within: u64,
}

/// `ringway members remove`.
#[derive(Args, Debug)]
pub(crate) struct MemberRemoval {
    #[command(flatten)]
    pub(crate) change: MemberChange,
    /// Do not wait for files that too few other nodes have, and list them.
    #[arg(long)]
    pub(crate) accept_loss: bool,
    /// Fail if the node is not a member.
    #[arg(long)]
    pub(crate) strict: bool,
    /// Do not ask.
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// `ringway segments`.
#[derive(Args, Debug)]
pub(crate) struct Segments {
    #[command(flatten)]
    pub(crate) node: Reading,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    /// Path after which the list begins.
    #[arg(long)]
    pub(crate) after: Option<String>,
    /// Largest number of segments; all without it.
    #[arg(long, value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    pub(crate) limit: Option<usize>,
}

/// `ringway fetch`.
#[derive(Args, Debug)]
pub(crate) struct Fetch {
    #[command(flatten)]
    pub(crate) node: Steered,
    #[command(flatten)]
    pub(crate) shard: OfShard,
    /// Path of the segment.
    pub(crate) path: String,
    /// Number of bytes to leave out at the beginning.
    /// Also with a unit, as in 10MiB.
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    #[arg(value_parser = Unit::Bytes.flag(0..=u64::MAX))]
    pub(crate) from: u64,
    /// File to write. With `--from`, the rest is appended to it. Without this option, the content goes to standard
    /// output.
    #[arg(long)]
    pub(crate) to: Option<PathBuf>,
}

/// `ringway transfer-leader`.
#[derive(Args, Debug)]
pub(crate) struct TransferLeader {
    #[command(flatten)]
    pub(crate) node: Steered,
    /// Raft group: 0 is the cluster's, shard s has group s + 1.
    #[arg(long)]
    pub(crate) group: u32,
    /// Member that becomes the leader.
    #[arg(long)]
    pub(crate) to: u64,
}

/// `ringway secret`.
#[derive(Subcommand, Debug)]
pub(crate) enum SecretCommand {
    /// Write a new random secret to a file that only its owner can read.
    New {
        /// File to create; an existing file is never overwritten.
        file: PathBuf,
    },
}
