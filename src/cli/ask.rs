//! Client of a running node, and the commands `status`, `segments` and `transfer-leader`.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ringway::engine::{
    ConnectionStatus, CountStatus, MemberStatus, NodeError, NodeStatus, Problem, ProblemKind, Sent,
    ShardHealth, ShardStatus, TailStatus,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use ureq::Agent;
use ureq::http::Response;

use super::args::{self, Output, Segments, Steered, TransferLeader};
use super::args_access::Reading;
use super::client::agent;
use super::cuts::write_cuts;
use super::exit::{Exit, Failure};
use super::follow::{write_growing, write_tail};
use super::members::write_level;
use super::output::{bytes, count, print};
use super::secret;
use super::trash::write_trash;
use crate::daemon::{
    ChangeBody, ChangeReport, ErrorBody, Loaded, SegmentRow, SegmentRows, StatusReport, TransferBody,
};

/// Time to wait for an answer. For a change, the change's own timeout is added, because the node reads the files first.
pub(super) const ASK_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of segments in one page.
pub(super) const PAGE: usize = 1000;
/// Largest answer in bytes. A page of segments is smaller, even if all its paths have the maximum length.
const ANSWER_BYTES_MAX: u64 = 64 << 20;

#[derive(Serialize)]
pub(super) struct AllSegments {
    pub(super) segments: Vec<SegmentRow>,
}

/// Segments and growing files of a shard.
#[derive(Serialize, Default)]
struct Listing {
    segments: Vec<SegmentRow>,
    growing: Vec<TailStatus>,
}

/// Answer without content.
#[derive(Serialize, Deserialize)]
pub(super) struct Done {}

/// Reason why a request failed.
#[derive(Debug)]
pub(super) struct Trouble {
    /// HTTP status of the answer. `None` if there was no answer.
    status: Option<u16>,
    message: String,
}

impl Trouble {
    /// Whether the node refused the request for good, so that a repetition is refused too.
    pub(super) fn is_conflict(&self) -> bool {
        self.status == Some(409)
    }

    /// Whether the node does not know the path of the request, because it has an older version.
    pub(super) fn is_unknown(&self) -> bool {
        self.status == Some(404)
    }

    /// Whether the node asks for a token.
    pub(super) fn is_unauthorized(&self) -> bool {
        self.status == Some(401)
    }

    /// Whether the request is being carried out and has to be repeated.
    pub(super) fn is_locked(&self) -> bool {
        self.status == Some(423)
    }

    /// Whether the removal of a dead node waits for a leader or a growing file, and has to be repeated.
    pub(super) fn is_hindered(&self) -> bool {
        self.status == Some(424)
    }

    /// Whether a repetition of the request may succeed.
    pub(super) fn is_passing(&self) -> bool {
        matches!(self.status, None | Some(503))
    }
}

impl From<Trouble> for Failure {
    fn from(trouble: Trouble) -> Self {
        let exit = match trouble.status {
            Some(401) => Exit::Auth,
            None | Some(503) => Exit::Unreachable,
            Some(400 | 404) => Exit::Usage,
            Some(_) => Exit::Failed,
        };
        Self::new(exit, trouble.message)
    }
}

impl From<Trouble> for NodeError {
    fn from(trouble: Trouble) -> Self {
        match trouble.status {
            None => Self::Unreachable(trouble.message),
            Some(401) => Self::Unauthorized(trouble.message),
            Some(503) => Self::Unavailable(trouble.message),
            Some(_) => Self::Refused(trouble.message),
        }
    }
}

/// Client of a running node's admin endpoint.
pub(super) struct Endpoint {
    /// URL without a path.
    address: String,
    agent: Agent,
    /// Token for requests that only read.
    token: Option<String>,
}

impl Endpoint {
    /// Returns a client that waits for each answer up to `timeout`.
    pub(super) fn new(address: SocketAddr, timeout: Duration) -> Self {
        let agent = agent(timeout, None).expect("no authority is read");
        Self { address: format!("http://{address}"), agent, token: None }
    }

    /// Returns the client of the node with this configuration.
    pub(super) fn of_node(loaded: &Loaded) -> Result<Self, Failure> {
        let missing = || Failure::new(Exit::Config, "the configuration has no `admin` address");
        let mut address = loaded.admin.ok_or_else(missing)?;
        // No certificate names the unspecified address.
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        match loaded.changeable.tls.as_ref().filter(|_| loaded.changeable.admin_tls) {
            None => Ok(Self::new(address, ASK_TIMEOUT)),
            Some(tls) => {
                let agent = agent(ASK_TIMEOUT, Some(&tls.authority))?;
                Ok(Self { address: format!("https://{address}"), agent, token: None })
            }
        }
    }

