//! Takes up a changed configuration while the node runs: `ringway reload`, SIGHUP, new certificates and keys.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use parking_lot::Mutex;
use ringway::admin::access::Access;
use ringway::internal::{check_links, name_config_file};
use ringway::status::{Problem, ProblemKind, ProblemReporter, Severity};
use ringway::{Engine, block_on};

use crate::cli::access::credentials::{self, ReadAccess};
use crate::cli::access::renewal::Renewal;
use crate::cli::access::s3_certificate;
use crate::cli::access::secret::read_token;
use crate::cli::client::address::AdminAddress;
use crate::cli::client::args::EndpointArgs;
use crate::cli::client::endpoint::{Done, Endpoint, RequestError, client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::log;
use crate::cli::process::output::{Output, print};
use crate::daemon::{self, AdminAccess, Changeable, Loaded, ReloadReport, Values};
use crate::s3;

/// `ringway reload`.
#[derive(Args, Debug)]
pub(crate) struct Reload {
    /// Configuration of a node on this host. Its admin address and its secret replace the other options.
    #[arg(long)]
    config: Option<PathBuf>,
    /// Admin address or URL of the node to ask. Required without `--config`.
    #[arg(long, env = "RINGWAY_ENDPOINT", hide_env_values = true, value_delimiter = ',')]
    #[arg(required_unless_present = "config")]
    endpoint: Vec<AdminAddress>,
    /// File with the authority of the node's certificate, for an admin address with TLS.
    #[arg(long, env = "RINGWAY_AUTHORITY_FILE", hide_env_values = true)]
    authority_file: Option<PathBuf>,
    /// File with the cluster's secret, or with a token that permits changes. Required without `--config`.
    #[arg(long, env = "RINGWAY_SECRET_FILE", hide_env_values = true, required_unless_present = "config")]
    secret_file: Option<PathBuf>,
}

/// Running node that takes up changes.
pub(super) struct Running {
    config: PathBuf,
    engine: Engine,
    admin: Arc<AdminAccess>,
    s3: Option<s3::Server>,
    /// Configuration with which the node was opened.
    opened: Values,
    /// Problems of the configuration that was taken up last.
    problems: ProblemReporter,
    state: Mutex<State>,
    /// Reporter of a configuration that could not be taken up.
    refused: ProblemReporter,
    /// Reporter of a renewed certificate that could not be taken up.
    refused_certificate: ProblemReporter,
    /// Reporter of the certificate for the clients of S3.
    s3_certificate: ProblemReporter,
    /// Reporter of a changed file of access keys that could not be taken up.
    refused_keys: ProblemReporter,
}

struct State {
    /// Configuration that was taken up last.
    values: Values,
    read: ReadAccess,
    renewal: Renewal,
    s3_renewal: Renewal,
    keys_renewal: Renewal,
}

impl State {
    fn new(values: Values, read: ReadAccess) -> Self {
        Self {
            values,
            read,
            renewal: Renewal::new(),
            s3_renewal: Renewal::new(),
            keys_renewal: Renewal::new(),
        }
    }
}

impl Running {
    pub(super) fn new(
        config: &Path,
        engine: Engine,
        admin: Arc<AdminAccess>,
        s3: Option<s3::Server>,
        changeable: Changeable,
        read: ReadAccess,
    ) -> Self {
        let Changeable { values, tls_unused, .. } = changeable;
        let problems = engine.problem_reporter();
        problems.set(tls_unused);
        let whole_path = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        name_config_file(&problems, whole_path.display().to_string());
        let state = Mutex::new(State::new(values.clone(), read));
        let refused = engine.problem_reporter();
        let refused_certificate = engine.problem_reporter();
        Self {
            config: config.to_owned(),
            s3_certificate: engine.problem_reporter(),
            refused_keys: engine.problem_reporter(),
            engine,
            admin,
            s3,
            opened: values,
            problems,
            state,
            refused,
            refused_certificate,
        }
    }

    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }

    pub(super) fn s3(&self) -> Option<&s3::Server> {
        self.s3.as_ref()
    }

    /// Reads the configuration and all files that it names again. Nothing changes if one of them cannot be used.
    pub(super) fn reload(&self) -> Result<ReloadReport, String> {
        let reloaded = self.read_again();
        let problem = |what, remedy| {
            Problem::new(ProblemKind::ConfigNotInForce, what, remedy)
                .at_path(self.config.display().to_string())
        };
        if reloaded.is_ok() {
            self.refused_certificate.clear();
        }
        self.refused.set(match &reloaded {
            Ok(report) if report.needs_restart.is_empty() => None,
            Ok(report) => Some(
                problem(
                    format!("these keys have changed: {}", report.needs_restart.join(", ")),
                    "restart the node",
                )
                .with_severity(Severity::Notice),
            ),
            Err(why) => Some(problem(
                format!("the configuration was not read again, and nothing was changed: {why}"),
                "correct it, and run `ringway reload`",
            )),
        });
        reloaded
    }

    fn read_again(&self) -> Result<ReloadReport, String> {
        let loaded = daemon::load(&self.config).map_err(|error| error.to_string())?;
        let read = credentials::read(&loaded).map_err(|failure| failure.message)?;
        let access = read.access().map_err(|failure| failure.message)?;
        let mut state = self.state.lock();
        if let Some(new) = &read.tls {
            new.check_after(state.read.tls.as_ref()).map_err(|failure| failure.message)?;
        } else if read.unstated.implies_tls && state.read.tls.is_some() {
            let why = "the certificates cannot be used; `ringway config check --config CONFIG` says why";
            return Err(why.to_owned());
        }
        // The node keeps the addresses of its start, and its next start has those of the file.
        for config in [self.engine.config(), &loaded.node] {
            check_links(config, access.clone()).map_err(|error| error.to_string())?;
        }
        if let Some(new) = &read.s3 {
            credentials::check_s3(new, state.read.s3.as_ref()).map_err(|failure| failure.message)?;
        }
        log::set(loaded.changeable.log.as_deref())?;
        let report = self.report(&loaded, &read, &state);
        let Loaded { node, changeable, .. } = loaded;
        let set = self.engine.admin().set_rates(node.transfer.rates).wait();
        set.map_err(|error| error.to_string())?;
        let timeouts = changeable.timeouts;
        block_on(self.engine.admin().set_connection_timeouts(timeouts)).map_err(|error| error.to_string())?;
        block_on(self.engine.admin().set_access(access)).map_err(|error| error.to_string())?;
        self.admin.set(read.admin.clone());
        self.s3.iter().zip(&read.s3).for_each(|(server, rules)| server.set_rules(rules.clone()));
        self.problems.set(changeable.tls_unused);
        *state = State::new(changeable.values, read);
        tracing::info!(
            changed = report.changed.join(", "),
            needs_restart = report.needs_restart.join(", "),
            "the configuration was read again"
        );
        Ok(report)
    }

    fn report(&self, loaded: &Loaded, read: &ReadAccess, state: &State) -> ReloadReport {
        let (mut changed, _) = loaded.changeable.changed_since(&state.values);
        let (_, needs_restart) = loaded.changeable.changed_since(&self.opened);
        let ends = |read: &ReadAccess| read.tls.as_ref().map(|tls| tls.certificates.own());
        // The file of a key may have another content under the same name.
        let contents = [
            ("secret_file", read.secret != state.read.secret),
            ("previous_secret_file", read.previous != state.read.previous),
            ("s3.keys_file", read.s3.iter().zip(&state.read.s3).any(|(new, old)| new.keys != old.keys)),
            (
                "s3.certificate_file",
                read.s3.iter().zip(&state.read.s3).any(|(new, old)| s3_certificate::differs(new, old)),
            ),
            ("certificate_file", ends(read) != ends(&state.read)),
        ];
        changed.extend(contents.iter().filter(|(_, is_new)| *is_new).map(|(key, _)| (*key).to_owned()));
        changed.sort();
        changed.dedup();
        ReloadReport { changed, needs_restart }
    }

    /// Takes up renewed certificates. Other changes of the configuration wait for a reload.
    pub(super) fn look_at_certificates(&self) {
        let mut state = self.state.lock();
        self.s3_certificate.set(self.look_at_s3_certificate(&mut state));
        let State {
            read: ReadAccess { secret, previous, tls: Some(tls), unstated, admin, s3, .. },
            renewal,
            ..
        } = &mut *state
        else {
            return;
        };
        let mode = tls.files.mode;
        let files = tls.files.clone();
        renewal.look(tls, |new| {
            let access = Access::new(secret, previous.as_deref()).map_err(Failure::failed)?;
            let access = access.with_tls(mode, new.clone()).with_unstated_links(*unstated);
            block_on(self.engine.admin().set_access(access)).map_err(Failure::failed)?;
            admin.tls = admin.tls.is_some().then(|| new.https());
            self.admin.set(admin.clone());
            if let Some((server, rules)) = self.s3.as_ref().zip(s3.as_mut()) {
                rules.tls = Some(credentials::s3_tls(&files, new)?);
                server.set_rules(rules.clone());
            }
            Ok(())
        });
        let problem = |what| Problem::new(ProblemKind::ConfigNotInForce, what, "replace its files");
        self.refused_certificate.set(renewal.refusal().map(problem));
    }

    /// Takes up a changed file of access keys.
    pub(super) fn look_at_keys(&self) {
        let mut state = self.state.lock();
        let State { read: ReadAccess { secret, previous, admin, s3, .. }, keys_renewal, .. } = &mut *state;
        let Some((server, rules)) = self.s3.as_ref().zip(s3.as_mut()) else { return };
        let read = || credentials::s3_keys(&rules.settings, secret, previous.as_deref());
        let changed =
            rules.settings.keys_file.as_ref().and_then(|file| keys_renewal.look_at_keys(file, read));
        if let Some((keys, digests)) = changed.filter(|(keys, _)| *keys != rules.keys) {
            rules.keys = keys;
            rules.keys_digests = digests;
            server.set_rules(rules.clone());
            admin.s3 = Some(s3::Offer::of(rules).into());
            self.admin.set(admin.clone());
            tracing::info!("the changed file of access keys is in use");
        }
        let problem = |what| Problem::new(ProblemKind::ConfigNotInForce, what, "correct the file");
        self.refused_keys.set(keys_renewal.refusal().map(problem));
    }

    /// Takes up a renewed certificate for the clients of S3, and returns its problems.
    fn look_at_s3_certificate(&self, state: &mut State) -> Vec<Problem> {
        let Some((server, rules)) = self.s3.as_ref().zip(state.read.s3.as_mut()) else { return Vec::new() };
        let Some(files) = rules.settings.certificate.clone() else { return Vec::new() };
        state.s3_renewal.look_at(&[&files.chain, &files.key], || {
            let new = s3::Rules { certificate: Some(s3_certificate::read(&files)?), ..rules.clone() };
            if s3_certificate::differs(&new, rules) {
                s3_certificate::check(&new)?;
                server.set_rules(new.clone());
                *rules = new;
                tracing::info!("the new certificate for S3 is in use");
            }
            Ok(())
        });
        let problem = |what| Problem::new(ProblemKind::ConfigNotInForce, what, "replace its files");
        state.s3_renewal.refusal().map(problem).into_iter().chain(s3_certificate::problem(rules)).collect()
    }
}

