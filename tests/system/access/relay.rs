//! Relay on loopback that records every byte that passes.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;

/// Bytes of all connections through a relay, one entry for each direction of each connection.
#[derive(Clone, Default)]
pub struct Recording(Arc<Mutex<Vec<Vec<u8>>>>, Arc<(Mutex<Option<SocketAddr>>, Condvar)>);

impl Recording {
    /// Stops the relay in front of an address: it accepts connections, and passes no byte. `None` lets it go on.
    pub fn stop(&self, before: Option<SocketAddr>) {
        *self.1.0.lock().unwrap_or_else(PoisonError::into_inner) = before;
        self.1.1.notify_all();
    }

    fn wait_while_stopped(&self, before: SocketAddr) {
        let stopped = self.1.0.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.1.1.wait_while(stopped, |stopped| *stopped == Some(before)));
    }

    /// Returns how often a text occurs, and the number of recorded bytes.
    pub fn count(&self, text: &[u8]) -> (usize, usize) {
        let streams = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = |stream: &Vec<u8>| stream.windows(text.len()).filter(|window| *window == text).count();
        (streams.iter().map(found).sum(), streams.iter().map(Vec::len).sum())
    }

    fn begin(&self) -> usize {
        let mut streams = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        streams.push(Vec::new());
        streams.len() - 1
    }

    fn add(&self, stream: usize, bytes: &[u8]) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)[stream].extend_from_slice(bytes);
    }
}

/// Relays connections to `to`, which may begin to listen later. Returns the relay's address.
pub fn relay(to: SocketAddr, recording: &Recording) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    let address = listener.local_addr().expect("bound");
    let recording = recording.clone();
    thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            let Ok(far) = TcpStream::connect(to) else { continue };
            let (near_too, far_too) =
                (near.try_clone().expect("a handle"), far.try_clone().expect("a handle"));
            for (one, other) in [(near, far), (far_too, near_too)] {
                let recording = recording.clone();
                thread::spawn(move || copy(one, other, to, &recording));
            }
        }
    });
    address
}

fn copy(mut from: TcpStream, mut to: TcpStream, before: SocketAddr, recording: &Recording) {
    let (stream, mut buffer) = (recording.begin(), vec![0; 64 << 10]);
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        recording.wait_while_stopped(before);
        recording.add(stream, &buffer[..count]);
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _gone = (to.shutdown(Shutdown::Write), from.shutdown(Shutdown::Read));
}
