//! Form in which `routes` declares a route, and the macro that derives its type and its entry of the table.

use super::elsewhere::{self, Wanted};
use super::endpoint::{Call, Local};
use super::formats::{AnswerFormat, BodyFormat, Received};
use crate::base::ids::{NodeId, ShardId};
use crate::daemon::http::{Answer, Refusal};
use crate::handles::engine::Engine;

/// Route of the admin endpoint, as the node and the commands both know it.
pub trait Route {
    /// Body of a `POST`, or query of a `GET`.
    type Body: BodyFormat;
    /// Answer with the status 200.
    type Answer: AnswerFormat;
    /// Method of the request.
    const METHOD: Method;
    /// Path of the request.
    const PATH: &'static str;
    /// Right that the request needs.
    const RIGHT: Right;
    /// Effect of the request, which decides whether a client may repeat it.
    const EFFECT: Effect;

    /// Returns the target and the body of a request, given the bytes of its `Body`.
    fn request(bytes: Vec<u8>) -> (String, Option<Vec<u8>>) {
        match Self::METHOD {
            Method::Get if bytes.is_empty() => (Self::PATH.to_owned(), None),
            Method::Get => (format!("{}?{}", Self::PATH, String::from_utf8_lossy(&bytes)), None),
            Method::Post => (Self::PATH.to_owned(), Some(bytes)),
        }
    }
}

/// Method of a route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// `GET`, and with it `HEAD`.
    Get,
    /// `POST`.
    Post,
}

impl Method {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
        }
    }
}

/// Right that a route needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Right {
    /// No token.
    Open,
    /// No token, unless `admin_read_token` is set. The answer has figures, and names no file and no key.
    Figures,
    /// Token that reads, or the full one.
    Read,
    /// Full token. Changes and the contents of files need it.
    Full,
}

/// Effect of a request on the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The request changes no data and no setting.
    Question,
    /// The request is a change that a client may repeat after a failure.
    Repeatable,
    /// The request is a change that a client sends once. A repetition could act on a later state.
    Once,
}

/// Function that answers a client.
type OfClient<R> = fn(&Call<'_>, <R as Route>::Body) -> Result<<R as Route>::Answer, Refusal>;
/// Function that answers a client, or a member that has passed a request on.
type OfAnyone<R> = fn(&Local<'_>, <R as Route>::Body) -> Result<<R as Route>::Answer, Refusal>;

/// Function that answers a route, and the node on which it runs. Members may ask only for routes that are passed on.
pub(super) enum Handler<R: Route> {
    /// The node that was asked answers.
    Here(OfClient<R>),
    /// The node works on its own copy of this shard. Without one, its refusal names the holders.
    OwnCopy(fn(&R::Body) -> u32, OfClient<R>),
    /// A node without the shard passes the request on to the holders, until one of them answers.
    AnyHolder(fn(&R::Body) -> Wanted, OfAnyone<R>),
    /// The node passes the request on to this other member, if there is one.
    Chosen(fn(&Engine, &R::Body) -> Option<NodeId>, OfAnyone<R>),
}

/// Part of a route that only the node knows.
pub(super) trait Handled: Route + Sized {
    const HANDLER: Handler<Self>;
}

/// Function that answers the body of a member, or returns `None` for a route that is not passed on.
type AnswerMember = fn(&Local<'_>, &Received) -> Option<Result<Answer, Refusal>>;

/// Route without its types. Its functions take the bytes of the body or of the query.
pub(super) struct Entry {
    pub(super) method: Method,
    pub(super) path: &'static str,
    pub(super) right: Right,
    pub(super) answer_client: fn(&Call<'_>, &Received) -> Result<Answer, Refusal>,
    /// Function that returns `None` if the route is never passed on.
    pub(super) answer_member: AnswerMember,
}

impl Entry {
    pub(super) const fn of<R: Handled>() -> Self {
        Self {
            method: R::METHOD,
            path: R::PATH,
            right: R::RIGHT,
            answer_client: answer_client::<R>,
            answer_member: answer_member::<R>,
        }
    }
}

/// Receiver of all routes with their types.
#[cfg(test)]
pub(crate) trait Visitor {
    /// Takes a route with the text of its documentation comment.
    fn visit<R: Route<Body: schemars::JsonSchema, Answer: schemars::JsonSchema>>(
        &mut self,
        doc: &'static str,
    );
}

fn answer_client<R: Handled>(call: &Call<'_>, bytes: &Received) -> Result<Answer, Refusal> {
    let body = R::Body::decode(bytes)?;
    let local = call.local();
    match R::HANDLER {
        Handler::Here(handle) => handle(call, body).map(R::Answer::encode),
        Handler::OwnCopy(shard_of, handle) => {
            let shard = ShardId(shard_of(&body));
            let done = handle(call, body).map(R::Answer::encode);
            done.map_err(|refusal| elsewhere::name_holders(call.engine, shard, refusal))
        }
        Handler::AnyHolder(wanted_by, handle) => {
            let wanted = wanted_by(&body);
            let done = handle(&local, body).map(R::Answer::encode);
            done.or_else(|refusal| elsewhere::ask_holders::<R>(&local, wanted, bytes, refusal))
        }
        Handler::Chosen(choose, handle) => match choose(call.engine, &body) {
            Some(member) => elsewhere::ask_member::<R>(call.engine, member, bytes),
            None => handle(&local, body).map(R::Answer::encode),
        },
    }
}

fn answer_member<R: Handled>(local: &Local<'_>, bytes: &Received) -> Option<Result<Answer, Refusal>> {
    match R::HANDLER {
        Handler::Here(_) | Handler::OwnCopy(..) => None,
        Handler::AnyHolder(_, handle) | Handler::Chosen(_, handle) => {
            Some(R::Body::decode(bytes).and_then(|body| handle(local, body)).map(R::Answer::encode))
        }
    }
}

/// Declares the routes. Each one becomes a type with [`Route`], an entry of `TABLE`, and a step of `each`.
macro_rules! declare {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident: $method:ident $path:literal, $body:ty => $answer:ty, $right:ident, $effect:ident,
            $handler:ident($($function:expr),+);
    )+) => {
        $(
            $(#[doc = $doc])+
            pub struct $name;

            impl Route for $name {
                type Body = $body;
                type Answer = $answer;
                const METHOD: Method = Method::$method;
                const PATH: &'static str = $path;
                const RIGHT: Right = Right::$right;
                const EFFECT: Effect = Effect::$effect;
            }

            impl Handled for $name {
                const HANDLER: Handler<Self> = Handler::<Self>::$handler($($function),+);
            }
        )+

        /// All routes.
        pub(super) const TABLE: &[Entry] = &[$(Entry::of::<$name>()),+];

        /// Shows each route to a visitor, in the order of the table.
        #[cfg(test)]
        pub(crate) fn each(visitor: &mut impl Visitor) {
            $(visitor.visit::<$name>(concat!($($doc),+).trim());)+
        }
    };
}

pub(super) use declare;
