//! Checks that three things never wait for a peer or for the disk: other connections, the end of a connection, and the
//! end of a core.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use ringway::Nanos;
use ringway::limits::UNACKNOWLEDGED_TIMEOUT;
use ringway::uring::{
    Buffer, Core, KernelOptions, OpenOptions, Priority, Socket, SocketOptions, open_ring, sleep, timeout,
};

use super::sockets::pair;
use super::{PATIENCE, drive, on_core, open, scratch, skip, until};

const NEW: OpenOptions =
    OpenOptions { write: true, create: true, exclusive: false, direct: false, directory: false };

/// Regression test: the kernel kept both buffers until the peer closed its sockets, and the core did not end before.
#[test]
fn a_peer_that_reads_nothing_keeps_no_buffer_of_a_cut_connection_and_no_core() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    let address = listener.local_addr().expect("bound");
    let ring = open_ring(KernelOptions::default()).expect("every machine has a ring");
    let core = Core::new(ring, 8, 1 << 20);
    if !core.probe().uses("zero-copy send") {
        return skip("zero-copy send");
    }
    let inner = core.clone();
    drive(&core, async move {
        let mut sockets = Vec::new();
        for _ in 0..2 {
            let socket = Socket::connect(address, SocketOptions::default()).await.expect("it listens");
            let send = socket.start_zero_copy(inner.slab().take().await, 0..1 << 20);
            drop(inner.spawn(Priority::Bulk, async move { send.finish().await.0 }));
            sockets.push(socket);
        }
        sleep(Nanos::from_millis(200)).await;
        assert_eq!(inner.slab().free(), 6, "the kernel has both");
        sockets.pop().expect("two").abort();
        until("the buffer of the connection that was cut comes home", || inner.slab().free() >= 7).await;
        assert_eq!(inner.slab().free(), 7, "the other connection stands");
    });
    let begun = Instant::now();
    core.shut_down();
    // A core that waits for the peer does not hang: the kernel gives the connection up after this time-out.
    assert!(begun.elapsed() < Duration::from(UNACKNOWLEDGED_TIMEOUT) / 2, "{:?}", begun.elapsed());
    drop(listener);
}

/// Regression test: the end of a connection was queued after the flushes.
#[test]
fn a_connection_ends_at_once_while_the_disk_is_busy() {
    // On a busy machine the disk may finish while the core's thread does not run. With the bug, every attempt fails.
    assert!((0..20).any(|_| flushes_before_the_end_of_a_connection() < 16), "the flushes were done before");
}

/// Starts 48 flushes and then ends a connection. Returns the number of flushes that were done first.
fn flushes_before_the_end_of_a_connection() -> usize {
    let folder = scratch();
    let (done, _folder) = on_core(|core| async move {
        let dir = open(&folder).await;
        let mut files = Vec::new();
        for index in 0..48 {
            let file = dir.open(&format!("f{index}"), NEW).await.expect("room");
            file.write_at(Buffer::heap(1 << 20), 0..1 << 20, 0).await.0.expect("room");
            files.push(file);
        }
        let (one, two) = pair(&core).await;
        let flush = |file: &ringway::uring::File| {
            let file = file.clone();
            core.spawn(Priority::Urgent, async move { file.sync_data().await })
        };
        let flushes: Vec<_> = files.iter().map(flush).collect();
        ringway::uring::yield_now().await;
        one.shut_down().await;
        let done = flushes.iter().filter(|flush| flush.is_ended()).count();
        assert_eq!(two.receive(Buffer::heap(1), 0..1).await.0, Ok(0));
        for flush in flushes {
            flush.await.expect("not aborted").expect("a sound disk");
        }
        (done, folder)
    });
    done
}

/// Sends pieces so small that each of them wakes the receiver.
fn trickle(stream: &mut TcpStream, pieces: usize) {
    stream.set_nodelay(true).expect("a socket");
    for _ in 0..pieces {
        stream.write_all(&[1; 512]).expect("somebody receives");
        thread::sleep(Duration::from_micros(100));
    }
}

/// Regression test: after 128 wake-ups, the receive of a whole chunk occupied one of four threads until the chunk was
/// complete. So four slow senders blocked all others.
#[test]
fn senders_that_stall_in_the_middle_of_a_chunk_do_not_stop_another() {
    on_core(|core| async move {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
        let address = listener.local_addr().expect("bound");
        let mut stalled = Vec::new();
        for _ in 0..6 {
            let socket = Socket::connect(address, SocketOptions::default()).await.expect("it listens");
            let (mut stream, _) = listener.accept().expect("a dial came");
            let receiving = socket.clone();
            let receive = core.spawn(Priority::Bulk, async move {
                receiving.receive_all(Buffer::heap(1 << 20), 0..1 << 20).await.0
            });
            stalled.push((
                receive,
                thread::spawn(move || {
                    trickle(&mut stream, 1000);
                    stream
                }),
            ));
        }
        until("the senders stall", || stalled.iter().all(|(_, sender)| sender.is_finished())).await;
        let socket = Socket::connect(address, SocketOptions::default()).await.expect("it listens");
        let (mut stream, _) = listener.accept().expect("a dial came");
        let sender = thread::spawn(move || trickle(&mut stream, 2048));
        let receive = socket.receive_all(Buffer::heap(1 << 20), 0..1 << 20);
        let (count, _) = timeout(PATIENCE, receive).await.expect("it is not behind the others");
        assert_eq!(count, Ok(1 << 20));
        sender.join().expect("it sent all");
        for (receive, sender) in stalled {
            assert!(!receive.is_ended(), "half of its chunk is missing");
            drop(sender.join().expect("it sent its part"));
            assert_eq!(receive.await.expect("not aborted"), Ok(1000 * 512));
        }
    });
}
