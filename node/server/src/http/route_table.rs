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
pub(super) struct Endpoint {
    /// The declaration.
    pub route: &'static Route,
    /// The reader of the parameters in path and query.
    pub reader: Arc<ParameterReader>,
    handler: Handler,
}

impl Endpoint {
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
pub(super) struct RouteTable {
    paths: matchit::Router<usize>,
    /// The paths that end with `{key}:action`, by [`action_path`].
    actions: matchit::Router<usize>,
    routes: Vec<PathRoutes>,
    labels: Vec<&'static str>,
}

impl RouteTable {
    /// Adds a route. The handler must have the types of the declaration.
    pub(super) fn add<P, B, R, H, F>(self, typed: &'static Typed<P, B, R>, handler: H) -> Self
    where
        H: Fn(SharedServices, Incoming<P, B>) -> F + Send + Sync + Copy + 'static,
        F: Future<Output = Handled<R>> + Send + 'static,
    {
        let handler: Handler = Box::new(move |services, request| {
            // An async block would hold the handler's future twice.
            Box::pin(handler(State(services), Incoming::new(request)).map_ok(Reply::into_response))
        });
        self.add_endpoint(typed, handler)
    }

    fn add_endpoint(mut self, route: &'static Route, handler: Handler) -> Self {
        let reader = Arc::new(ParameterReader::new(route));
        let endpoint = Arc::new(Endpoint { route, reader, handler });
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
    pub(super) fn declarations(&self) -> impl Iterator<Item = &'static Route> {
        let mut seen = Vec::new();
        let endpoints = self.routes.iter().flat_map(|routes| &routes.endpoints);
        endpoints.map(|endpoint| endpoint.route).filter(move |route| {
            let is_new = !seen.contains(&route.operation);
            seen.push(route.operation);
            is_new
        })
    }

    /// Returns the values of the label `route`, without the one for unknown paths.
    pub(super) fn labels(&self) -> &[&'static str] {
        &self.labels
    }

    /// Finds the route of a request.
    pub(super) fn resolve(&self, method: &Method, path: &str) -> Resolution<'_> {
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
pub(super) struct Resolution<'table> {
    routes: Option<&'table PathRoutes>,
    endpoint: Option<&'table Arc<Endpoint>>,
    is_guarded: bool,
}

impl<'table> Resolution<'table> {
    /// Returns the label for metrics.
    pub(super) fn label(&self) -> RouteLabel {
        self.routes.map_or(RouteLabel::OTHER, |routes| routes.label)
    }

    /// Returns the declaration, if path and method have one.
    pub(super) fn route(&self) -> Option<&'static Route> {
        self.endpoint.map(|endpoint| endpoint.route)
    }

    /// Returns whether the request needs a key.
    pub(super) const fn is_guarded(&self) -> bool {
        self.is_guarded
    }

    /// Returns whether web pages of any origin may use the path.
    pub(super) fn is_public(&self) -> bool {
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
    pub(super) fn endpoint(&self, request: &Request) -> HandlerResult<&'table Arc<Endpoint>> {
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

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};
    use serde_json::Value as Json;
    use verdict_api::{Deadline, Role};

    use super::super::access::check_access;
    use super::super::{openapi, router};
    use super::*;

    /// Parameters of a route that only exists here.
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct DummyParameters {
        /// The name.
        name: String,
        /// Maximum number of things.
        limit: Option<u64>,
    }

    /// Request and response of a route that only exists here.
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Dummy {
        /// The reason.
        why: String,
    }

    const READ: Typed<DummyParameters, (), Dummy> =
        Route::get("/v1/dummies/{name}", "read_dummy", "Returns a dummy.")
            .role(Role::Viewer)
            .parameters()
            .returns("The dummy.");
    const CHANGE: Typed<DummyParameters, Dummy, Dummy> =
        Route::post("/v1/dummies/{name}", "change_dummy", "Changes a dummy.")
            .whole_scope(Role::Operator)
            .deadline(Deadline::Activation)
            .parameters()
            .body()
            .returns("The dummy.")
            .refuses(&[409]);

    async fn handle<B>(_: SharedServices, request: Incoming<DummyParameters, B>) -> Handled<Dummy> {
        crate::http::json(&Dummy { why: request.parameters()?.name })
    }

    fn table() -> RouteTable {
        router::table().add(&READ, handle).add(&CHANGE, handle)
    }

