//! Group of processes that cannot outlive this process (kernel-notes/pipe-kills-group.md).

use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};

/// Command of fcntl(2) that chooses the signal of `O_ASYNC`. libc does not declare it for every target.
const F_SETSIG: libc::c_int = 10;

/// Process with its descendants. The kernel kills them when this value is dropped, or this process ends in any way.
///
/// The value collects every child of this process, so the process must not wait for others.
#[derive(Debug)]
pub struct ProcessGroup {
    leader: libc::pid_t,
    status: Option<ExitStatus>,
    _pipe: (PipeReader, PipeWriter),
}

/// Terminal on standard input, whose foreground this process has. It gets that back when the value is dropped, with
/// the present settings. The process has to ignore SIGTTOU.
#[derive(Debug)]
pub struct Foreground(Termios);

impl Foreground {
    /// Returns the terminal, if this process is in its foreground.
    #[must_use]
    pub fn of_input() -> Option<Self> {
        tcgetattr(io::stdin()).ok().filter(|_| foreground_group() == own_group()).map(Self)
    }

    /// Returns whether standard input is the terminal of this process, and another group is in its foreground.
    #[must_use]
    pub fn is_taken() -> bool {
        ![-1, own_group()].contains(&foreground_group())
    }
}

impl Drop for Foreground {
    fn drop(&mut self) {
        // A killed engine leaves its settings behind.
        let _has_hung_up =
            take_foreground().and_then(|()| Ok(tcsetattr(io::stdin(), OptionalActions::Now, &self.0)?));
    }
}

impl ProcessGroup {
    /// Starts a command as the leader of a new group, with one more open descriptor. With a terminal, the group gets
    /// its foreground, and ignores Ctrl-Z: no shell would continue it.
    ///
    /// # Errors
    /// The command cannot be started.
    pub fn start(
        mut command: Command,
        inherited: BorrowedFd<'_>,
        terminal: Option<&Foreground>,
        ignores_hang_up: bool,
    ) -> io::Result<Self> {
        // An orphan counts for its group until it is collected, which the first process of a container may never do.
        // SAFETY: the call takes no pointers.
        checked(unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, libc::c_ulong::from(true)) })?;
        let pipe = io::pipe()?;
        let ends = [pipe.0.as_raw_fd(), pipe.1.as_raw_fd()];
        let inherited = inherited.as_raw_fd();
        let has_terminal = terminal.is_some();
        let prepare = move || {
            if ignores_hang_up {
                ignore(libc::SIGHUP);
            }
            if has_terminal {
                ignore(libc::SIGTSTP);
                take_foreground()?;
            }
            for end in ends {
                control(end, libc::F_SETOWN, -std::process::id().cast_signed())?;
                control(end, F_SETSIG, libc::SIGKILL)?;
                control(end, libc::F_SETFL, libc::O_ASYNC)?;
            }
            control(inherited, libc::F_SETFD, 0)
        };
        // SAFETY: `prepare` makes only system calls that are safe after a fork, and allocates nothing.
        unsafe { command.pre_exec(prepare) };
        let leader = command.process_group(0).spawn()?.id().cast_signed();
        Ok(Self { leader, status: None, _pipe: pipe })
    }

    /// Collects the processes that have ended. Returns the status of the leader if it has.
    pub fn collect(&mut self) -> Option<ExitStatus> {
        loop {
            let mut status = 0;
            // SAFETY: `status` is a live integer.
            match unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) } {
                ..=0 => return self.status,
                ended if ended == self.leader => self.status = Some(ExitStatus::from_raw(status)),
                _ => {}
            }
        }
    }

    /// Sends a signal to the leader, unless that has ended.
    pub fn signal_leader(&self, signal: i32) {
        if self.status.is_none() {
            // SAFETY: the call takes no pointers. The id is the leader's until `collect` has its status.
            unsafe { libc::kill(self.leader, signal) };
        }
    }

    /// Sends a signal to the group, or none for 0. Returns whether the group has a process.
    pub fn signal(&self, signal: i32) -> bool {
        // SAFETY: the call takes no pointers.
        let sent = checked(unsafe { libc::kill(-self.leader, signal) });
        !sent.is_err_and(|error| error.raw_os_error() == Some(libc::ESRCH))
    }
}

fn ignore(signal: libc::c_int) {
    // SAFETY: the call installs no handler, and takes no pointers.
    unsafe { libc::signal(signal, libc::SIG_IGN) };
}

fn own_group() -> libc::pid_t {
    // SAFETY: the call takes no pointers.
    unsafe { libc::getpgrp() }
}

/// Returns the group in the foreground of standard input, or -1 if that is not the terminal of this process.
fn foreground_group() -> libc::pid_t {
    // SAFETY: the call takes no pointers.
    unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) }
}

fn take_foreground() -> io::Result<()> {
    // SAFETY: the call takes no pointers.
    checked(unsafe { libc::tcsetpgrp(libc::STDIN_FILENO, own_group()) })
}

fn control(file: RawFd, command: libc::c_int, value: libc::c_int) -> io::Result<()> {
    // SAFETY: the commands of this module take an integer, and no pointer.
    checked(unsafe { libc::fcntl(file, command, value) })
}

fn checked(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Lets the process and its children write to their terminal from the background, also after `stty tostop`.
///
/// A handler would not do: the kernel would raise SIGTTOU again at each attempt of the write.
pub fn ignore_terminal_stops() {
    // SAFETY: the call installs no handler, and takes no pointers.
    unsafe { libc::signal(libc::SIGTTOU, libc::SIG_IGN) };
}
