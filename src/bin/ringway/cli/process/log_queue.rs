//! Queue between the threads that log and the log's reader, so that a reader that stalls does not stall the node.
//!
//! One thread writes the lines. A full queue drops its oldest lines, because the last ones say why a process has ended.
//! The crate `tracing-appender` drops the newest, and cannot be flushed from a panic hook.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use ringway::status::{Problem, ProblemKind};

use super::output::count;

/// Most bytes that wait for the reader. A longer line is kept while it is the only one.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// Time without progress after which the reader counts as stalled.
const STALL_TIME: Duration = Duration::from_secs(3);
/// Longest wait at the end of the process for a reader that is slow.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(15);
/// Pause before the next write to a full descriptor that does not block.
const PAUSE: Duration = Duration::from_millis(10);

/// Lines on their way to a file, a pipe or a terminal.
#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<State>,
    queued: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Start of the write that is under way.
    writing_since: Option<Instant>,
    /// Number of lines that were dropped since the start, and number of those that the log has named.
    dropped: u64,
    told: u64,
    /// Whether lines were dropped since the reader last had all others.
    is_losing: bool,
}

impl LogQueue {
    /// Starts the thread that writes to `out`.
    pub(super) fn start(out: File) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let theirs = Arc::clone(&queue);
        thread::Builder::new().name("ringway-log".to_owned()).spawn(move || theirs.write_forever(&out))?;
        Ok(queue)
    }

    /// Adds a line with its line break. The call never waits for the reader.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.lock();
        while state.bytes + line.len() > QUEUED_BYTES_MAX && state.pop().is_some() {
            state.lose_line();
        }
        state.bytes += line.len();
        state.lines.push_back(line.to_vec());
        self.queued.notify_one();
    }

    /// Waits until the reader has all lines, or has stalled.
    pub(super) fn flush(&self) {
        let begun = Instant::now();
        let mut state = self.lock();
        while !state.is_idle() && begun.elapsed() < FLUSH_TIME_MAX {
            let waited = self.written.wait_for(&mut state, STALL_TIME);
            if waited.timed_out() {
                return;
            }
        }
    }

    /// Returns the problem of a log whose reader has stalled, or that loses lines.
    pub(super) fn problem(&self) -> Option<Problem> {
        let state = self.lock();
        let is_stalled = state.writing_since.is_some_and(|since| since.elapsed() >= STALL_TIME);
        (is_stalled || state.is_losing).then(|| {
            let waiting = state.lines.len();
            let dropped = state.dropped;
            Problem::new(
                ProblemKind::LogStalled,
                format!(
                    "standard error does not take the log (lines waiting: {waiting}, dropped: {dropped})"
                ),
                "check the program or the disk that receives the log; `ringway support report` saves its end",
            )
        })
    }

    fn write_forever(&self, out: &File) {
        let mut state = self.lock();
        loop {
            let Some(line) = state.pop() else {
                self.queued.wait(&mut state);
                continue;
            };
            let dropped = state.dropped;
            let untold = state.dropped - state.told;
            state.writing_since = Some(Instant::now());
            drop(state);
            let gap = || format!("ringway: the log has dropped {} here\n", count(untold, "line"));
            let is_told = untold == 0 || write_whole(out, gap().as_bytes()).is_ok();
            // Each line is one write, so that the lines of several processes do not mix in one pipe.
            let is_written = is_told && write_whole(out, &line).is_ok();
            state = self.lock();
            state.writing_since = None;
            if is_told {
                state.told = dropped;
            }
            match is_written {
                true => state.is_losing &= !state.lines.is_empty(),
                false => state.lose_line(),
            }
            self.written.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn pop(&mut self) -> Option<Vec<u8>> {
        self.lines.pop_front().inspect(|line| self.bytes -= line.len())
    }

    fn lose_line(&mut self) {
        self.dropped += 1;
        self.is_losing = true;
    }

    fn is_idle(&self) -> bool {
        self.lines.is_empty() && self.writing_since.is_none()
    }
}

/// Takes each write as one line.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes all bytes, also if the parent process has made the descriptor non-blocking.
fn write_whole(mut out: &File, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match out.write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(count) => bytes = &bytes[count..],
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                thread::sleep(PAUSE);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::fd::OwnedFd;

    use support::wait::until;

    use super::*;

    #[test]
    fn every_line_arrives_in_order_or_is_counted_and_the_last_one_arrives() {
        const LINES: usize = 10_000;
        let (reader, writer) = io::pipe().expect("a pipe");
        let queue = LogQueue::start(OwnedFd::from(writer).into()).expect("a thread");
        (0..LINES).for_each(|number| queue.push(format!("{number:999}\n").as_bytes()));
        assert!(queue.lock().bytes <= QUEUED_BYTES_MAX);
        assert_eq!(queue.problem().map(|problem| problem.kind), Some(ProblemKind::LogStalled));
        let mut lines = BufReader::new(reader).lines();
        let mut next = 0;
        let mut gaps = 0;
        while next < LINES {
            let line = lines.next().expect("more").expect("text");
            if let Some(rest) = line.strip_prefix("ringway: the log has dropped ") {
                next +=
                    rest.split(' ').next().and_then(|count| count.parse::<usize>().ok()).expect("a count");
                gaps += 1;
                continue;
            }
            assert_eq!(line.trim().parse(), Ok(next));
            next += 1;
        }
        assert!(gaps > 0 && next == LINES, "{gaps} gaps, {next} lines");
        until("the problem ends", || queue.problem().is_none());
    }

    #[test]
    fn a_log_that_cannot_be_written_is_a_problem() {
        let full = File::options().write(true).open("/dev/full").expect("Linux");
        let queue = LogQueue::start(full).expect("a thread");
        (0..3).for_each(|_| queue.push(b"line\n"));
        until("the lines are counted", || {
            queue.problem().is_some_and(|of| of.message.contains("dropped: 3"))
        });
    }
}
