//! Declarations of routes.
//!
//! A [`Route`] says everything about a route but what its handler does. The node derives from it
//! which requests it accepts, who may send them, how long they may take, how they are counted, and
//! their description in the OpenAPI document. Clients derive the address of a call from it.

use schemars::{JsonSchema, Schema, SchemaGenerator};
pub use verdict_config::settings::Role;

/// Method of a route. `GET` also accepts `HEAD`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Method {
    /// Reads.
    Get,
    /// Evaluates or changes.
    Post,
    /// Deletes.
    Delete,
}

impl Method {
    /// Returns the method as written in requests.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Delete => "DELETE",
        }
    }
}

/// Part of the interface, under which the OpenAPI document lists a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Area {
    /// Decisions, their records, and what became of them.
    Deciding,
    /// Cases, and streams of what happened.
    Reviewing,
    /// The catalogue.
    Changing,
    /// Flags, by the OpenFeature Remote Evaluation Protocol.
    Flags,
    /// Models, by the protocols of other servers.
    Protocols,
    /// The node and its cluster.
    Operating,
}

impl Area {
    /// Every area with its description.
    pub const ALL: [(Self, &'static str); 6] = [
        (Self::Deciding, "Decisions, their records, and what became of them."),
        (Self::Reviewing, "Cases for people, and streams of resolutions, decisions and outcomes."),
        (Self::Changing, "The catalogue: what is served, and by whose change."),
        (Self::Flags, "OpenFeature Remote Evaluation Protocol 0.3.0."),
        (Self::Protocols, "Models by the Open Inference Protocol v2, and OpenAI's embeddings."),
        (Self::Operating, "Health, metrics and this description."),
    ];

    /// Returns the name of the area.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Deciding => "Deciding",
            Self::Reviewing => "Reviewing",
            Self::Changing => "Changing",
            Self::Flags => "Flags",
            Self::Protocols => "Protocols",
            Self::Operating => "Operating",
        }
    }
}

/// Who may use a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Everybody, without a key.
    Open,
    /// Keys with at least this role. A key that is limited to flows or regions can use the route
    /// within its limits.
    Role(Role),
    /// Keys with at least this role and without limits, because the route affects the whole cluster
    /// or units of any flow.
    WholeScope(Role),
}

impl Access {
    /// Returns the weakest role that may use the route, or `None` if no key is needed.
    #[must_use]
    pub const fn role(self) -> Option<Role> {
        match self {
            Self::Open => None,
            Self::Role(role) | Self::WholeScope(role) => Some(role),
        }
    }
}

/// Format of a route's errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorFormat {
    /// [`Problem`](crate::Problem).
    Problem,
    /// [`EvaluationFailure`](crate::EvaluationFailure), which clients of OFREP expect.
    EvaluationFailure,
    /// [`TensorError`](crate::TensorError).
    Tensor,
    /// [`OpenAiError`](crate::OpenAiError).
    OpenAi,
}

/// Time that a handler may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deadline {
    /// The setting `http.request_timeout_ms`.
    Request,
    /// The same, and the time that other nodes may need to load a model.
    Activation,
    /// Ten minutes, for the upload of a model.
    Upload,
}

/// Generates the schema of a type, or the reference to it.
pub type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

/// A body in one media type.
#[derive(Debug, Clone, Copy)]
pub struct Content {
    /// The media type.
    pub media_type: &'static str,
    /// The schema; `None` for bytes.
    pub schema: Option<SchemaOf>,
}

impl Content {
    /// A body in JSON.
    #[must_use]
    pub const fn json<T: JsonSchema>() -> Self {
        Self { media_type: "application/json", schema: Some(SchemaGenerator::subschema_for::<T>) }
    }

    /// A text in another media type.
    #[must_use]
    pub const fn text(media_type: &'static str) -> Self {
        Self { media_type, schema: Some(SchemaGenerator::subschema_for::<String>) }
    }

    /// Bytes.
    #[must_use]
    pub const fn bytes(media_type: &'static str) -> Self {
        Self { media_type, schema: None }
    }
}

/// The body of a request.
#[derive(Debug, Clone, Copy)]
pub struct RequestBody {
    /// The body in each media type.
    pub contents: &'static [Content],
    /// Whether a request without a body is rejected.
    pub required: bool,
}

/// A response of a route that succeeded.
#[derive(Debug, Clone, Copy)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// Description of the response.
    pub description: &'static str,
    /// The body in each media type.
    pub contents: &'static [Content],
    /// Headers, each with its description. Every response also has `X-Verdict-Revision`.
    pub headers: &'static [(&'static str, &'static str)],
}

impl Response {
    /// A response with a body.
    #[must_use]
    pub const fn new(status: u16, description: &'static str, contents: &'static [Content]) -> Self {
        Self { status, description, contents, headers: &[] }
    }
}

/// The declaration of a route, without the types that [`Typed`](crate::Typed) adds.
#[derive(Debug, Clone, Copy)]
pub struct Route {
    /// The method.
    pub method: Method,
    /// The path. `{name}` stands for one segment.
    pub path: &'static str,
    /// Another path of the same route, which the OpenAPI document omits.
    pub alias: Option<&'static str>,
    /// Unique name in the OpenAPI document.
    pub operation: &'static str,
    /// What the route does, in a sentence.
    pub summary: &'static str,
    /// Further sentences for the OpenAPI document.
    pub description: &'static str,
    /// The part of the interface.
    pub area: Area,
    /// Who may use the route.
    pub access: Access,
    /// Whether the last segment of the path begins with a flow that must be in the key's scope.
    pub names_flow: bool,
    /// Whether the response stays open. Such a route needs no permit and has a limit of its own.
    pub is_stream: bool,
    /// Whether web pages of any origin may use the route with a key.
    pub is_public: bool,
    /// Whether a token in the query can replace the key, for browsers that cannot send headers.
    pub accepts_token: bool,
    /// Format of the errors.
    pub errors: ErrorFormat,
    /// Time that the handler may take.
    pub deadline: Deadline,
    /// Value of the label `route` in metrics.
    pub metric: &'static str,
    /// Parameters in path and query, as members of an object.
    pub parameters: Option<SchemaOf>,
    /// The start of further parameters in the query, which have no fixed names.
    pub open_prefix: Option<&'static str>,
    /// Request headers, as members of an object.
    pub headers: Option<SchemaOf>,
    /// The body of a request, if it has one.
    pub request: Option<RequestBody>,
    /// The response to a request that succeeds.
    pub response: Response,
    /// Other responses to requests that succeed.
    pub further_responses: &'static [Response],
    /// Error statuses in addition to those that all routes of the same access have.
    pub refusals: &'static [u16],
}
