//! The resolution of requests: one lookup finds the route with everything that it declares.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, Response};

use futures::TryFutureExt;
use verdict_api::{ErrorFormat, Route, Typed};
use verdict_config::Code;

use super::problem::{HandlerResult, Problem};
use super::query::ParameterReader;
use super::{Handled, Incoming, Reply, Services, SharedServices};
use crate::metrics::RouteLabel;

type HandlerFuture = Pin<Box<dyn Future<Output = HandlerResult<Response<Body>>> + Send>>;
type Handler = Box<dyn Fn(Arc<Services>, Request) -> HandlerFuture + Send + Sync>;

/// A route with its handler.
pub struct Endpoint {
    /// The declaration.
    pub route: &'static Route,
    /// The reader of the parameters in path and query.
    pub reader: Arc<ParameterReader>,
    handler: Handler,
}

impl Endpoint {
    pub(super) fn new<P, B, R, H, F>(typed: &'static Typed<P, B, R>, handler: H) -> Self
    where
        H: Fn(SharedServices, Incoming<P, B>) -> F + Send + Sync + Copy + 'static,
        F: Future<Output = Handled<R>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |services, request| {
            // An async block would hold the handler's future twice.
            Box::pin(handler(State(services), Incoming::new(request)).map_ok(Reply::into_response))
        });
        Self::from_boxed(typed, handler)
    }

    fn from_boxed(route: &'static Route, handler: Handler) -> Self {
        Self { route, reader: Arc::new(ParameterReader::new(route)), handler }
    }

    /// Starts the handler. The caller checks access before.
    pub(super) fn handle(&self, services: Arc<Services>, request: Request) -> HandlerFuture {
        (self.handler)(services, request)
    }
}

/// The routes of one path.
struct PathRoutes {
    path: &'static str,
    label: RouteLabel,
    endpoints: Vec<Arc<Endpoint>>,
}

/// All routes of the node.
#[derive(Default)]
pub struct RouteTable {
    paths: matchit::Router<usize>,
    /// The paths that end with `{key}:action`, by [`action_path`].
    actions: matchit::Router<usize>,
    routes: Vec<PathRoutes>,
    labels: Vec<&'static str>,
}

impl RouteTable {
    /// Adds a route. The handler must have the types of the declaration.
    pub fn add<P, B, R, H, F>(self, typed: &'static Typed<P, B, R>, handler: H) -> Self
    where
        H: Fn(SharedServices, Incoming<P, B>) -> F + Send + Sync + Copy + 'static,
        F: Future<Output = Handled<R>> + Send + 'static,
    {
        self.add_endpoint(Endpoint::new(typed, handler))
    }

    /// Adds a route that has its handler already.
    pub fn add_endpoint(mut self, endpoint: Endpoint) -> Self {
        let route = endpoint.route;
        let endpoint = Arc::new(endpoint);
        for path in [Some(route.path), route.alias].into_iter().flatten() {
            self.add_path(path, &endpoint);
        }
        self
    }

    fn add_path(&mut self, path: &'static str, endpoint: &Arc<Endpoint>) {
        let metric = endpoint.route.metric;
        let known = self.routes.iter().position(|routes| routes.path == path);
        let position = known.unwrap_or_else(|| {
            let label = RouteLabel::find_or_add(&mut self.labels, metric);
            self.routes.push(PathRoutes { path, label, endpoints: Vec::new() });
            let position = self.routes.len() - 1;
            let inserted = match action_path(path).filter(|_| path.contains("}:")) {
                Some(split) => self.actions.insert(split, position),
                None => self.paths.insert(path, position),
            };
            debug_assert!(inserted.is_ok(), "{path}: {inserted:?}");
            position
        });
        self.routes[position].endpoints.push(Arc::clone(endpoint));
    }

    /// Returns the declarations, in the order of the table.
    pub fn declarations(&self) -> impl Iterator<Item = &'static Route> {
        let mut seen = Vec::new();
        let endpoints = self.routes.iter().flat_map(|routes| &routes.endpoints);
        endpoints.map(|endpoint| endpoint.route).filter(move |route| {
            let is_new = !seen.contains(&route.operation);
            seen.push(route.operation);
            is_new
        })
    }

