//! sendfile(2) to a connection, without waiting and without a SIGPIPE. See kernel-notes/sendfile.md.

use std::mem::MaybeUninit;
use std::ptr;

use crate::uring::errno::Errno;

fn last() -> Errno {
    std::io::Error::last_os_error().into()
}

fn only_broken_pipe() -> libc::sigset_t {
    let mut set = MaybeUninit::uninit();
    // SAFETY: the call initialises the set that it is given.
    unsafe { libc::sigemptyset(set.as_mut_ptr()) };
    // SAFETY: the call above has initialised the set.
    let mut set = unsafe { set.assume_init() };
    // SAFETY: the set is live and initialised.
    unsafe { libc::sigaddset(&raw mut set, libc::SIGPIPE) };
    set
}

/// Blocks SIGPIPE for good in this thread, and in all threads that it starts. Their writes then only fail.
pub(crate) fn block_broken_pipe() {
    let pipe = only_broken_pipe();
    // SAFETY: the set lives through the call, and the old mask is not requested.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const pipe, ptr::null_mut()) };
}

/// Whether a SIGPIPE is pending for this thread.
fn is_pending() -> bool {
    let mut pending = only_broken_pipe();
    // SAFETY: the set lives through the call.
    unsafe { libc::sigpending(&raw mut pending) };
    // SAFETY: the set is live and initialised.
    unsafe { libc::sigismember(&raw const pending, libc::SIGPIPE) == 1 }
}

/// Runs `send` so that a closed connection raises no SIGPIPE in this thread. sendfile(2) takes no MSG_NOSIGNAL, and not
/// every program that embeds Ringway ignores the signal.
fn without_signal(send: impl FnOnce() -> Result<usize, Errno>) -> Result<usize, Errno> {
    let pipe = only_broken_pipe();
    let mut before = only_broken_pipe();
    // SAFETY: both sets live through the call.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const pipe, &raw mut before) };
    let was_pending = is_pending();
    let result = send();
    if result == Err(Errno::BROKEN_PIPE) && !was_pending {
        let no_time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: set and time live through the call, and no signal information is requested.
        unsafe { libc::sigtimedwait(&raw const pipe, ptr::null_mut(), &raw const no_time) };
    }
    // SAFETY: the set lives through the call, and the old mask is not requested.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const before, ptr::null_mut()) };
    result
}

/// Sets a connection's status flags: none if its calls wait, else O_NONBLOCK.
fn set_waiting(socket: i32, waits: bool) -> Result<(), Errno> {
    let flags = if waits { 0 } else { libc::O_NONBLOCK };
    // SAFETY: the call takes no pointers.
    if unsafe { libc::fcntl(socket, libc::F_SETFL, flags) } == 0 { Ok(()) } else { Err(last()) }
}

/// Sends some of `bytes` at `offset` of a file. Fails with `AGAIN` if the send buffer is full.
///
/// io_uring waits only on a connection in blocking mode, so all connections are in that mode. This one is non-blocking
/// during the call. No request notices that, because this thread issues all requests of the connection.
pub(super) fn send_file(socket: i32, file: i32, offset: u64, bytes: usize) -> Result<usize, Errno> {
    let mut offset = libc::off64_t::try_from(offset).map_err(|_| Errno::INVALID)?;
    set_waiting(socket, false)?;
    let sent = without_signal(|| {
        // SAFETY: the offset lives through the call; all other arguments are numbers.
        let sent = unsafe { libc::sendfile64(socket, file, &raw mut offset, bytes) };
        usize::try_from(sent).map_err(|_| last())
    });
    set_waiting(socket, true)?;
    sent
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    use super::*;

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
        let dialled = TcpStream::connect(listener.local_addr().expect("bound")).expect("somebody listens");
        (dialled, listener.accept().expect("somebody dialled").0)
    }

    /// Opens the test binary itself, a file that exists and is in the page cache.
    fn file() -> std::fs::File {
        std::fs::File::open(std::env::current_exe().expect("it runs")).expect("it is there")
    }

    fn flags(socket: &TcpStream) -> i32 {
        // SAFETY: the call takes no pointers.
        unsafe { libc::fcntl(socket.as_raw_fd(), libc::F_GETFL) }
    }

    #[test]
    fn a_send_on_a_closed_connection_is_an_error_and_raises_no_signal() {
        let (one, _two) = pair();
        one.shutdown(Shutdown::Write).expect("connected");
        // SAFETY: the default action is no handler of this process. Sockets of other tests send with MSG_NOSIGNAL.
        let before = unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
        let sent = send_file(one.as_raw_fd(), file().as_raw_fd(), 0, 4096);
        let pending = is_pending();
        // SAFETY: restores the previous handler.
        unsafe { libc::signal(libc::SIGPIPE, before) };
        assert_eq!(sent, Err(Errno::BROKEN_PIPE));
        assert!(!pending, "the signal was taken back");
    }

    #[test]
    fn a_full_socket_is_reported_and_left_as_it_was() {
        let (one, mut two) = pair();
        let file = file();
        let before = flags(&one);
        let mut sent = 0;
        let refused = loop {
            match send_file(one.as_raw_fd(), file.as_raw_fd(), 0, 100_000) {
                Ok(count) => sent += count,
                Err(errno) => break errno,
            }
        };
        assert_eq!((refused, flags(&one)), (Errno::AGAIN, before));
        drop(one);
        let mut got = Vec::new();
        two.read_to_end(&mut got).expect("an orderly end");
        assert_eq!(got.len(), sent);
    }
}
