//! Creates an io_uring with the best flags that this kernel accepts, and probes its capabilities. See
//! kernel-notes/ring-setup.md.

use io_uring::{IoUring, opcode};

use crate::base::limits::{OPERATIONS_IN_FLIGHT_MAX, RING_ENTRIES};
use crate::uring::errno::Errno;
use crate::uring::op::Congestion;
use crate::uring::probe::{Probe, ZERO_COPY_SEND};

use super::error::RingError;
use super::ring::NO_IOWAIT;
use super::sys;

/// Options for creating a ring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KernelOptions {
    /// Number of submission queue entries, rounded up to a power of two.
    pub entries: u32,
    /// Number of completion queue entries. A full queue loses no completion (IORING_FEAT_NODROP).
    pub completions: u32,
    /// Whether to register the slab's buffers.
    pub registered: bool,
    /// Number of flag sets to skip, the best first. This option tries the fallbacks for older kernels on a newer one.
    pub left_out: usize,
    /// Whether the thread belongs to another executor. The limits of its kernel workers then stay as that executor has
    /// set them.
    pub hosted: bool,
}

impl Default for KernelOptions {
    fn default() -> Self {
        Self { entries: RING_ENTRIES, completions: COMPLETIONS, registered: true, left_out: 0, hosted: false }
    }
}

/// Default number of completion queue entries. Every operation in flight may complete twice (zero-copy sends), and the
/// wake once more.
const COMPLETIONS: u32 = 4096;
const _: () = assert!(COMPLETIONS as usize > 2 * OPERATIONS_IN_FLIGHT_MAX);

/// Limits on the kernel's workers for requests that would block: on files, and all others. The limits are low, so that
/// a hung disk does not cost hundreds of threads.
///
/// Flushes of segments take at most three quarters of the file workers (`Core::new`), so that the log's flush finds
/// one free.
pub(super) const WORKERS: [u32; 2] = [16, 4];

/// Set of flags for a new ring. The kernel answers EINVAL to a set with a flag that it does not know.
struct Step {
    name: &'static str,
    single_issuer: bool,
    deferred: bool,
    cooperative: bool,
    no_array: bool,
}

const STEPS: [Step; 3] = [
    Step { name: "", single_issuer: true, deferred: true, cooperative: false, no_array: true },
    Step {
        name: "before 6.6: with it",
        single_issuer: true,
        deferred: true,
        cooperative: false,
        no_array: false,
    },
    Step {
        name: "COOP_TASKRUN: switched off",
        single_issuer: false,
        deferred: false,
        cooperative: true,
        no_array: false,
    },
];

impl Step {
    fn build(&self, options: KernelOptions) -> Result<IoUring, Errno> {
        let mut builder = IoUring::builder();
        builder.dontfork().setup_cqsize(options.completions.max(options.entries)).setup_clamp();
        if self.single_issuer {
            builder.setup_single_issuer();
        }
        if self.deferred {
            builder.setup_defer_taskrun();
        }
        if self.cooperative {
            builder.setup_coop_taskrun();
        }
        builder.setup_taskrun_flag().setup_submit_all();
        if self.no_array {
            builder.setup_no_sqarray();
        }
        builder.build(options.entries).map_err(Errno::from)
    }
}

/// Capabilities of the kernel that change how the ring works.
#[derive(Clone, Copy, Default)]
pub(super) struct Abilities {
    pub(super) truncate: bool,
    pub(super) zero_copy: bool,
    /// Whether a wait can be excluded from the host's iowait.
    pub(super) no_iowait: bool,
    /// Number of file workers that the thread has.
    pub(super) file_workers: u32,
}