    /// Returns the values of the label `route`, without the one for unknown paths.
    pub fn labels(&self) -> &[&'static str] {
        &self.labels
    }

    /// Finds the route of a request.
    pub fn resolve(&self, method: &Method, path: &str) -> Resolution<'_> {
        let of_action =
            action_path(path).and_then(|path| Some(*self.actions.at(&path).ok()?.value));
        let Some(position) = of_action.or_else(|| Some(*self.paths.at(path).ok()?.value)) else {
            return Resolution { routes: None, endpoint: None, is_guarded: is_guarded(path) };
        };
        let routes = &self.routes[position];
        // `HEAD` is answered like `GET`, without the body.
        let method = if method == Method::HEAD { Method::GET.as_str() } else { method.as_str() };
        let mut endpoints = routes.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| endpoint.route.method.as_str() == method);
        let is_guarded = routes.any(|route| route.access.role().is_some());
        Resolution { routes: Some(routes), endpoint, is_guarded }
    }
}

/// Makes the action at the end of a path a segment, because the router matches only whole ones.
fn action_path(path: &str) -> Option<String> {
    path.rsplit_once(':').map(|(target, action)| format!("{target}/{action}"))
}

/// Returns whether an unknown path needs a key, so that clients without one cannot explore these parts.
fn is_guarded(path: &str) -> bool {
    ["/v1/", "/ofrep/", "/v2/", "/openai/"].iter().any(|part| path.starts_with(part))
}

impl PathRoutes {
    fn any(&self, holds: impl Fn(&Route) -> bool) -> bool {
        self.endpoints.iter().any(|endpoint| holds(endpoint.route))
    }

    /// Returns the methods for the header `Allow`.
    fn allowed_methods(&self) -> String {
        let mut methods: Vec<_> =
            self.endpoints.iter().map(|endpoint| endpoint.route.method).collect();
        methods.sort_unstable();
        let names = methods.into_iter().map(|method| match method {
            verdict_api::Method::Get => "GET, HEAD",
            other => other.as_str(),
        });
        names.collect::<Vec<_>>().join(", ")
    }
}

/// The route of a request, as far as there is one.
#[derive(Clone, Copy)]
pub struct Resolution<'table> {
    routes: Option<&'table PathRoutes>,
    endpoint: Option<&'table Arc<Endpoint>>,
    is_guarded: bool,
}

impl<'table> Resolution<'table> {
    /// Returns the label for metrics.
    pub fn label(&self) -> RouteLabel {
        self.routes.map_or(RouteLabel::OTHER, |routes| routes.label)
    }

    /// Returns the declaration, if path and method have one.
    pub fn route(&self) -> Option<&'static Route> {
        self.endpoint.map(|endpoint| endpoint.route)
    }

    /// Returns whether the request needs a key.
    pub const fn is_guarded(&self) -> bool {
        self.is_guarded
    }

    /// Returns whether web pages of any origin may use the path.
    pub fn is_public(&self) -> bool {
        self.routes.is_some_and(|routes| routes.any(|route| route.is_public))
    }

    /// Returns the format of errors. The client of another protocol also reads that of a wrong path.
    pub(super) fn error_format(&self, path: &str) -> ErrorFormat {
        match self.route() {
            Some(route) => route.errors,
            None if path.starts_with("/v2") => ErrorFormat::Tensor,
            None if path.starts_with("/openai/") => ErrorFormat::OpenAi,
            None => ErrorFormat::Problem,
        }
    }

    /// Returns the route with its handler.
    ///
    /// # Errors
    /// [`Code::RouteNotFound`], or [`Code::MethodNotAllowed`] with the allowed methods.
    pub fn endpoint(&self, request: &Request) -> HandlerResult<&'table Arc<Endpoint>> {
        if let Some(endpoint) = self.endpoint {
            return Ok(endpoint);
        }
        let path = request.uri().path();
        let Some(routes) = self.routes else {
            let detail = format!("{path} leads nowhere. {}", Code::RouteNotFound.advice());
            return Err(Problem::new(Code::RouteNotFound, detail));
        };
        let allowed = routes.allowed_methods();
        let detail = format!("{path} takes {allowed}, not {}.", request.method());
        let allow = HeaderValue::from_str(&allowed).ok();
        Err(Problem::new(Code::MethodNotAllowed, detail).with_allow(allow))
    }
}
