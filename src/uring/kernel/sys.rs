//! Safe wrappers for system calls that io_uring lacks, that it would hand to its workers, or that never block.

use std::ffi::CStr;
use std::io;
use std::mem::{size_of, size_of_val};
use std::net::SocketAddr;
use std::os::fd::{FromRawFd, OwnedFd};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::base::ids::{Nanos, UnixNanos};
use crate::base::limits::UNACKNOWLEDGED_TIMEOUT;
use crate::uring::errno::Errno;
use crate::uring::op::{Congestion, SocketOptions, Space};

use super::address::Address;

/// Longest name of a congestion control (TCP_CA_NAME_MAX).
const CONGESTION_BYTES_MAX: usize = 16;
/// Offset of `tcpi_min_rtt` in `struct tcp_info` (linux/tcp.h), in microseconds. libc declares only the fields before
/// it.
const AT_MIN_RTT: usize = 148;
/// Round trip from which on a lost packet slows cubic down a lot. Networks of one site stay below it.
const FAR: Nanos = Nanos::from_millis(5);

fn last() -> Errno {
    Errno::from(io::Error::last_os_error())
}

pub(super) fn check(result: libc::c_int) -> Result<libc::c_int, Errno> {
    if result < 0 { Err(last()) } else { Ok(result) }
}

/// Returns the time of CLOCK_MONOTONIC.
pub(super) fn monotonic() -> Nanos {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a live timespec.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) };
    assert_eq!(result, 0, "the monotonic clock is always there");
    // Both are non-negative for this clock.
    Nanos(time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
}

/// Returns the time of CLOCK_BOOTTIME, which also runs while the system is suspended.
pub fn boot_time() -> Nanos {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a live timespec.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time) };
    assert_eq!(result, 0, "Linux has this clock since 2.6.39");
    // Both are non-negative for this clock.
    Nanos(time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
}

/// Returns the wall-clock time, in nanoseconds since 1970.
pub(super) fn wall() -> UnixNanos {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixNanos(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

pub(super) fn eventfd() -> Result<OwnedFd, Errno> {
    // SAFETY: the call takes no pointers.
    let raw = check(unsafe { libc::eventfd(0, libc::EFD_CLOEXEC) })?;
    // SAFETY: the descriptor is new, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(raw) })
}

/// Sets whether calls on an eventfd or a socket wait. The setting applies to all duplicates of the descriptor.
pub(super) fn set_waiting(raw: i32, reads_wait: bool) -> Result<(), Errno> {
    let flags = if reads_wait { 0 } else { libc::O_NONBLOCK };
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::fcntl(raw, libc::F_SETFL, flags) }).map(|_| ())
}

/// Closes a descriptor that nothing else refers to. Linux frees the number even if close(2) fails.
pub(super) fn close(raw: i32) {
    // SAFETY: the call takes no pointers, and the caller is the only owner of the number.
    let _number_is_free_either_way = unsafe { libc::close(raw) };
}

/// Creates a TCP socket with Nagle's algorithm off. The requested congestion control is set if the system has it.
pub(super) fn tcp_socket(address: SocketAddr, options: SocketOptions) -> Result<i32, Errno> {
    let raw = socket(address)?;
    set_nodelay(raw);
    set_unacknowledged_timeout(raw, UNACKNOWLEDGED_TIMEOUT);
    if let Some(congestion) = options.congestion {
        let _default_stays_and_the_probe_says_so = set_congestion(raw, congestion);
    }
    Ok(raw)
}

fn socket(address: SocketAddr) -> Result<i32, Errno> {
    let family = if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::socket(family, libc::SOCK_STREAM | libc::SOCK_CLOEXEC, 0) })
}

/// Creates a listening socket. Returns the socket with the address that it is bound to. After a restart, the address
/// can be bound again at once.
pub(super) fn listen(
    address: SocketAddr,
    backlog: u32,
    options: SocketOptions,
) -> Result<(i32, SocketAddr), Errno> {
    let raw = tcp_socket(address, options)?;
    let bound = bind_and_listen(raw, address, backlog);
    if bound.is_err() {
        close(raw);
    }
    bound.map(|address| (raw, address))
}

