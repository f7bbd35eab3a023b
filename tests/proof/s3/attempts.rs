//! Attempts of a call: their nodes, their time limits, and their repetition.

use std::time::{Duration, Instant};

use super::{Client, STREAMED_BYTES};
use crate::balancer::Balancer;
use crate::endpoints::{Message, Outcome};
use crate::notes::now;

/// Time limits of most calls, and of the calls that a client gives up early. The first outlasts that of an endpoint.
const LIMIT: Duration = Duration::from_secs(30);
const SHORT_LIMIT: Duration = Duration::from_millis(500);
/// Time limit of an SDK's first attempt of a small request. A frozen node wakes up with such abandoned attempts.
const FIRST_LIMIT: Duration = Duration::from_secs(4);
/// Time for which an SDK repeats a call.
const REPEATED_FOR: Duration = Duration::from_secs(120);

impl Client<'_> {
    /// Makes a call. Without a balancer it has one attempt, and the client goes to another node after a failure.
    pub(super) fn send(&mut self, message: &Message) -> Outcome {
        self.doubts.clear();
        match self.balancer {
            Some(balancer) => self.repeat(balancer, message),
            None => self.send_once(message),
        }
    }

    /// Makes a call that changes a key. Without a balancer, half of the changes with a token have a second attempt.
    pub(super) fn send_change(&mut self, message: &mut Message, has_token: bool) -> Outcome {
        if self.balancer.is_some() || self.chance.below(2) == 0 {
            return self.send(message);
        }
        message.headers.push(("amz-sdk-invocation-id", self.new_id().to_string()));
        let outcome = self.send(message);
        // A change with a token happens once. Only the success of its repetition tells the outcome.
        if matches!(outcome, Outcome::Unknown) && has_token {
            message.kind = "repetition after an unknown outcome".to_owned();
            message.headers.push(("amz-sdk-request", "attempt=2".to_owned()));
            if let done @ Outcome::Done(_) = self.send_once(message) {
                return done;
            }
        }
        outcome
    }

    /// Returns whether no attempt of the latest call can commit any more.
    pub(super) fn has_ended_attempts(&self, outcome: &Outcome) -> bool {
        self.doubts.is_empty() || (self.balancer.is_some() && matches!(outcome, Outcome::Done(_)))
    }

    pub(super) fn change_node(&mut self) {
        self.node = 1 + self.chance.below(self.endpoints.addresses.len());
    }

    fn send_once(&mut self, message: &Message) -> Outcome {
        let limit = if self.chance.below(5) == 0 { SHORT_LIMIT } else { LIMIT };
        let outcome = self.attempt(message, limit);
        if matches!(outcome, Outcome::Nothing | Outcome::Unknown) {
            let nodes = self.endpoints.addresses.len();
            self.node = 1 + (self.node + self.chance.below(nodes - 1)) % nodes;
        }
        outcome
    }

    /// Repeats a request at ready nodes until its answer is definite, or the run has failed.
    fn repeat(&mut self, balancer: &Balancer, message: &Message) -> Outcome {
        let began = Instant::now();
        let mut message = message.clone();
        message.headers.push(("amz-sdk-invocation-id", self.new_id().to_string()));
        let mut attempts = 0;
        while self.endpoints.history.lock().findings.is_empty() {
            if began.elapsed() > REPEATED_FOR {
                self.wrong(
                    &message,
                    &format!("the call has failed for {REPEATED_FOR:?}, in {attempts} attempts"),
                );
            } else if let Some(node) = balancer.choose(&mut self.chance) {
                self.node = node;
                attempts += 1;
                let limit =
                    if attempts == 1 && message.body.len() <= STREAMED_BYTES { FIRST_LIMIT } else { LIMIT };
                message.headers.push(("amz-sdk-request", format!("attempt={attempts}")));
                let outcome = self.attempt(&message, limit);
                message.headers.pop();
                if !matches!(outcome, Outcome::Nothing | Outcome::Unknown) {
                    return outcome;
                }
            }
            self.chance.sleep(100 << attempts.min(4));
        }
        self.was_declined = false;
        Outcome::Nothing
    }

    fn attempt(&mut self, message: &Message, limit: Duration) -> Outcome {
        let began = now();
        let outcome = self.endpoints.send(self.node, message, limit);
        self.doubts.extend(matches!(outcome, Outcome::Unknown).then_some(began));
        self.was_declined = matches!(outcome, Outcome::Declined(_));
        outcome
    }
}