    /// Lets requests that only read have a token.
    pub(super) fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self }
    }

    fn read<T: DeserializeOwned>(
        &self,
        answer: Result<Response<ureq::Body>, ureq::Error>,
    ) -> Result<T, Trouble> {
        let unreachable = |error: ureq::Error| {
            let refused = io::ErrorKind::ConnectionRefused;
            let hint = if matches!(&error, ureq::Error::Io(error) if error.kind() == refused) {
                "; does the node run?"
            } else if error.to_string().contains("invalid peer certificate") {
                "; the node's certificate must be valid, name this host, and come from the given authority"
            } else if matches!(error, ureq::Error::Io(_) | ureq::Error::Protocol(_)) {
                "; is this the address `admin` of its configuration? With TLS, give --authority-file"
            } else {
                ""
            };
            Trouble { status: None, message: format!("{}: {error}{hint}", self.shown()) }
        };
        let mut answer = answer.map_err(unreachable)?;
        let status = answer.status().as_u16();
        let body = answer.body_mut().with_config().limit(ANSWER_BYTES_MAX);
        if status == 200 {
            return body.read_json().map_err(unreachable);
        }
        let problem: ErrorBody = body.read_json().map_err(unreachable)?;
        Err(Trouble { status: Some(status), message: problem.error })
    }

    /// Returns the address for messages.
    fn shown(&self) -> &str {
        self.address.trim_start_matches("http://")
    }

    pub(super) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Trouble> {
        let request = self.agent.get(format!("{}{path}", self.address));
        self.read(match &self.token {
            Some(token) => request.header("Authorization", format!("Bearer {token}")).call(),
            None => request.call(),
        })
    }

    pub(super) fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        token: &str,
        body: &impl Serialize,
    ) -> Result<T, Trouble> {
        let request = self.agent.post(format!("{}{path}", self.address));
        self.read(request.header("Authorization", format!("Bearer {token}")).send_json(body))
    }

    /// Sends a request whose answer is no document.
    pub(super) fn post_for_bytes(
        &self,
        path: &str,
        token: &str,
        body: &impl Serialize,
    ) -> Result<Vec<u8>, Trouble> {
        let request = self.agent.post(format!("{}{path}", self.address));
        match request.header("Authorization", format!("Bearer {token}")).send_json(body) {
            Ok(mut answer) if answer.status().as_u16() == 200 => {
                let read = answer.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
                read.map_err(|error| Trouble { status: None, message: format!("{}: {error}", self.shown()) })
            }
            answer => self.read::<Done>(answer).map(|Done {}| Vec::new()),
        }
    }

    /// Returns an answer that is plain text.
    pub(super) fn text(&self, path: &str) -> Result<String, Trouble> {
        let mut request = self.agent.get(format!("{}{path}", self.address));
        if let Some(token) = &self.token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        let failed =
            |error: ureq::Error| Trouble { status: None, message: format!("{}: {error}", self.shown()) };
        let mut answer = request.call().map_err(failed)?;
        let status = answer.status().as_u16();
        let text =
            answer.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_string().map_err(failed)?;
        if status == 200 { Ok(text) } else { Err(Trouble { status: Some(status), message: text }) }
    }

    /// Returns the status of the node.
    pub(super) fn status(&self) -> Result<NodeStatus, Trouble> {
        self.get("/v1/status")
    }

    /// Returns the shards that the node has open, or cannot open.
    pub(super) fn shards(&self) -> Result<Vec<u32>, Trouble> {
        let StatusReport { status, problems, .. } = self.get("/v1/status")?;
        let unopened = problems.iter().filter(|problem| problem.kind == ProblemKind::ShardUnopened);
        let open = status.shards.iter().map(|shard| shard.shard);
        let shards: BTreeSet<u32> = open.chain(unopened.filter_map(|problem| problem.shard)).collect();
        Ok(shards.into_iter().collect())
    }

    /// Returns a page of a shard's manifest.
    pub(super) fn segments(
        &self,
        shard: u32,
        after: Option<&str>,
        limit: usize,
    ) -> Result<SegmentRows, Trouble> {
        let from = after.map(|path| format!("&after={}", escape(path))).unwrap_or_default();
        self.get(&format!("/v1/segments?shard={shard}&limit={limit}{from}"))
    }

    /// Commits a batch.
    pub(super) fn change(&self, token: &str, body: &ChangeBody) -> Result<ChangeReport, Trouble> {
        self.post("/v1/change", token, body)
    }
}

