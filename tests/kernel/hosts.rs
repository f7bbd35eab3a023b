//! Tests cores on pinned threads: they exchange messages through mailboxes, stop on request, and end the process when
//! they panic.

use std::process::Command;
use std::thread;
use std::time::Duration;

use ringway::uring::{
    HostError, KernelOptions, KernelRing, MailReceiver, MailSender, Priority, RingError, block_on, mailbox,
    spawn_core,
};
use support::wait::{PATIENCE, until};

use super::{core, skip};

fn echo(
    mut from: MailReceiver<u32>,
    to: MailSender<u32>,
) -> impl FnOnce() -> Result<ringway::uring::Core, RingError> + Send {
    move || {
        let core = core();
        let _task = core.spawn(Priority::Urgent, async move {
            while let Some(number) = from.receive().await {
                to.send(number + 1).await.expect("somebody listens");
            }
        });
        Ok(core)
    }
}

#[test]
fn two_cores_and_a_plain_thread_pass_messages_and_lose_no_wake() {
    let (to_one, one) = mailbox(1);
    let (to_two, two) = mailbox(1);
    let (to_me, mut me) = mailbox(1);
    let first = spawn_core(0, Some(0), echo(one, to_two)).expect("there is a CPU");
    let second = spawn_core(1, None, echo(two, to_me)).expect("a thread");
    for round in 0..5000 {
        block_on(to_one.send(round)).expect("the first core runs");
        assert_eq!(block_on(me.receive()), Some(round + 2));
    }
    assert!(first.is_running() && second.is_running());
    first.stop();
    assert_eq!(block_on(to_one.send(0)), Err(0), "its task went with it");
    second.stop();
}

#[test]
fn a_cpu_that_is_not_there_and_a_core_that_cannot_be_made_are_errors() {
    let made = || Ok(core());
    assert!(matches!(spawn_core(0, Some(1 << 20), made), Err(HostError::Cpu { cpu: 1_048_576, .. })));
    assert!(matches!(spawn_core(0, Some(8000), made), Err(HostError::Cpu { cpu: 8000, .. })));
    if crate::lacks_io_uring() {
        return;
    }
    let missing =
        || KernelRing::open(KernelOptions { entries: 0, ..KernelOptions::default() }).map(|_| core());
    assert!(matches!(spawn_core(0, None, missing), Err(HostError::Ring(RingError::Call { .. }))));
}

const CHILD: &str = "RINGWAY_TEST_CHILD_PANICS";

/// Child process of the next test. It does nothing if it runs as a test of its own.
#[test]
fn child_whose_core_panics() {
    if std::env::var_os(CHILD).is_none() {
        return;
    }
    let core = || {
        let core = core();
        let _task = core.spawn(Priority::Urgent, async { panic!("on purpose") });
        Ok(core)
    };
    let _core = spawn_core(3, None, core).expect("a thread");
    thread::sleep(PATIENCE);
}

#[test]
fn a_panic_on_a_core_ends_the_process_and_says_which_core() {
    let child = Command::new(std::env::current_exe().expect("a test binary"))
        .args(["--exact", "hosts::child_whose_core_panics", "--nocapture"])
        .env(CHILD, "1")
        .output()
        .expect("the binary runs");
    let text = String::from_utf8_lossy(&child.stderr);
    assert!(!child.status.success());
    assert!(text.contains("on purpose") && text.contains("ringway: core 3 panicked"), "{text}");
}

/// Returns the number of tasks that wait for a disk, as the kernel counts them.
fn blocked() -> usize {
    let stat = std::fs::read_to_string("/proc/stat").expect("it is there");
    let line = stat.lines().find_map(|line| line.strip_prefix("procs_blocked ")).expect("it is there");
    line.trim().parse().expect("a number")
}

/// Regression test: every idle core counted as waiting for its disk.
#[test]
fn idle_cores_do_not_look_as_if_they_waited_for_a_disk() {
    const CORES: usize = 24;
    let kernel = core().probe().kernel;
    let mut release = kernel.split('.').map_while(|part| part.parse::<u32>().ok());
    if (release.next(), release.next()) < (Some(6), Some(15)) {
        return skip("IORING_ENTER_NO_IOWAIT, of Linux 6.15");
    }
    let cores: Vec<_> =
        (0..CORES).map(|index| spawn_core(index, None, || Ok(core())).expect("a thread")).collect();
    // The cores park meanwhile. A core that is late cannot make the test fail.
    thread::sleep(Duration::from_millis(500));
    // Other processes use the disk, too, but not for ever.
    until("most idle cores do not count as blocked", || blocked() < CORES / 2);
    drop(cores);
}
