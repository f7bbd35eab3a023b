//! `ringway serve`: offers a directory to `ringway pull`.

use std::cell::Cell;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};
use std::{io, thread};

use clap::Args;
use ringway::admin::access::CertificateRole;
use ringway::admin::copy::{ServeError, ServeOptions};
use serde::Serialize;

use super::args::{self, SecretFile, TlsOfPeer, expanded};
use super::cache::digests_of;
use crate::cli::access::renewal;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, announce};
use crate::cli::process::progress_bar::bar;
use crate::cli::process::stop::stop_signal;
use crate::daemon::Address;

/// Time for which an address in use is tried again, and the pause between two attempts.
const ADDRESS_WAIT: Duration = Duration::from_secs(1);
const ADDRESS_PAUSE: Duration = Duration::from_millis(20);

/// `ringway serve`.
#[derive(Args, Debug)]
pub(crate) struct Serve {
    /// Directory to serve. Its files are hashed first.
    dir: PathBuf,
    /// Address to listen on, such as 10.0.0.1:7400; port 0 chooses a free port.
    #[arg(long)]
    listen: Address,
    #[command(flatten)]
    secret: SecretFile,
    #[command(flatten)]
    tls: TlsOfPeer,
    /// File that keeps digests between starts; by default in the user's cache directory. Only this user may write to
    /// its folder.
    #[arg(long)]
    cache: Option<PathBuf>,
}

#[derive(Serialize)]
struct Ready {
    listening: String,
}

pub(crate) fn run(mut args: Serve, output: Output, quiet: bool) -> Result<(), Failure> {
    args.dir = expanded(&args.dir)?;
    args.cache = args.cache.as_deref().map(expanded).transpose()?;
    let (access, tls) = args::of_peer(&args.secret.secret_file, &args.tls, CertificateRole::Serve)?;
    let renewals = renewal::watch(access.clone(), tls)?;
    let stop = stop_signal()?;
    let listen = args.listen.resolve().map_err(Failure::failed)?;
    // The address is checked now, because the digests may take an hour. The server listens after they are done.
    check_address(listen).map_err(|error| {
        Failure::failed(format!("cannot listen on {listen}: {error}; choose another --listen"))
    })?;
    let cache = digests_of(&args.dir, args.cache);
    let options = ServeOptions { dir: args.dir, listen, cache };
    let bar = bar(quiet);
    let tell = |progress: ringway::admin::copy::DigestProgress| {
        bar.set_length(progress.bytes);
        bar.set_position(progress.bytes_done);
        bar.set_message("digesting");
    };
    let shown = bar.clone();
    let has_listened = Rc::new(Cell::new(false));
    let listens = Rc::clone(&has_listened);
    let ready = move |address: SocketAddr| {
        shown.finish_and_clear();
        let ready = Ready { listening: address.to_string() };
        announce(output, &ready, &format!("listening on {address}"));
        listens.set(true);
    };
    ringway::admin::copy::serve_renewing(&options, access, renewals, &stop, &tell, ready).map_err(
        |error| {
            if matches!(error, ServeError::Plain { .. }) {
                return args::plain_refused(&error);
            }
            Failure::from(error)
        },
    )?;
    has_listened
        .get()
        .then_some(())
        .ok_or_else(|| Failure::new(Exit::Interrupted, "interrupted before it listened"))
}

/// Checks that the address can be listened on. An address in use is tried again for a second, because the kernel holds
/// the socket of a killed `serve` for some milliseconds.
fn check_address(listen: SocketAddr) -> io::Result<()> {
    let begun = Instant::now();
    loop {
        match TcpListener::bind(listen) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && begun.elapsed() < ADDRESS_WAIT => {
                thread::sleep(ADDRESS_PAUSE);
            }
            bound => return bound.map(drop),
        }
    }
}