pub(super) fn asked_of(asked: &args::Endpoint) -> Result<Endpoint, Failure> {
    asked_within(asked, ASK_TIMEOUT)
}

pub(super) fn asked_within(asked: &args::Endpoint, timeout: Duration) -> Result<Endpoint, Failure> {
    let Some(authority) = &asked.authority_file else {
        let address = asked.endpoint.reach().map_err(|error| Failure::new(Exit::Unreachable, error))?;
        return Ok(Endpoint::new(address, timeout));
    };
    // The certificate names the host as the operator does.
    let address = format!("https://{}", asked.endpoint.given());
    Ok(Endpoint { address, agent: agent(timeout, Some(authority))?, token: None })
}

/// Returns the client of a node that is only read.
pub(super) fn reading(asked: &Reading) -> Result<Endpoint, Failure> {
    let token = asked.secret_file.as_deref().map(token).transpose()?;
    Ok(Endpoint { token, ..asked_of(&asked.endpoint)? })
}

/// Returns the client of a node that may be changed.
pub(super) fn steered(asked: &Steered) -> Result<Endpoint, Failure> {
    steered_within(asked, ASK_TIMEOUT)
}

pub(super) fn steered_within(asked: &Steered, timeout: Duration) -> Result<Endpoint, Failure> {
    let token = Some(token(&asked.secret_file)?);
    Ok(Endpoint { token, ..asked_within(&asked.endpoint, timeout)? })
}

/// Returns the token in a file, or the one that is derived from the secret in it.
pub(super) fn token(secret_file: &Path) -> Result<String, Failure> {
    secret::read_token(secret_file)
}

/// Prints the status of a node, with the details of its cores and connections if `all` is set.
pub(crate) fn status(asked: &args::Status, output: Output, all: bool) -> Result<(), Failure> {
    let report: StatusReport = reading(&asked.node)?.get("/v1/status")?;
    print(output, &report, |out| write_status(out, &report, all))?;
    match asked.check && !report.status.ready {
        true => Err(Failure::new(Exit::NotReady, "the node is not ready")),
        false => Ok(()),
    }
}

fn write_status(out: &mut dyn Write, report: &StatusReport, all: bool) -> io::Result<()> {
    let StatusReport { status, level, heard, health, warnings, problems, access, .. } = report;
    writeln!(out, "node {} at {} of cluster {}", status.node, status.address, status.cluster)?;
    if all {
        level.as_ref().map_or(Ok(()), |level| write_level(out, level))?;
    }
    writeln!(out, "{}", if status.ready { "ready" } else { "not ready" })?;
    status.not_ready.iter().try_for_each(|line| writeln!(out, "  {line}"))?;
    let is_problem = |line: &&String| problems.iter().any(|problem| line.contains(&problem.message));
    warnings.iter().filter(|line| !is_problem(line)).try_for_each(|line| writeln!(out, "warning: {line}"))?;
    Problem::lines(problems).iter().try_for_each(|line| writeln!(out, "problem: {line}"))?;
    write_trash(out, &report.trash)?;
    for plain in &access.plain {
        let (way, node) = (if plain.dialled { "to" } else { "from" }, plain.node.unwrap_or_default());
        writeln!(out, "connection without TLS: {way} node {node}, {}", plain.address)?;
    }
    for lost in heard.iter().filter(|heard| !heard.heard) {
        writeln!(out, "node {} has not answered for {} s", lost.node, lost.seconds)?;
    }
    for core in &status.cores {
        if all {
            let (used, count) = (core.buffers.saturating_sub(core.buffers_free), core.buffers);
            writeln!(
                out,
                "core {}: {} on Linux {}, host {}, digest {}, {used} of {count} buffers in use, {} registered",
                core.core, core.backend, core.kernel, core.host, core.digest, core.buffers_registered
            )?;
            writeln!(out, "  sent {}", sent(&core.sent))?;
        }
        for finding in core.findings.iter().filter(|finding| !finding.in_use) {
            writeln!(out, "core {}: {} is not in use: {}", core.core, finding.name, finding.note)?;
        }
    }
    for group in status.groups.iter().filter(|group| all || group.leader.is_none()) {
        let leader = group.leader.map_or_else(|| "none".to_owned(), |node| node.to_string());
        writeln!(
            out,
            "group {}: {} in term {}, leader {leader}, committed {}, applied {}",
            group.group, group.role, group.term, group.committed, group.applied
        )?;
    }
    for shard in &status.shards {
        write_shard(out, status, shard, all)?;
        if let Some(health) = health.iter().find(|health| health.shard == shard.shard) {
            write_health(out, health, all)?;
        }
        write_cuts(out, &report.cuts, shard.shard)?;
        write_growing(out, &report.growing, shard.shard)?;
    }
    let connections = status.connections.iter().filter(|_| all);
    connections.into_iter().try_for_each(|connection| write_connection(out, connection))
}

