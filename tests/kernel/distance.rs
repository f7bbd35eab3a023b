//! Connections with a long round trip. `scripts/distant.py` delays their packets in a network of the test's own.

#![expect(unsafe_code, reason = "only the kernel can give a thread its own network")]

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use ringway::transport::{Transport, TransportOptions};
use ringway::uring::{Congestion, SocketOptions};

use crate::scenes::{self, fetch};
use crate::transport::{patient, with_user};

/// Address of a listener, and the address that reaches it over the distance.
const NEAR: &str = "10.9.0.1";
const FAR: &str = "10.9.0.2";

/// Program that delays packets. It ends with this value.
struct Distance(Child);

impl Distance {
    /// Moves this thread into a network of its own, with a round trip of 20 ms between two addresses.
    fn here() -> Result<Self, String> {
        // SAFETY: the call takes no pointers, and the thread ends with its work.
        if unsafe { libc::unshare(libc::CLONE_NEWNET) } != 0 {
            return Err(std::io::Error::last_os_error().to_string());
        }
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/distant.py");
        let mut command = Command::new("python3");
        command.args([script, NEAR, FAR, "20", "0"]).stdout(Stdio::piped());
        let mut this = Self(command.spawn().map_err(|error| format!("python3: {error}"))?);
        let mut line = String::new();
        let output = this.0.stdout.take().expect("it is piped");
        BufReader::new(output).read_line(&mut line).map_err(|error| error.to_string())?;
        if line == "ready\n" { Ok(this) } else { Err("a tun device".to_owned()) }
    }
}

impl Drop for Distance {
    fn drop(&mut self) {
        let _ended_already = self.0.kill();
        let _status = self.0.wait();
    }
}

/// Returns the congestion controls of both ends of a connection, after bytes went over it.
fn congestion_over(listen: &str, dial: &str) -> Vec<Option<String>> {
    let socket = SocketOptions { congestion: Some(Congestion::Cubic) };
    let options = move |node| TransportOptions { socket, suits_distance: true, ..patient(node) };
    let listen = SocketAddr::new(listen.parse().expect("an address"), 0);
    let dial = dial.parse().expect("an address");
    with_user(options(2), move |core, source| async move {
        scenes::serve(&core, &source);
        let at = source.listen(listen).await.expect("an address of this network");
        let other = core.clone().enter(|| Transport::new(options(3)));
        assert_eq!(fetch(&other, scenes::peer(2, SocketAddr::new(dial, at.port())), 1).await, Ok(0));
        [&source, &other].map(|end| end.connections()[0].congestion.clone()).to_vec()
    })
}

#[test]
fn a_connection_with_a_long_round_trip_uses_bbr_and_a_short_one_cubic() {
    let thread = std::thread::spawn(|| {
        if !crate::core().probe().uses("bbr") {
            return crate::skip("bbr");
        }
        let distance = match Distance::here() {
            Ok(distance) => distance,
            Err(why) => return crate::skip(why),
        };
        assert_eq!(congestion_over(NEAR, FAR), [Some("bbr".to_owned()), Some("bbr".to_owned())]);
        assert_eq!(congestion_over(NEAR, NEAR), [Some("cubic".to_owned()), Some("cubic".to_owned())]);
        drop(distance);
    });
    thread.join().expect("it ends well");
}