fn bind_and_listen(raw: i32, address: SocketAddr, backlog: u32) -> Result<SocketAddr, Errno> {
    set_flag(raw, libc::SOL_SOCKET, libc::SO_REUSEADDR)?;
    let wanted = Address::of(address);
    // SAFETY: pointer and length describe `wanted`, which lives through the call.
    check(unsafe { libc::bind(raw, wanted.pointer(), wanted.bytes()) })?;
    let backlog = i32::try_from(backlog).unwrap_or(i32::MAX);
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::listen(raw, backlog) })?;
    let mut got = Address::empty();
    let (pointer, length) = got.pointers_mut();
    // SAFETY: both point into `got`, which has space for either family and lives through the call.
    check(unsafe { libc::getsockname(raw, pointer, length) })?;
    got.socket().ok_or(Errno::INVALID)
}

fn set_option(raw: i32, level: i32, name: i32, value: &[u8]) -> Result<(), Errno> {
    let bytes = libc::socklen_t::try_from(value.len()).map_err(|_| Errno::INVALID)?;
    // SAFETY: pointer and length describe `value`, which lives through the call.
    check(unsafe { libc::setsockopt(raw, level, name, value.as_ptr().cast(), bytes) }).map(|_| ())
}

fn set_flag(raw: i32, level: i32, name: i32) -> Result<(), Errno> {
    set_option(raw, level, name, &1_i32.to_ne_bytes())
}

/// Shuts a connection down in both directions (shutdown(2)). The call does not wait for unsent bytes.
pub(super) fn shut_down(raw: i32) -> Result<(), Errno> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::shutdown(raw, libc::SHUT_RDWR) }).map(|_| ())
}

/// Drops a connection with all unsent bytes, so that the kernel returns the buffers of zero-copy sends. Before Linux
/// 6.7 the call fails with EBUSY while a thread waits on the connection. See kernel-notes/cancellation.md.
pub(super) fn disconnect(raw: i32) -> Result<(), Errno> {
    let nobody = libc::sockaddr { sa_family: libc::AF_UNSPEC as libc::sa_family_t, sa_data: [0; 14] };
    let bytes = size_of::<libc::sockaddr>() as libc::socklen_t;
    // SAFETY: pointer and length describe `nobody`, which lives through the call.
    check(unsafe { libc::connect(raw, &raw const nobody, bytes) }).map(|_| ())
}

/// Limits the time for which a peer may leave sent bytes unacknowledged, or accept none. Accepted connections inherit
/// it.
fn set_unacknowledged_timeout(raw: i32, timeout: Nanos) {
    let millis = u32::try_from(timeout.0 / Nanos::MILLISECOND.0).unwrap_or(u32::MAX);
    let _next_operation_says_so =
        set_option(raw, libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT, &millis.to_ne_bytes());
}

/// Switches Nagle's algorithm off. A socket that refuses this is broken already, and its next operation fails.
pub(super) fn set_nodelay(raw: i32) {
    let _next_operation_says_so = set_flag(raw, libc::IPPROTO_TCP, libc::TCP_NODELAY);
}

fn set_congestion(raw: i32, congestion: Congestion) -> Result<(), Errno> {
    set_option(raw, libc::IPPROTO_TCP, libc::TCP_CONGESTION, congestion.name().as_bytes())
}

/// Returns the congestion control of a connection.
pub(super) fn congestion(raw: i32) -> Result<String, Errno> {
    let mut name = [0_u8; CONGESTION_BYTES_MAX];
    let mut bytes = CONGESTION_BYTES_MAX as libc::socklen_t;
    let level = libc::IPPROTO_TCP;
    let option = libc::TCP_CONGESTION;
    // SAFETY: `name` and `bytes` live through the call, and `bytes` is the size of `name`.
    check(unsafe { libc::getsockopt(raw, level, option, name.as_mut_ptr().cast(), &raw mut bytes) })?;
    Ok(String::from_utf8_lossy(&name).trim_end_matches('\0').to_owned())
}