/// Returns the number of members that have installed all committed entries of a shard, as far as this node knows.
fn complete(status: &NodeStatus, shard: &ShardStatus) -> usize {
    let installed = |member: &MemberStatus| {
        let seat = member.seats.iter().find(|seat| seat.group == shard.shard + 1);
        if member.node == status.node { Some(shard.installed) } else { seat.and_then(|seat| seat.installed) }
    };
    status.members.iter().filter(|member| installed(member) >= Some(shard.committed)).count()
}

fn write_shard(out: &mut dyn Write, status: &NodeStatus, shard: &ShardStatus, all: bool) -> io::Result<()> {
    let leader =
        status.groups.iter().find(|group| group.group == shard.shard + 1).and_then(|group| group.leader);
    let leader = leader.map_or_else(|| "no leader".to_owned(), |node| format!("node {node} leads"));
    let (segments, size) = (count(shard.segments, "segment"), bytes(shard.bytes));
    let has_seat = |member: &&MemberStatus| member.seats.iter().any(|seat| seat.group == shard.shard + 1);
    let replicas = Some(status.members.iter().filter(has_seat).count()).filter(|count| *count > 0);
    let (complete, members) = (complete(status, shard), replicas.unwrap_or(status.members.len()));
    write!(
        out,
        "shard {}: {segments} of {size}, {leader}, complete on {complete} of {members} nodes",
        shard.shard
    )?;
    for (number, what) in
        [(shard.missing, "missing"), (shard.damaged, "damaged"), (shard.fetching, "being fetched")]
    {
        if number > 0 {
            write!(out, ", {number} {what} here")?;
        }
    }
    writeln!(out)?;
    if all {
        writeln!(out, "  installed up to entry {} of {}", shard.installed, shard.committed)?;
    }
    if !shard.direct {
        let why = if shard.direct_asked { "the file system refuses O_DIRECT" } else { "as configured" };
        writeln!(out, "  content goes through the page cache: {why}")?;
    }
    if !shard.links {
        writeln!(out, "  engines' files cannot be linked and are held open")?;
    }
    if let Some(why) = &shard.paused {
        writeln!(out, "  paused: {why}")?;
    }
    if let Some(seconds) = shard.unavailable.iter().map(|lost| lost.seconds).max() {
        let list = format!("`ringway segments --shard {}`", shard.shard);
        writeln!(
            out,
            "  no node has served some files for {seconds} s; {list} shows their paths as missing"
        )?;
    }
    for lost in shard.unavailable.iter().filter(|_| all) {
        writeln!(out, "  unavailable for {} s: segment {} ({})", lost.seconds, lost.segment, lost.reason)?;
    }
    if all { write_transfers(out, shard) } else { Ok(()) }
}

/// Writes what an operator has to know about the files of a shard on this node.
fn write_health(out: &mut dyn Write, health: &ShardHealth, all: bool) -> io::Result<()> {
    for path in &health.changed_files {
        writeln!(out, "  changed since its registration: {path}; see `ringway repair --help`")?;
    }
    for node in &health.parted {
        writeln!(out, "  the manifest of node {node} differs from this node's")?;
    }
    if !all {
        return Ok(());
    }
    if health.damaged_segments > 0 {
        let (found, repaired) = (count(health.damaged_segments, "damaged segment"), health.repaired_segments);
        writeln!(out, "  {found} found since the start, {repaired} repaired")?;
    }
    match health.oldest_verification {
        Some(at) => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            writeln!(out, "  every segment was verified within {} days", now.saturating_sub(at) / 86_400 + 1)
        }
        None => Ok(()),
    }
}