/// Operations that every ring needs. The last one identifies Linux 6.1, the oldest supported release.
///
/// The kernel does not report some features that Ringway relies on. One is the cancellation of all requests at once
/// (5.19), without which no ring ends.
const NEEDED: &[(u8, &str)] = &[
    (opcode::Read::CODE, "IORING_OP_READ (5.6)"),
    (opcode::Write::CODE, "IORING_OP_WRITE (5.6)"),
    (opcode::ReadFixed::CODE, "IORING_OP_READ_FIXED (5.1)"),
    (opcode::WriteFixed::CODE, "IORING_OP_WRITE_FIXED (5.1)"),
    (opcode::Fsync::CODE, "IORING_OP_FSYNC (5.1)"),
    (opcode::OpenAt::CODE, "IORING_OP_OPENAT (5.6)"),
    (opcode::OpenAt2::CODE, "IORING_OP_OPENAT2 (5.6)"),
    (opcode::Close::CODE, "IORING_OP_CLOSE (5.6)"),
    (opcode::Statx::CODE, "IORING_OP_STATX (5.6)"),
    (opcode::Fallocate::CODE, "IORING_OP_FALLOCATE (5.6)"),
    (opcode::RenameAt::CODE, "IORING_OP_RENAMEAT (5.11)"),
    (opcode::UnlinkAt::CODE, "IORING_OP_UNLINKAT (5.11)"),
    (opcode::MkDirAt::CODE, "IORING_OP_MKDIRAT (5.15)"),
    (opcode::Connect::CODE, "IORING_OP_CONNECT (5.5)"),
    (opcode::Accept::CODE, "IORING_OP_ACCEPT (5.5)"),
    (opcode::Send::CODE, "IORING_OP_SEND (5.6)"),
    (opcode::Recv::CODE, "IORING_OP_RECV (5.6)"),
    (opcode::AsyncCancel::CODE, "IORING_OP_ASYNC_CANCEL (5.5)"),
    (opcode::PollAdd::CODE, "IORING_OP_POLL_ADD (5.1)"),
    (opcode::SendMsgZc::CODE, "IORING_OP_SENDMSG_ZC (6.1)"),
];

/// Creates the ring and probes its capabilities.
pub(super) fn open(options: KernelOptions) -> Result<(IoUring, Abilities, Probe), RingError> {
    let kernel = release_of_kernel();
    let (uring, step) = build(options, &kernel)?;
    let mut probe = Probe { backend: "io_uring", kernel, findings: Vec::new() };
    try_enter(&uring, 0)?;
    probe.note("deferred task work", step.deferred, if step.deferred { "" } else { step.name });
    probe.note("submission without an array", step.no_array, if step.no_array { "" } else { step.name });
    let mut abilities = look(&uring, &mut probe)?;
    // A kernel that does not know the flag refuses the call.
    abilities.no_iowait = try_enter(&uring, NO_IOWAIT).is_ok();
    abilities.file_workers = limit_workers(&uring, options.hosted, &mut probe);
    look_at_system(&mut probe);
    Ok((uring, abilities, probe))
}

pub(super) fn release_of_kernel() -> String {
    read_line("/proc/sys/kernel/osrelease").unwrap_or_default()
}

/// Probes the capabilities that a ring can use with or without io_uring.
pub(super) fn look_at_system(probe: &mut Probe) {
    for congestion in Congestion::ALL {
        let name = congestion.name();
        let result = sys::try_congestion(congestion);
        let note = result.err().map_or_else(String::new, |errno| no_congestion(name, errno));
        probe.note(name, result.is_ok(), note);
    }
    let cachestat = super::page_cache::resident(-1, 0, 1) != Err(Errno::NOT_SUPPORTED);
    probe.note("cachestat", cachestat, if cachestat { "" } else { "what is cached is not known" });
}

fn build(options: KernelOptions, kernel: &str) -> Result<(IoUring, &'static Step), RingError> {
    for step in STEPS.iter().skip(options.left_out) {
        match step.build(options) {
            Ok(uring) => return Ok((uring, step)),
            Err(Errno::INVALID) => {}
            Err(Errno::NO_MEMORY) => return Err(RingError::Memory { limit: sys::memlock_limit() }),
            Err(errno) => return Err(failed("io_uring_setup", errno)),
        }
    }
    // A ring without any flag tells whether the flags are unknown or the sizes are wrong.
    match IoUring::new(options.entries) {
        Ok(_) => {
            let what = vec!["IORING_SETUP_COOP_TASKRUN (5.19)"];
            Err(RingError::Missing { kernel: kernel.to_owned(), what })
        }
        Err(error) => Err(failed("io_uring_setup", error.into())),
    }
}

/// Limits the kernel's workers and returns the number of file workers. The limits belong to the thread, and would hold
/// for a host's own rings too. Those of a hosted thread therefore stay.
fn limit_workers(uring: &IoUring, hosted: bool, probe: &mut Probe) -> u32 {
    // Zeroes read the limits without changing them. The kernel writes back the limits that were in force before.
    let mut workers = if hosted { [0, 0] } else { WORKERS };
    let limited = uring.submitter().register_iowq_max_workers(&mut workers).map_err(Errno::from);
    let [for_files, others] = if hosted { workers } else { WORKERS };
    let note = match limited {
        Ok(()) if hosted => format!("the host's limits stay: {for_files} for files, {others} else"),
        Ok(()) => format!("{for_files} for files, {others} else"),
        Err(errno) => errno.to_string(),
    };
    probe.note("bounded workers", limited.is_ok(), note);
    for_files.max(1)
}

