//! Job control of the process's terminal.

/// Lets the process and its children write to their terminal from the background, also after `stty tostop`.
///
/// A handler would not do: the kernel would raise SIGTTOU again at each attempt of the write.
pub fn ignore_terminal_stops() {
    // SAFETY: the call installs no handler, and takes no pointers.
    unsafe { libc::signal(libc::SIGTTOU, libc::SIG_IGN) };
}
