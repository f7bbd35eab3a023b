//! One request, from its head to its answer. That includes the probe of load balancers.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::{Request, StatusCode};
use tokio::task::spawn_blocking;

use super::answer::{Answer, With, empty, refusal};
use super::call::{Call, Service};
use super::long_answer::EarlyHead;
use super::places::Place;
use super::record::Record;
use super::sender::Sender;
use super::spelling::spelled;
use super::wire::error::{Code, Result};
use super::wire::head::Head;
use super::{relay, route};

/// Path that load balancers ask. No bucket can have its name.
const HEALTH: &str = "/-/ready";

/// Share that one request has in its connection.
#[derive(Clone)]
pub(super) struct Exchange {
    pub(super) service: Arc<Service>,
    pub(super) peer: SocketAddr,
    pub(super) sender: Sender,
    pub(super) is_served: bool,
    /// Number of connections that the node serves.
    pub(super) places: usize,
    /// Place of the connection. A request that outlasts its connection keeps it.
    pub(super) _place: Arc<Place>,
}

impl Exchange {
    pub(super) async fn answer(self, request: Request<Incoming>, early: EarlyHead) -> Answer {
        if asks_for_readiness(&request) {
            return empty(if self.is_ready().await {
                StatusCode::OK
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            });
        }
        let mut record = Record::begin(&request, self.peer, self.service.rules().settings.logs_requests);
        // hyper sends no `100 Continue` for an empty body. Older botocore then takes this answer's status for that of
        // its next put on the connection.
        let lacks_continue =
            request.headers().contains_key("expect") && request.body().is_end_stream() && !record.is_relayed;
        let done = Box::pin(self.perform(request, &mut record, early)).await;
        record.end(&self.service, &done);
        let answer = done.unwrap_or_else(|error| match record.is_relayed {
            true => relay::with_error(refusal(&error, &record.id), &error),
            false => refusal(&record.locate(error), &record.id),
        });
        // A client without a key keeps no place. That of a stopping node connects again, through its balancer.
        let closes = record.admitted.is_none()
            || (self.service.readiness.is_stopping)(&self.service.engine)
            || lacks_continue;
        let answer = if closes { answer.with("connection", "close") } else { answer };
        spelled(answer.with("x-amz-request-id", record.id))
    }

    async fn perform(
        &self,
        request: Request<Incoming>,
        record: &mut Record,
        early: EarlyHead,
    ) -> Result<Answer> {
        Code::SlowDown
            .unless(self.is_served, format_args!("this node serves at most {} connections", self.places))?;
        let (parts, body) = request.into_parts();
        let body = body.map_err(io::Error::other).boxed_unsync();
        let service = Arc::clone(&self.service);
        let head =
            Head::new(parts.method, parts.uri, parts.headers, service.rules().settings.domain.as_deref())?;
        record.read(&head, |id| service.rules().keys.named(id).is_some() || service.keyring.has(id));
        let (call, body) = Call::admit(service, head, body, &record.id, &self.sender).await?;
        record.admitted = Some(call.operation);
        let request = self.service.in_progress.begin();
        let answered = route::answer(&call, body, early).await;
        let mut answer = answered.map_err(|error| call.grant.explain(self.sender.explain(error)))?;
        // A write that has committed keeps its answer.
        if !call.operation.writes() {
            call.grant.check()?;
            answer = answer.map(|body| call.grant.guard(body));
        }
        Ok(request.until_sent(answer))
    }

    async fn is_ready(&self) -> bool {
        let engine = self.service.engine.clone();
        let prober = self.peer.ip();
        let probe = self.service.readiness.probe;
        let answer = spawn_blocking(move || probe(&engine, Some(prober))).await;
        matches!(answer, Ok(Ok(())))
    }
}

/// Returns whether a request may be signed. If its signature is wrong, its refusal ends the connection.
pub(super) fn claims_key(request: &Request<Incoming>) -> bool {
    let has_claim = request.headers().contains_key("authorization") || request.uri().query().is_some();
    has_claim && !asks_for_readiness(request)
}

fn asks_for_readiness(request: &Request<Incoming>) -> bool {
    request.uri().path() == HEALTH
        && request.method().is_safe()
        && !request.headers().contains_key("x-amz-date")
}