/// Lets a connection with a long round trip use bbr, and any other one cubic. If the system refuses that, the
/// connection keeps what it has. See kernel-notes/congestion.md.
pub(super) fn suit_distance(raw: i32) {
    let Ok(round_trip) = shortest_round_trip(raw) else { return };
    let wanted = if round_trip < FAR { Congestion::Cubic } else { Congestion::Bbr };
    if congestion(raw).is_ok_and(|now| now != wanted.name()) {
        let _keeps_its_own = set_congestion(raw, wanted);
    }
}

/// Returns the shortest round trip that the kernel has seen on a connection in the last minutes.
fn shortest_round_trip(raw: i32) -> Result<Nanos, Errno> {
    let mut info = [0_u8; AT_MIN_RTT + 4];
    let mut bytes = info.len() as libc::socklen_t;
    // SAFETY: `info` and `bytes` live through the call, and `bytes` is the size of `info`.
    check(unsafe {
        libc::getsockopt(raw, libc::IPPROTO_TCP, libc::TCP_INFO, info.as_mut_ptr().cast(), &raw mut bytes)
    })?;
    if (bytes as usize) < info.len() {
        return Err(Errno::NOT_SUPPORTED);
    }
    let micros = info.last_chunk().map_or(0, |last| u32::from_ne_bytes(*last));
    Ok(Nanos(u64::from(micros) * 1000))
}

/// Checks whether connections of this process may use a congestion control.
pub(super) fn try_congestion(congestion: Congestion) -> Result<(), Errno> {
    let raw = socket(SocketAddr::from(([127, 0, 0, 1], 0)))?;
    let result = set_congestion(raw, congestion);
    close(raw);
    result
}

/// Sets a file's status flags to O_DIRECT or none. This clears the O_NONBLOCK with which the file was opened.
pub(super) fn set_status(raw: i32, direct: bool) -> Result<(), Errno> {
    let flags = if direct { libc::O_DIRECT } else { 0 };
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::fcntl(raw, libc::F_SETFL, flags) }).map(|_| ())
}

/// Returns RLIMIT_MEMLOCK in bytes.
pub(super) fn memlock_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a live rlimit.
    let result = unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &raw mut limit) };
    if result == 0 { limit.rlim_cur } else { 0 }
}

/// Takes the exclusive advisory lock without waiting.
pub(super) fn lock(raw: i32) -> Result<(), Errno> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::flock(raw, libc::LOCK_EX | libc::LOCK_NB) }).map(|_| ())
}

/// Creates a file, mode 0600, for reading and writing, if the name is free.
pub(super) fn create(dir: i32, name: &CStr, direct: bool, mode: libc::mode_t) -> Result<i32, Errno> {
    let direct = if direct { libc::O_DIRECT } else { 0 };
    let flags = libc::O_RDWR | libc::O_CREAT | libc::O_EXCL | libc::O_CLOEXEC | direct;
    // SAFETY: the name is a C string.
    check(unsafe { libc::openat(dir, name.as_ptr(), flags, mode) })
}

/// Allocates blocks for the first `bytes` of a file, which become its size.
pub(super) fn allocate(raw: i32, bytes: u64) -> Result<(), Errno> {
    let bytes = libc::off_t::try_from(bytes).map_err(|_| Errno(libc::EFBIG))?;
    if bytes == 0 {
        return Ok(());
    }
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::fallocate(raw, 0, 0, bytes) }).map(|_| ())
}

/// Renames a file if the new name is free. The system call is made by number, as older releases of musl lack the
/// function.
pub(super) fn rename_new(from_dir: i32, from: &CStr, to_dir: i32, to: &CStr) -> Result<(), Errno> {
    let flags = libc::RENAME_NOREPLACE;
    let from_name = from.as_ptr();
    let to_name = to.as_ptr();
    // SAFETY: both names are C strings.
    let result = unsafe { libc::syscall(libc::SYS_renameat2, from_dir, from_name, to_dir, to_name, flags) };
    if result < 0 { Err(last()) } else { Ok(()) }
}

