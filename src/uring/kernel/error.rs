//! Errors of creating a ring. Their texts say what to allow on the host.

use crate::uring::errno::Errno;

/// Reason why no ring can be created on this host.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RingError {
    /// The system refuses io_uring to this process, by a sysctl or a seccomp filter.
    #[error("{}", match disabled {
        Some(level @ 1..) => format!(
            "io_uring is switched off on this host ({call}: {errno}; kernel.io_uring_disabled = {level}): set \
             `sysctl kernel.io_uring_disabled=0`, or 1 and kernel.io_uring_group to a group of this process"
        ),
        _ => format!(
            "io_uring is refused to this process ({call}: {errno}; kernel.io_uring_disabled {}): a seccomp filter \
             forbids it, as the default profiles of container runtimes do: allow io_uring_setup, io_uring_enter and \
             io_uring_register in the container's seccomp profile (docker: --security-opt seccomp=PROFILE; \
             kubernetes: seccompProfile.localhostProfile; systemd: SystemCallFilter=@aio), and let it lock memory \
             for registered buffers (--ulimit memlock=-1, LimitMEMLOCK=infinity)",
            if disabled.is_some() { "= 0" } else { "unknown" }
        ),
    })]
    Refused {
        /// First of the three io_uring system calls that is refused.
        call: &'static str,
        /// Error of that call: EPERM, EACCES or ENOSYS.
        #[source]
        errno: Errno,
        /// Value of the sysctl kernel.io_uring_disabled, if it can be read.
        disabled: Option<u8>,
    },
    /// The kernel is too old.
    #[error(
        "Linux {kernel} is too old for Ringway's rings: it lacks {}. Linux 6.1 is enough, 6.9 has everything",
        what.join(", ")
    )]
    Missing {
        /// Release of the kernel.
        kernel: String,
        /// Operations and features that the kernel lacks.
        what: Vec<&'static str>,
    },
    /// The queues do not fit the memory that may be locked.
    #[error(
        "the ring's queues do not fit the memory that may be locked ({limit} bytes): raise it (`ulimit -l`, systemd \
         LimitMEMLOCK=, docker --ulimit memlock=-1) or give CAP_IPC_LOCK"
    )]
    Memory {
        /// Value of RLIMIT_MEMLOCK in bytes.
        limit: u64,
    },
    /// A system call failed that normally does not.
    #[error("{name} failed while the ring was made: {errno}")]
    Call {
        /// Name of the system call.
        name: &'static str,
        /// Error of the system call.
        #[source]
        errno: Errno,
    },
}