    fn request(method: &str, path: &str) -> Request {
        Request::builder().method(method).uri(path).body(Body::empty()).unwrap()
    }

    /// Everything about a new route follows from its declaration.
    #[test]
    fn a_declaration_is_all_that_a_route_needs() {
        let table = table();
        let operation = |method: &str, path: &str| {
            let found = table.resolve(&method.parse().unwrap(), path);
            found.route().map(|route| route.operation)
        };
        assert_eq!(operation("GET", "/v1/dummies/a"), Some("read_dummy"));
        assert_eq!(operation("HEAD", "/v1/dummies/a"), Some("read_dummy"));
        assert_eq!(operation("POST", "/v1/dummies/a"), Some("change_dummy"));

        let found = table.resolve(&Method::PUT, "/v1/dummies/a");
        let problem = found.endpoint(&request("PUT", "/v1/dummies/a")).err().unwrap();
        let refused = problem.into_response();
        assert_eq!(refused.status(), 405);
        assert_eq!(refused.headers()["allow"], "GET, HEAD, POST");
        assert!(found.is_guarded() && !found.is_public());
        assert!(table.labels().contains(&"/v1/dummies/{name}"));

        let found = table.resolve(&Method::GET, "/v1/dummies/a");
        let endpoint = found.endpoint(&request("GET", "/v1/dummies/a")).ok().unwrap();
        let address = "/v1/dummies/a%20b?limit=3".parse().unwrap();
        let (read, faults) = endpoint.reader.read::<DummyParameters>(&address).unwrap();
        assert_eq!((read.name.as_str(), read.limit, faults.finish()), ("a b", Some(3), Ok(())));
        let denied = check_access(&READ, None, &request("GET", "/v1/dummies/a")).unwrap_err();
        assert_eq!(denied.code(), Code::Unauthenticated);

        let parameters = DummyParameters { name: "a b".to_owned(), limit: Some(3) };
        assert_eq!(READ.call(&parameters).path, "/v1/dummies/a%20b?limit=3");

        let document = openapi::describe(&Vec::from_iter(table.declarations()));
        let document: Json = serde_json::from_str(&document).unwrap();
        let described = &document["paths"]["/v1/dummies/{name}"]["post"];
        assert_eq!(described["operationId"], "change_dummy");
        assert_eq!(described["parameters"][0]["in"], "path");
        let body = &described["requestBody"]["content"]["application/json"]["schema"]["$ref"];
        assert_eq!(body, "#/components/schemas/Dummy");
        for status in ["200", "401", "403", "409", "415"] {
            assert!(described["responses"][status].is_object(), "{status}");
        }
    }

    #[test]
    fn each_path_and_method_has_one_route() {
        let table = router::table();
        for routes in &table.routes {
            let mut methods: Vec<_> =
                routes.endpoints.iter().map(|endpoint| endpoint.route.method).collect();
            methods.sort_unstable();
            methods.dedup();
            assert_eq!(methods.len(), routes.endpoints.len(), "{}", routes.path);
            assert_eq!(table.resolve(&Method::GET, routes.path).routes.unwrap().path, routes.path);
        }
    }

    #[test]
    fn labels_of_metrics_are_few() {
        let table = router::table();
        let label =
            |path: &str| {
                let label = table.resolve(&Method::GET, path).label();
                table.labels().iter().copied().find(|text| {
                    RouteLabel::find_or_add(&mut table.labels().to_vec(), text) == label
                })
            };
        for (path, expected) in [
            ("/v1/decisions", Some("/v1/decisions")),
            ("/v1/decisions/payment:batch", Some("/v1/decisions/{key}")),
            ("/v1/objects/flag/x", Some("/v1/objects")),
            ("/v1/admin/transfers/x", Some("/v1/admin")),
            ("/ofrep/v1/evaluate/flags", Some("/ofrep/v1/evaluate/flags")),
            ("/ofrep/v1/evaluate/flags/", Some("/ofrep/v1/evaluate/flags")),
            ("/ofrep/v1/evaluate/flags/a", Some("/ofrep/v1/evaluate/flags/{key}")),
            ("/readyz", Some("/healthz")),
            ("/v1/nothing", None),
            ("/", None),
        ] {
            assert_eq!(label(path), expected, "{path}");
        }
    }
}