/// Creates a second name for a file. A symbolic link is not followed.
pub(super) fn link(from_dir: i32, from: &CStr, to_dir: i32, to: &CStr) -> Result<(), Errno> {
    let link = |name: &CStr, flags| {
        // SAFETY: both names are C strings.
        check(unsafe { libc::linkat(from_dir, name.as_ptr(), to_dir, to.as_ptr(), flags) }).map(drop)
    };
    if !from.is_empty() {
        return link(from, 0);
    }
    match link(from, libc::AT_EMPTY_PATH) {
        // Before Linux 6.10 that flag needs a capability.
        Err(Errno::NOT_FOUND) => {
            let path = std::ffi::CString::new(format!("{}{from_dir}", crate::uring::DESCRIPTORS));
            link(&path.map_err(|_| Errno::INVALID)?, libc::AT_SYMLINK_FOLLOW)
        }
        linked => linked,
    }
}

/// Blocks all signals in the calling thread, because an interrupted call would have to be repeated.
pub(super) fn block_signals() {
    // SAFETY: a sigset_t consists of integers, for which zeroes are valid.
    let mut all: libc::sigset_t = unsafe { std::mem::zeroed() };
    // SAFETY: `all` is a live signal set.
    let filled = unsafe { libc::sigfillset(&raw mut all) };
    // SAFETY: `all` is a live signal set; the old mask is not requested.
    let blocked = unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const all, std::ptr::null_mut()) };
    assert_eq!((filled, blocked), (0, 0), "neither has a reason to fail");
}

/// Removes a name of a file.
pub(super) fn unlink(dir: i32, name: &CStr) -> Result<(), Errno> {
    // SAFETY: the name is a C string.
    check(unsafe { libc::unlinkat(dir, name.as_ptr(), 0) }).map(|_| ())
}

pub(super) fn truncate(raw: i32, bytes: u64) -> Result<(), Errno> {
    let bytes = libc::off_t::try_from(bytes).map_err(|_| Errno(libc::EFBIG))?;
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::ftruncate(raw, bytes) }).map(|_| ())
}

pub(super) fn set_mode(raw: i32, mode: u32) -> Result<(), Errno> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::fchmod(raw, mode) }).map(|_| ())
}

pub(super) fn set_owner(raw: i32, user: u32, group: u32) -> Result<(), Errno> {
    // SAFETY: the call takes no pointers.
    check(unsafe { libc::fchown(raw, user, group) }).map(|_| ())
}

pub(super) fn set_modified(raw: i32, nanos: i128) -> Result<(), Errno> {
    let second = i128::from(Nanos::SECOND.0);
    let tv_sec = nanos.div_euclid(second).try_into().map_err(|_| Errno::INVALID)?;
    let tv_nsec = nanos.rem_euclid(second).try_into().map_err(|_| Errno::INVALID)?;
    let times = [libc::timespec { tv_sec: 0, tv_nsec: libc::UTIME_OMIT }, libc::timespec { tv_sec, tv_nsec }];
    // SAFETY: the call reads two times, and `times` outlives it.
    check(unsafe { libc::futimens(raw, times.as_ptr()) }).map(|_| ())
}

pub(super) fn space(raw: i32) -> Result<Space, Errno> {
    // SAFETY: a statvfs consists of integers, for which zeroes are valid.
    let mut facts: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: `facts` is a live statvfs.
    check(unsafe { libc::fstatvfs(raw, &raw mut facts) })?;
    let unit = facts.f_frsize;
    let total = facts.f_blocks.saturating_mul(unit);
    let available = facts.f_bavail.saturating_mul(unit);
    Ok(Space { total, available, inodes: facts.f_files, free_inodes: facts.f_favail })
}

/// FICLONERANGE of linux/fs.h: _IOW(0x94, 13, struct file_clone_range).
const FICLONERANGE: libc::Ioctl = 0x4020_940d;