/// Returns the error of a failed io_uring call. A filter may forbid one of the three system calls and allow the others.
fn failed(call: &'static str, errno: Errno) -> RingError {
    if !errno.is_forbidden() {
        return RingError::Call { name: call, errno };
    }
    let disabled = read_line("/proc/sys/kernel/io_uring_disabled").and_then(|line| line.parse().ok());
    RingError::Refused { call, errno, disabled }
}

/// Enters the ring once, with nothing to do. A filter that forbids this call would otherwise end the core at its first
/// turn.
fn try_enter(uring: &IoUring, flags: u32) -> Result<(), RingError> {
    // SAFETY: no argument is given, and nothing is submitted.
    let entered = unsafe { uring.submitter().enter::<libc::sigset_t>(0, 0, flags, None) };
    entered.map(drop).map_err(|error| failed("io_uring_enter", error.into()))
}

/// Returns the note for a missing congestion control: the fallback, the reason and what to allow.
fn no_congestion(name: &str, errno: Errno) -> String {
    let default = read_line("/proc/sys/net/ipv4/tcp_congestion_control").unwrap_or_default();
    let allow = if errno.is_forbidden() {
        let allowed = read_line("/proc/sys/net/ipv4/tcp_allowed_congestion_control").unwrap_or_default();
        format!("`sysctl net.ipv4.tcp_allowed_congestion_control='{allowed} {name}'`, or give CAP_NET_ADMIN")
    } else {
        format!("`modprobe tcp_{name}`")
    };
    format!("the system's default, {default}, instead: {errno}: {allow}")
}

/// Probes the requests and features that the kernel supports.
fn look(uring: &IoUring, probe: &mut Probe) -> Result<Abilities, RingError> {
    let mut known = io_uring::Probe::new();
    uring
        .submitter()
        .register_probe(&mut known)
        .map_err(|error| failed("io_uring_register", error.into()))?;
    let parameters = uring.params();
    let features = [
        (parameters.is_feature_nodrop(), "completions that are never dropped (5.5)"),
        (parameters.is_feature_fast_poll(), "poll-driven sockets (5.7)"),
        (parameters.is_feature_ext_arg(), "waits with a time limit (5.11)"),
    ];
    let what = missing(|code| known.is_supported(code), features);
    if !what.is_empty() {
        return Err(RingError::Missing { kernel: probe.kernel.clone(), what });
    }
    // The kernel reports copied sends only since 6.2. Without that report, nothing supports a choice between the two
    // kinds of send.
    let zero_copy = known.is_supported(opcode::SendZc::CODE) && release(&probe.kernel) >= (6, 2);
    probe.note(ZERO_COPY_SEND, zero_copy, if zero_copy { "" } else { "before 6.2: copying sends" });
    let truncate = known.is_supported(opcode::Ftruncate::CODE);
    probe.note(
        "truncate in the ring",
        truncate,
        if truncate { "" } else { "before 6.9: on a helper thread" },
    );
    Ok(Abilities { truncate, zero_copy, ..Abilities::default() })
}

/// Returns the needed operations and features that the kernel lacks.
fn missing(is_supported: impl Fn(u8) -> bool, features: [(bool, &'static str); 3]) -> Vec<&'static str> {
    let opcodes = NEEDED.iter().map(|(code, name)| (is_supported(*code), *name));
    opcodes.chain(features).filter(|(has, _)| !has).map(|(_, name)| name).collect()
}

/// Returns the major and minor number of a release such as `6.18.44-custom`.
fn release(text: &str) -> (u32, u32) {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit()).map(|part| part.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

fn read_line(path: &str) -> Option<String> {
    std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Before the fix, a ring opened on Linux 5.15 and hung when it was dropped: that kernel cannot cancel all requests
    /// at once.
    #[test]
    fn kernels_before_6_1_are_refused_with_what_they_lack() {
        let has = [(true, ""); 3];
        // The last operations of 5.15 to 5.17, of 5.19, of 6.0 and of 6.1.
        for (last, is_refused) in [(39, true), (46, true), (47, true), (48, false)] {
            let what = missing(|code| code <= last, has);
            let expected = if is_refused { &["IORING_OP_SENDMSG_ZC (6.1)"][..] } else { &[] };
            assert_eq!(what, expected, "the last operation is {last}");
        }
        let error =
            RingError::Missing { kernel: "5.15.0-91".to_owned(), what: missing(|_| true, [(false, "x"); 3]) };
        assert!(error.to_string().contains("Linux 5.15.0-91 is too old"), "{error}");
    }

    #[test]
    fn releases_are_compared_by_their_numbers() {
        assert_eq!(release("6.18.44-fc-v657"), (6, 18));
        assert_eq!(release("6.1-rc2"), (6, 1));
        assert!(release("5.15.0") < (6, 2) && release("") < (6, 2));
    }
}