/// Runs `ringway reload`.
pub(crate) fn run(args: &Reload, output: Output) -> Result<(), Failure> {
    let report = match &args.config {
        Some(config) => reload_node_of(config)?,
        None => {
            let token = read_token(args.secret_file.as_ref().expect("clap requires it without --config"))?;
            let node =
                EndpointArgs { endpoint: args.endpoint.clone(), authority_file: args.authority_file.clone() };
            client(&node)?.with_token(&token).post("/v1/reload", &Done {}).map_err(failure)?
        }
    };
    print(output, &report, |out| {
        for (what, keys) in [("taken up", &report.changed), ("needs a restart", &report.needs_restart)] {
            keys.iter().try_for_each(|key| writeln!(out, "{what}: {key}"))?;
        }
        if report.changed.is_empty() && report.needs_restart.is_empty() {
            writeln!(out, "nothing has changed")?;
        }
        Ok(())
    })
}

/// Lets the node with this configuration read it again.
fn reload_node_of(config: &Path) -> Result<ReloadReport, Failure> {
    let loaded = daemon::load(config)?;
    let node = Endpoint::of_node(&loaded)?;
    let request = |token: String| node.clone().with_token(&token).post("/v1/reload", &Done {});
    match (request(read_token(&loaded.secret_file)?), &loaded.previous_secret_file) {
        // The node learns a new secret only by this reload.
        (Err(error), Some(previous)) if error.is_unauthorized() => {
            request(read_token(previous)?).map_err(failure)
        }
        (answer, _) => answer.map_err(failure),
    }
}

/// Returns the failure of a reload. A node refuses one if it cannot use its configuration.
fn failure(error: RequestError) -> Failure {
    if error.is_conflict() { Failure { exit: Exit::Config, ..error.into() } } else { error.into() }
}
