//! Applies changes while the node runs: a reloaded configuration, and renewed certificates and access keys.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::options::SetLevels;
use crate::base::error::{Error, ErrorKind};
use crate::base::job::Job;
use crate::base::log_target;
use crate::base::problems::{
    Action, Advice, Problem, ProblemKind, ProblemReporter, Severity, advice, name_config_file,
};
use crate::daemon::access::credentials::{self, ReadAccess};
use crate::daemon::access::renewal::{POLL_INTERVAL, Renewal};
use crate::daemon::access::s3_certificate;
use crate::daemon::admin::access::{AdminAccess, ReloadReport};
use crate::daemon::config::changeable::{Changeable, Values};
use crate::daemon::config::load::{Loaded, load};
use crate::handles::engine::Engine;
use crate::node::root::plain_links::check_links;
use crate::s3;
use crate::shard::types::access::Access;
use crate::uring::block_on;

/// Running node that applies changes.
pub(super) struct Running {
    config: PathBuf,
    engine: Engine,
    admin: Arc<AdminAccess>,
    s3: Option<s3::Server>,
    set_levels: Option<SetLevels>,
    /// Configuration with which the node was opened.
    opened: Values,
    /// Problems of the configuration that was loaded last.
    problems: ProblemReporter,
    state: Mutex<State>,
    /// Reporter of a configuration that could not be applied.
    refused: ProblemReporter,
    /// Reporter of a renewed certificate that could not be applied.
    refused_certificate: ProblemReporter,
    /// Reporter of the certificate for the clients of S3.
    s3_certificate: ProblemReporter,
    /// Reporter of a changed file of access keys that could not be applied.
    refused_keys: ProblemReporter,
}

struct State {
    /// Configuration that was loaded last.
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
            renewal: Renewal::default(),
            s3_renewal: Renewal::default(),
            keys_renewal: Renewal::default(),
        }
    }
}

impl Running {
    pub(super) fn new(
        config: &Path,
        engine: Engine,
        admin: Arc<AdminAccess>,
        s3: Option<s3::Server>,
        set_levels: Option<SetLevels>,
        changeable: Changeable,
        read: ReadAccess,
    ) -> Self {
        let problems = engine.problem_reporter();
        problems.set(unused_keys(&changeable, set_levels.is_some()));
        // The process may change its directory before a reload.
        let config = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        name_config_file(&problems, config.display().to_string());
        let state = Mutex::new(State::new(changeable.values.clone(), read));
        let refused = engine.problem_reporter();
        let refused_certificate = engine.problem_reporter();
        Self {
            config,
            s3_certificate: engine.problem_reporter(),
            refused_keys: engine.problem_reporter(),
            engine,
            admin,
            s3,
            set_levels,
            opened: changeable.values,
            problems,
            state,
            refused,
            refused_certificate,
        }
    }

    /// Starts the job that applies renewed certificates and access keys.
    pub(super) fn renew(self: Arc<Self>) -> io::Result<Job> {
        Job::periodic("ringway-renewal", POLL_INTERVAL, move |_| {
            self.renew_certificates();
            self.renew_keys();
            ControlFlow::Continue(())
        })
    }

    pub(super) fn s3(&self) -> Option<&s3::Server> {
        self.s3.as_ref()
    }