/// Writes the transfers of a shard. Figures that are zero are left out.
fn write_transfers(out: &mut dyn Write, shard: &ShardStatus) -> io::Result<()> {
    let (lag, of) = (&shard.lag, &shard.transfers);
    if lag.entries > 0 || lag.bytes > 0 {
        let (entries, seconds) = (lag.entries, lag.millis / 1000);
        writeln!(out, "  behind by {entries} log entries and {}, for {seconds} s", bytes(lag.bytes))?;
    }
    if of.landed > 0 {
        writeln!(out, "  {} copied to this node", count(of.landed, "segment"))?;
    }
    for CountStatus { what, count } in of.failed.iter().filter(|failed| failed.count > 0) {
        writeln!(out, "  fetches that were tried again, {what}: {count}")?;
    }
    for peer in of.peers.iter().filter(|peer| peer.bytes_fetched > 0 || peer.bytes_served > 0) {
        let (came, left) = (bytes(peer.bytes_fetched), bytes(peer.bytes_served));
        writeln!(out, "  {came} from node {}, {left} to it", peer.node)?;
    }
    Ok(())
}

fn write_connection(out: &mut dyn Write, connection: &ConnectionStatus) -> io::Result<()> {
    let ConnectionStatus { core, address, class, send_path, send_path_why, .. } = connection;
    let node = connection.node.map_or_else(String::new, |node| format!("node {node}, "));
    let way = if connection.dialled { "to" } else { "from" };
    let congestion = connection.congestion.as_deref().unwrap_or("congestion control unknown");
    let why = if send_path_why.is_empty() { String::new() } else { format!(" ({send_path_why})") };
    writeln!(
        out,
        "connection {way} {node}{address}: {class} on core {core}, {}, {congestion}, buffers by {send_path}{why}",
        count(connection.streams, "stream")
    )?;
    writeln!(out, "  sent {}", sent(&connection.sent))
}

/// Returns the payload sent, by the method of sending.
fn sent(sent: &Sent) -> String {
    let ways = [
        (sent.bytes_by_reference, "by reference"),
        (sent.bytes_zero_copy, "by zero-copy"),
        (sent.bytes_copied, "copied"),
        (sent.bytes_copied_by_kernel, "copied by the kernel although zero-copy was asked for"),
    ];
    let told: Vec<String> = ways
        .iter()
        .filter(|(sent, _)| *sent > 0)
        .map(|(sent, way)| format!("{} {way}", bytes(*sent)))
        .collect();
    if told.is_empty() { "nothing yet".to_owned() } else { told.join(", ") }
}

pub(crate) fn segments(asked: &Segments, output: Output) -> Result<(), Failure> {
    let mut all = Listing::default();
    let endpoint = reading(&asked.node)?;
    let mut after = asked.after.clone();
    loop {
        let rest = asked.limit.map_or(PAGE, |limit| limit.saturating_sub(all.segments.len()).min(PAGE));
        let page = endpoint.segments(asked.shard.id, after.as_deref(), rest)?;
        all.segments.extend(page.segments);
        all.growing.extend(page.growing);
        after = page.next;
        if after.is_none() || asked.limit.is_some_and(|limit| all.segments.len() >= limit) {
            break;
        }
    }
    print(output, &all, |out| {
        let width =
            all.segments.iter().map(|row| row.segment.segment.len()).fold("segment".len(), usize::max);
        if !all.segments.is_empty() {
            writeln!(out, "{:<width$}  {:>12}  {:<7}  {:<64}  path", "segment", "bytes", "file", "root")?;
        }
        all.segments.iter().map(|row| &row.segment).try_for_each(|segment| {
            let here = if segment.here { "here" } else { "missing" };
            writeln!(
                out,
                "{:<width$}  {:>12}  {here:<7}  {}  {}",
                segment.segment, segment.bytes, segment.root, segment.path
            )
        })?;
        if !all.growing.is_empty() {
            writeln!(out, "growing files:")?;
        }
        all.growing.iter().try_for_each(|tail| write_tail(out, tail))
    })
}

pub(crate) fn transfer_leader(asked: &TransferLeader, output: Output) -> Result<(), Failure> {
    let body = TransferBody { group: asked.group, to: asked.to };
    let token = token(&asked.node.secret_file)?;
    let done: Done = steered(&asked.node)?.post("/v1/transfer-leader", &token, &body)?;
    print(output, &done, |out| writeln!(out, "node {} leads group {}", asked.to, asked.group))
}

fn escape(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte);
    text.bytes()
        .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}
