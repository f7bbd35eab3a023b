//! Keeps the connection of a long completion or copy alive, as Amazon S3 does: with the head of a 200, and then spaces.
//!
//! Some clients give up after three silent seconds. `precheck` decides when the head may go.

use std::io;
use std::time::Duration;

use futures_util::future::{Either, select};
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::{Request, Version};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;

use super::answer::{Answer, With, refusal};
use super::exchange::Exchange;
use super::wire::error::{Code, Error};
use super::wire::xml::DECLARATION;

/// Filler, and its interval. The SDK for C++ demands one byte each second, on average.
const SPACES: &str = "        ";
const INTERVAL: Duration = Duration::from_millis(500);

/// Means to send the head of an answer before its work has ended. It takes the id of the request.
pub(super) type EarlyHead = oneshot::Sender<String>;

/// Answers a request by a task of its own, which outlasts the returned future.
pub(super) fn by_task(
    exchange: Exchange,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Answer, JoinError>> {
    let (early, mut is_due) = oneshot::channel();
    // Without chunks, an answer that a node's death cuts off would look like a whole one without an error.
    if request.version() < Version::HTTP_11 {
        is_due.close();
    }
    let task = tokio::spawn(exchange.answer(request, early));
    async {
        match select(task, is_due).await {
            Either::Left((ended, _)) => ended,
            Either::Right((Ok(id), task)) => Ok(kept_alive(task, id)),
            Either::Right((Err(_), task)) => task.await,
        }
    }
}

fn kept_alive(task: JoinHandle<Answer>, id: String) -> Answer {
    // No parser takes spaces before the declaration.
    let first = stream::iter([Ok(Bytes::from(DECLARATION))]);
    let rest = stream::unfold(Some((task, id.clone())), |running| async {
        let (mut task, id) = running?;
        Some(match timeout(INTERVAL, &mut task).await {
            Err(_) => (Ok(Bytes::from(SPACES)), Some((task, id))),
            Ok(Ok(answer)) => (root_element(answer, &id).await, None),
            Ok(Err(stopped)) => (Err(io::Error::other(stopped)), None),
        })
    });
    let frames = first.chain(rest).map(|bytes| bytes.map(Frame::data));
    Answer::new(BodyExt::boxed_unsync(StreamBody::new(frames)))
        .with("content-type", "application/xml")
        // nginx would collect the spaces.
        .with("x-accel-buffering", "no")
        .with("x-amz-request-id", id)
}

/// Returns the document of an answer without its declaration.
async fn root_element(mut answer: Answer, id: &str) -> io::Result<Bytes> {
    if !answer.status().is_success() {
        let unknown = || Code::InternalError.because("another node has failed");
        let error = answer.extensions_mut().remove::<Error>().unwrap_or_else(unknown);
        answer = refusal(&inside_success(error), id);
    }
    let document = answer.into_body().collect().await?.to_bytes();
    Ok(document.slice_ref(document.strip_prefix(DECLARATION.as_bytes()).unwrap_or(&document)))
}

/// Returns an error that every client knows inside a 200. The retry then gets the true status.
fn inside_success(error: Error) -> Error {
    if matches!(error.code, Code::InternalError | Code::SlowDown) {
        return error;
    }
    Code::SlowDown.because(format_args!("{:?}: {}", error.code, error.message))
}
