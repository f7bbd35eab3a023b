//! Sends one kind of request to the nodes of a store for S3, checks every answer, and prints the figures as JSON.
//!
//! Each client is a thread with a connection to every node, and has one request in flight. The requests go to the
//! nodes in turn, so each node gets the same number. The figures count only requests with a right answer.

use std::error::Error;
use std::process::ExitCode;
use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use client::Client;
use content::Content;
use http::Refusal;
use options::{Operation, Options};
use signature::Signer;

mod client;
mod content;
mod files;
mod http;
mod options;
mod signature;

type Failure = Box<dyn Error + Send + Sync>;

/// Number of failed requests after which no further request begins.
const FAILURES_MAX: u64 = 100;
/// Wait before a request is repeated. It is short against an election, so that a duration shows the store's pause.
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// Unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// State that the clients share.
struct Run<'a> {
    options: &'a Options,
    start: Barrier,
    next: AtomicU64,
    failed: AtomicU64,
    retried: AtomicU64,
}

/// Outcome of one client's requests.
struct Outcome {
    began: Instant,
    ended: Instant,
    /// Duration of each request that succeeded.
    durations: Vec<Duration>,
    first_error: Option<String>,
}

impl Run<'_> {
    /// Sends requests until the time is over, or until all have been sent.
    fn send(&self, mut client: Client<'_>) -> Outcome {
        let (mut durations, mut first_error) = (Vec::new(), None);
        self.start.wait();
        let began = Instant::now();
        while began.elapsed() < self.options.time && self.failed.load(Ordering::Relaxed) < FAILURES_MAX {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.options.requests {
                break;
            }
            let sent = Instant::now();
            match self.request(&mut client, number) {
                Ok(()) => durations.push(sent.elapsed()),
                Err(error) => {
                    self.failed.fetch_add(1, Ordering::Relaxed);
                    first_error.get_or_insert_with(|| format!("request {number}: {error}"));
                }
            }
        }
        Outcome { began, ended: Instant::now(), durations, first_error }
    }

    /// Performs a request, and repeats it after errors of the server. A wrong answer is never repeated.
    fn request(&self, client: &mut Client<'_>, number: u64) -> Result<(), Failure> {
        let is_of_server =
            |error: &Failure| error.downcast_ref::<Refusal>().is_some_and(|one| one.status >= 500);
        for _ in 0..self.options.retries {
            match client.request(number) {
                Err(error) if is_of_server(&error) => {
                    self.retried.fetch_add(1, Ordering::Relaxed);
                    thread::sleep(RETRY_PAUSE);
                }
                outcome => return outcome,
            }
        }
        client.request(number)
    }
}

fn main() -> ExitCode {
    let options = match Options::parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("s3-load: {error}\n{}", options::USAGE);
            return ExitCode::from(2);
        }
    };
    let work = if options.operation == Operation::Files { files::write } else { measure };
    if let Err(error) = work(&options) {
        eprintln!("s3-load: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Prints the figures, and then fails if any request has failed.
fn measure(options: &Options) -> Result<(), Failure> {
    let (signer, content) = (Signer::from_environment()?, Content::new(&options.prefix));
    let clients = (0..options.clients).map(|_| Client::connect(options, &signer, &content));
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    let run = &Run {
        options,
        start: Barrier::new(clients.len()),
        next: 0.into(),
        failed: 0.into(),
        retried: 0.into(),
    };
    let cpu_before = cpu_seconds()?;
    let outcomes: Vec<Outcome> = thread::scope(|scope| {
        let threads = Vec::from_iter(clients.into_iter().map(|client| scope.spawn(move || run.send(client))));
        threads.into_iter().map(|thread| thread.join().expect("a client returns its errors")).collect()
    });
    let cpu = cpu_seconds()? - cpu_before;

    let began = outcomes.iter().map(|outcome| outcome.began).min().ok_or("no client has run")?;
    let ended = outcomes.iter().map(|outcome| outcome.ended).max().unwrap_or(began);
    let mut durations = Vec::from_iter(outcomes.iter().flat_map(|outcome| &outcome.durations).copied());
    durations.sort_unstable();
    let (done, failed) = (durations.len(), run.failed.load(Ordering::Relaxed));
    let millis = |percent: usize| {
        let rank = (done * percent).div_ceil(100).saturating_sub(1);
        durations.get(rank).map_or(0.0, |duration| duration.as_secs_f64() * 1e3)
    };
    let retried = run.retried.load(Ordering::Relaxed);
    let seconds = (ended - began).as_secs_f64();
    println!(
        "{{\"done\": {done}, \"failed\": {failed}, \"seconds\": {seconds:.6}, \"rate\": {:.3}, \
         \"p50_millis\": {:.3}, \"p99_millis\": {:.3}, \"max_millis\": {:.3}, \"retried\": {retried}, \
         \"cpu_seconds\": {cpu:.2}}}",
        done as f64 / seconds,
        millis(50),
        millis(99),
        millis(100)
    );
    match outcomes.into_iter().find_map(|outcome| outcome.first_error) {
        Some(error) => Err(format!("{failed} failed and {done} succeeded; {error}").into()),
        None => Ok(()),
    }
}

/// Returns the processor time of this process, with that of its ended threads (proc_pid_stat(5)).
fn cpu_seconds() -> Result<f64, Failure> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks = fields.skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    Ok(ticks / TICKS_PER_SECOND)
}
