//! Simulates hosts that lack a feature: a thread of a test, or a child process, gives up a system call or a right
//! before it starts.

#![expect(unsafe_code, reason = "only the kernel can take something away")]

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// CAP_NET_ADMIN (capabilities(7)).
pub const NET_ADMIN: i32 = 12;
/// CAP_IPC_LOCK.
pub const IPC_LOCK: i32 = 14;
/// Operation of io_uring_register(2) that registers buffers, as its second argument.
pub const REGISTER_BUFFERS: (u32, u32) = (1, 0);

/// System call that fails.
#[derive(Clone, Copy)]
pub struct Forbidden {
    pub call: libc::c_long,
    pub errno: i32,
    /// Arguments with which the call fails, as position (from 0) and value. With others it succeeds.
    pub with: &'static [(u32, u32)],
}

impl Forbidden {
    pub const fn always(call: libc::c_long, errno: i32) -> Self {
        Self { call, errno, with: &[] }
    }

    /// Lets setsockopt(2) fail for TCP_CONGESTION.
    pub const fn congestion(errno: i32) -> Self {
        const OPTION: &[(u32, u32)] = &[(1, libc::IPPROTO_TCP as u32), (2, libc::TCP_CONGESTION as u32)];
        Self { call: libc::SYS_setsockopt, errno, with: OPTION }
    }

    /// Returns a seccomp filter (seccomp(2)). In the filter's data, the call's number is at offset 0 and the arguments
    /// start at 16.
    fn filter(self) -> Vec<libc::sock_filter> {
        let compared = [(0, self.call as u32)].into_iter();
        let compared: Vec<_> =
            compared.chain(self.with.iter().map(|(at, value)| (16 + 8 * at, *value))).collect();
        let mut filter = Vec::new();
        for (at, value) in &compared {
            // The jump goes to the last line, which allows the call.
            let to_end = u8::try_from(2 * compared.len() - filter.len()).expect("a few");
            filter.push(libc::sock_filter { code: 0x20, jt: 0, jf: 0, k: *at });
            filter.push(libc::sock_filter { code: 0x15, jt: 0, jf: to_end - 1, k: *value });
        }
        let errno = libc::SECCOMP_RET_ERRNO | self.errno as u32;
        filter.push(libc::sock_filter { code: 0x06, jt: 0, jf: 0, k: errno });
        filter.push(libc::sock_filter { code: 0x06, jt: 0, jf: 0, k: libc::SECCOMP_RET_ALLOW });
        filter
    }

    /// Makes the call fail on this thread from now on.
    pub fn here(self) {
        install(&self.filter()).expect("filters are part of every kernel with io_uring");
    }

    /// Makes the call fail in the child and in its children.
    pub fn of(self, command: &mut Command) {
        let filter = self.filter();
        // SAFETY: two prctl(2), which a child may call after fork(2). The filter was made before.
        unsafe { command.pre_exec(move || install(&filter)) };
    }
}

fn install(filter: &[libc::sock_filter]) -> io::Result<()> {
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    // SAFETY: the call takes no memory. Every process may give up this right.
    if unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: `program` and its filter outlive the call, which copies them.
    match unsafe { libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Removes a capability from the child and its children. A process that may not remove it does not have it either.
pub fn without_capability(command: &mut Command, capability: i32) {
    let take = move || {
        // SAFETY: the call takes no memory.
        unsafe { libc::prctl(libc::PR_CAPBSET_DROP, capability, 0, 0, 0) };
        Ok(())
    };
    // SAFETY: one prctl(2), which a child may call after fork(2).
    unsafe { command.pre_exec(take) };
}

/// Limits the memory that the child and its children may lock.
pub fn with_memlock(command: &mut Command, bytes: u64) {
    without_capability(command, IPC_LOCK);
    let limit = move || {
        let limit = libc::rlimit { rlim_cur: bytes, rlim_max: bytes };
        // SAFETY: `limit` is a live rlimit.
        match unsafe { libc::setrlimit(libc::RLIMIT_MEMLOCK, &raw const limit) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // SAFETY: one setrlimit(2), which a child may call after fork(2).
    unsafe { command.pre_exec(limit) };
}

#[repr(C)]
struct Header {
    version: u32,
    process: i32,
}

#[repr(C)]
#[derive(Clone, Copy)]
struct Rights {
    effective: u32,
    permitted: u32,
    inheritable: u32,
}

/// Gives up all capabilities of this thread (capset(2), version 3).
pub fn give_up_rights() {
    let header = Header { version: 0x2008_0522, process: 0 };
    let none = [Rights { effective: 0, permitted: 0, inheritable: 0 }; 2];
    // SAFETY: both structures have the layout that capset(2) describes, and outlive the call.
    let result = unsafe { libc::syscall(libc::SYS_capset, &raw const header, none.as_ptr()) };
    assert_eq!(result, 0, "everybody may give rights up");
}

/// Returns the number of bytes that this process may lock.
pub fn memlock() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a live rlimit.
    let result = unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &raw mut limit) };
    assert_eq!(result, 0);
    limit.rlim_cur
}

/// Lets this process open as many descriptors as its hard limit allows, and returns that number.
pub fn raise_descriptor_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a live rlimit.
    assert_eq!(unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) }, 0);
    limit.rlim_cur = limit.rlim_max;
    // SAFETY: `limit` is a live rlimit.
    assert_eq!(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) }, 0);
    limit.rlim_cur
}