    /// Reads the configuration and all files that it names again. Nothing changes if one of them cannot be used.
    pub(super) fn reload(&self) -> Result<ReloadReport, Error> {
        let reloaded = self.read_again();
        let problem = |what, remedy: Advice| {
            Problem::advising(ProblemKind::ConfigNotInForce, what, remedy)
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
                    "restart the node".into(),
                )
                .with_severity(Severity::Notice),
            ),
            Err(why) => Some(problem(
                format!("the configuration was not read again, and nothing was changed: {why}"),
                advice!("correct it, and run {}", Action::Reload),
            )),
        });
        reloaded
    }

    fn read_again(&self) -> Result<ReloadReport, Error> {
        let loaded = load(&self.config).map_err(|error| Error::new(ErrorKind::Config, error))?;
        let read = credentials::read(&loaded)?;
        let access = read.access()?;
        let mut state = self.state.lock();
        if let Some(new) = &read.tls {
            new.check_after(state.read.tls.as_ref())?;
        } else if read.unstated.implies_tls && state.read.tls.is_some() {
            let why = "the certificates cannot be used; `ringway config check --config CONFIG` says why";
            return Err(Error::new(ErrorKind::Config, why));
        }
        // The node keeps the addresses of its start, and its next start has those of the file.
        for config in [self.engine.config(), &loaded.node] {
            check_links(config, access.clone())?;
        }
        if let Some(new) = &read.s3 {
            credentials::check_s3(new, state.read.s3.as_ref())?;
        }
        self.set_levels.iter().try_for_each(|set| set(loaded.changeable.log.as_deref()))?;
        let report = self.report(&loaded, &read, &state);
        let Loaded { node, changeable, .. } = loaded;
        self.engine.admin().set_rates(node.transfer.rates).wait()?;
        let timeouts = changeable.timeouts;
        block_on(self.engine.admin().set_connection_timeouts(timeouts))?;
        block_on(self.engine.admin().set_access(access))?;
        self.admin.set(read.admin.clone());
        self.s3.iter().zip(&read.s3).for_each(|(server, rules)| server.set_rules(rules.clone()));
        self.problems.set(unused_keys(&changeable, self.set_levels.is_some()));
        *state = State::new(changeable.values, read);
        tracing::info!(
            target: log_target::LIFECYCLE,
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

    /// Applies renewed certificates. Other changes of the configuration wait for a reload.
    fn renew_certificates(&self) {
        let mut state = self.state.lock();
        self.s3_certificate.set(self.renew_s3_certificate(&mut state));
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
        renewal.poll_certificates(tls, |new| {
            let access = Access::new(secret, previous.as_deref())?;
            let access = access.with_tls(mode, new.clone()).with_unstated_links(*unstated);
            block_on(self.engine.admin().set_access(access))?;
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

    /// Applies a changed file of access keys.
    fn renew_keys(&self) {
        let mut state = self.state.lock();
        let State { read: ReadAccess { secret, previous, admin, s3, .. }, keys_renewal, .. } = &mut *state;
        let Some((server, rules)) = self.s3.as_ref().zip(s3.as_mut()) else { return };
        let read = || credentials::s3_keys(&rules.settings, secret, previous.as_deref());
        let changed = rules.settings.keys_file.as_ref().and_then(|file| keys_renewal.poll_keys(file, read));
        if let Some((keys, digests)) = changed.filter(|(keys, _)| *keys != rules.keys) {
            rules.keys = keys;
            rules.keys_digests = digests;
            server.set_rules(rules.clone());
            admin.s3 = Some(s3::Offer::of(rules).into());
            self.admin.set(admin.clone());
            tracing::info!(target: log_target::LIFECYCLE, "the changed file of access keys is in use");
        }
        let problem = |what| Problem::new(ProblemKind::ConfigNotInForce, what, "correct the file");
        self.refused_keys.set(keys_renewal.refusal().map(problem));
    }

    /// Applies a renewed certificate for the clients of S3, and returns its problems.
    fn renew_s3_certificate(&self, state: &mut State) -> Vec<Problem> {
        let Some((server, rules)) = self.s3.as_ref().zip(state.read.s3.as_mut()) else { return Vec::new() };
        let Some(files) = rules.settings.certificate.clone() else { return Vec::new() };
        state.s3_renewal.poll(&[&files.chain, &files.key], || {
            let new = s3::Rules { certificate: Some(s3_certificate::read(&files)?), ..rules.clone() };
            if s3_certificate::differs(&new, rules) {
                s3_certificate::check(&new)?;
                server.set_rules(new.clone());
                *rules = new;
                tracing::info!(target: log_target::LIFECYCLE, "the new certificate for S3 is in use");
            }
            Ok(())
        });
        let problem = |what| Problem::new(ProblemKind::ConfigNotInForce, what, "replace its files");
        state.s3_renewal.refusal().map(problem).into_iter().chain(s3_certificate::problem(rules)).collect()
    }
}

/// Returns the problems of the keys that have no effect.
fn unused_keys(changeable: &Changeable, sets_levels: bool) -> Vec<Problem> {
    let log = (changeable.log.is_some() && !sets_levels).then(|| {
        let what = "the key `log` has no effect: the program that embeds the node sets the levels of its log";
        let remedy = "remove the key, or let that program apply it by `Options::log_levels`";
        Problem::new(ProblemKind::ConfigNotInForce, what, remedy).with_severity(Severity::Notice)
    });
    changeable.tls_unused.clone().into_iter().chain(log).collect()
}