/// Shares the content of one file with another from an offset on, copy on write.
pub(super) fn reflink(from: i32, to: i32, offset: u64) -> Result<(), Errno> {
    // A length of 0 reaches to the end of the source.
    let range =
        libc::file_clone_range { src_fd: from.into(), src_offset: 0, src_length: 0, dest_offset: offset };
    // SAFETY: the kernel only reads `range`, which has the type of this request and outlives the call.
    match check(unsafe { libc::ioctl(to, FICLONERANGE, &raw const range) }) {
        Ok(_) => Ok(()),
        // File systems without reflinks return either of these errors.
        Err(Errno(libc::ENOTTY) | Errno::INVALID) => Err(Errno::NOT_SUPPORTED),
        Err(errno) => Err(errno),
    }
}

/// Opens a directory again, to have a separate read position.
pub(super) fn reopen_directory(raw: i32) -> Result<OwnedFd, Errno> {
    let flags = libc::O_RDONLY | libc::O_DIRECTORY | libc::O_CLOEXEC;
    // SAFETY: the path is a static C string.
    let raw = check(unsafe { libc::openat(raw, c".".as_ptr(), flags) })?;
    // SAFETY: the descriptor is new, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(raw) })
}

/// Fills `out` with directory records (getdents64(2)). Returns 0 at the end.
pub(super) fn read_directory(raw: i32, out: &mut [u8]) -> Result<usize, Errno> {
    // SAFETY: pointer and length describe `out`, which lives through the call.
    let result = unsafe { libc::syscall(libc::SYS_getdents64, raw, out.as_mut_ptr(), out.len()) };
    usize::try_from(result).map_err(|_| last())
}

/// Returns the metadata of an open file.
pub(super) fn facts(file: i32) -> Result<libc::statx, Errno> {
    // SAFETY: a statx consists of integers, for which zeroes are valid.
    let mut facts: libc::statx = unsafe { std::mem::zeroed() };
    let flags = libc::AT_EMPTY_PATH;
    let mask = libc::STATX_BASIC_STATS | libc::STATX_BTIME;
    // SAFETY: the name is a C string and `facts` a live statx.
    check(unsafe { libc::statx(file, c"".as_ptr(), flags, mask, &raw mut facts) })?;
    Ok(facts)
}

/// Returns the metadata of a name in a directory. Links are not followed.
pub(super) fn facts_of(dir: i32, name: &CStr) -> Result<libc::statx, Errno> {
    // SAFETY: a statx consists of integers, for which zeroes are valid.
    let mut facts: libc::statx = unsafe { std::mem::zeroed() };
    let flags = libc::AT_SYMLINK_NOFOLLOW | libc::AT_NO_AUTOMOUNT;
    // SAFETY: the name is a C string and `facts` a live statx.
    check(unsafe { libc::statx(dir, name.as_ptr(), flags, libc::STATX_BASIC_STATS, &raw mut facts) })?;
    Ok(facts)
}

/// Returns the metadata of a name if the kernel has it in memory. Fails with `AGAIN` if the kernel would have to read
/// the disk, and with `INVALID` before Linux 5.12.
pub(super) fn facts_in_memory(dir: i32, name: &CStr) -> Result<libc::statx, Errno> {
    // SAFETY: an open_how consists of integers, for which zeroes are valid.
    let mut how: libc::open_how = unsafe { std::mem::zeroed() };
    how.flags = (libc::O_PATH | libc::O_NOFOLLOW | libc::O_CLOEXEC) as u64;
    how.resolve = libc::RESOLVE_CACHED;
    let bytes = size_of::<libc::open_how>();
    // SAFETY: the name is a C string, and pointer and length describe `how`.
    let raw = unsafe { libc::syscall(libc::SYS_openat2, dir, name.as_ptr(), &raw const how, bytes) };
    let raw = i32::try_from(raw).ok().filter(|raw| *raw >= 0).ok_or_else(last)?;
    let facts = facts(raw);
    close(raw);
    facts
}

/// Returns the mode of a name in a directory. Links are not followed.
pub(super) fn mode_of(dir: i32, name: &CStr) -> Result<u32, Errno> {
    // SAFETY: a stat consists of integers, for which zeroes are valid.
    let mut facts: libc::stat = unsafe { std::mem::zeroed() };
    // SAFETY: the name is a C string and `facts` a live stat.
    check(unsafe { libc::fstatat(dir, name.as_ptr(), &raw mut facts, libc::AT_SYMLINK_NOFOLLOW) })?;
    Ok(facts.st_mode)
}

/// Lets the calling thread run on every CPU that the process's first thread may use. A bound thread has started this
/// one, which would otherwise stay on the same CPU. If the first thread is bound too, its CPUs apply.
pub(super) fn run_where_the_process_may() -> Result<(), Errno> {
    let mut allowed = [0_u64; CPU_WORDS];
    // SAFETY: the call takes no pointers.
    let first = unsafe { libc::getpid() };
    // SAFETY: pointer and length describe `allowed`.
    check(unsafe { libc::sched_getaffinity(first, size_of_val(&allowed), allowed.as_mut_ptr().cast()) })?;
    // SAFETY: pointer and length describe `allowed`; 0 means the calling thread.
    check(unsafe { libc::sched_setaffinity(0, size_of_val(&allowed), allowed.as_ptr().cast()) }).map(|_| ())
}

/// Number of words in a CPU mask, each for 64 CPUs.
const CPU_WORDS: usize = 128;

/// Binds the calling thread to one of the CPUs that it may run on. `place` is an index from 0 into these CPUs.
pub(crate) fn run_on_cpu(place: usize) -> Result<(), Errno> {
    const WORD_BITS: usize = u64::BITS as usize;
    const _: () = assert!(size_of::<libc::cpu_set_t>() <= CPU_WORDS * size_of::<u64>());
    let mut allowed = [0_u64; CPU_WORDS];
    // SAFETY: pointer and length describe `allowed`; 0 means the calling thread.
    check(unsafe { libc::sched_getaffinity(0, size_of_val(&allowed), allowed.as_mut_ptr().cast()) })?;
    let is_allowed = |cpu: &usize| allowed[cpu / WORD_BITS] & (1 << (cpu % WORD_BITS)) != 0;
    let cpu = (0..allowed.len() * WORD_BITS).filter(is_allowed).nth(place).ok_or(Errno::INVALID)?;
    let mut set = [0_u64; CPU_WORDS];
    set[cpu / WORD_BITS] = 1 << (cpu % WORD_BITS);
    // SAFETY: pointer and length describe `set`; 0 means the calling thread.
    check(unsafe { libc::sched_setaffinity(0, size_of_val(&set), set.as_ptr().cast()) }).map(|_| ())
}

/// Returns the free pages inside of all heaps to the kernel. Does nothing with another C library than glibc.
pub(in crate::uring) fn trim_heaps() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes no pointers, and any thread may make it at any time.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::{AsRawFd, FromRawFd};

    use super::*;

    #[test]
    fn connections_that_are_taken_inherit_the_listeners_congestion_control() {
        for wanted in Congestion::ALL {
            if try_congestion(wanted).is_err() {
                support::skip(wanted.name());
                continue;
            }
            let options = SocketOptions { congestion: Some(wanted) };
            let (raw, address) = listen(([127, 0, 0, 1], 0).into(), 4, options).expect("loopback");
            // SAFETY: the descriptor is new, and nothing else owns it.
            let listener = unsafe { TcpListener::from_raw_fd(raw) };
            let _dialled = TcpStream::connect(address).expect("somebody listens");
            let (taken, _) = listener.accept().expect("somebody dialled");
            assert_eq!(congestion(taken.as_raw_fd()), Ok(wanted.name().to_owned()));
        }
    }

    /// Before the fix, core 0 was bound to CPU 0 even where the process may not use it, as in a container. No node
    /// opened there.
    #[test]
    fn a_thread_is_bound_by_place_among_the_cpus_that_it_may_run_on() {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let bound = std::thread::spawn(move || {
            let last = run_on_cpu(count - 1);
            (last, run_on_cpu(0), run_on_cpu(1))
        });
        let bound = bound.join().expect("it ends");
        assert_eq!(bound, (Ok(()), Ok(()), Err(Errno::INVALID)), "one is left, of place 0");
    }
}
