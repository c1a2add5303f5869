//! Routes with the types of their parameters, body and response.
//!
//! The type of a constant names all three, and the methods that declare them infer them from it. The
//! compiler then rejects a handler or a call with other types.
//!
//! ```
//! use verdict_api::{Area, NodeStatus, Role, Route, StatusParameters, Typed};
//!
//! const STATUS: Typed<StatusParameters, (), NodeStatus> =
//!     Route::get("/v1/status", "status", "Returns the node's state.")
//!         .area(Area::Operating)
//!         .role(Role::Viewer)
//!         .parameters()
//!         .returns("The node.");
//!
//! let call = STATUS.call(&StatusParameters { state_hash: Some(true) });
//! assert_eq!(call.path, "/v1/status?state_hash=true");
//! ```

use std::marker::PhantomData;
use std::ops::Deref;

use schemars::JsonSchema;

use crate::route::{
    Access, Area, Content, Deadline, ErrorFormat, Method, RequestBody, Response, Role, Route,
};

/// A route with its parameters `P`, its body `B` and its response `R`. `()` stands for a part that
/// is absent or has no JSON.
///
/// The types exist only for the compiler. Code that serves any route takes the [`Route`], so that
/// it is compiled once.
#[derive(Debug)]
pub struct Typed<P = (), B = (), R = ()> {
    /// The declaration.
    pub route: Route,
    types: PhantomData<fn(P, B) -> R>,
}

impl<P, B, R> Deref for Typed<P, B, R> {
    type Target = Route;

    fn deref(&self) -> &Route {
        &self.route
    }
}

impl Route {
    const fn declare(
        method: Method,
        path: &'static str,
        operation: &'static str,
        summary: &'static str,
    ) -> Typed {
        Typed::new(Self {
            method,
            path,
            alias: None,
            operation,
            summary,
            description: "",
            area: Area::Operating,
            access: Access::Open,
            names_flow: false,
            is_stream: false,
            is_public: false,
            accepts_token: false,
            errors: ErrorFormat::Problem,
            deadline: Deadline::Request,
            metric: path,
            parameters: None,
            open_prefix: None,
            headers: None,
            request: None,
            response: Response::new(200, "Done.", &[]),
            further_responses: &[],
            refusals: &[],
        })
    }

    /// Declares a route that reads.
    #[must_use]
    pub const fn get(path: &'static str, operation: &'static str, summary: &'static str) -> Typed {
        Self::declare(Method::Get, path, operation, summary)
    }

    /// Declares a route that evaluates or changes something.
    #[must_use]
    pub const fn post(path: &'static str, operation: &'static str, summary: &'static str) -> Typed {
        Self::declare(Method::Post, path, operation, summary)
    }

    /// Declares a route that deletes something.
    #[must_use]
    pub const fn delete(
        path: &'static str,
        operation: &'static str,
        summary: &'static str,
    ) -> Typed {
        Self::declare(Method::Delete, path, operation, summary)
    }
}

impl<P, B, R> Typed<P, B, R> {
    const fn new(route: Route) -> Self {
        Self { route, types: PhantomData }
    }

    /// Adds sentences to the description.
    #[must_use]
    pub const fn describe(self, description: &'static str) -> Self {
        Self::new(Route { description, ..self.route })
    }

    /// Sets the part of the interface.
    #[must_use]
    pub const fn area(self, area: Area) -> Self {
        Self::new(Route { area, ..self.route })
    }

    /// Requires a key with at least this role.
    #[must_use]
    pub const fn role(self, role: Role) -> Self {
        Self::new(Route { access: Access::Role(role), ..self.route })
    }

    /// Requires a key with at least this role and without limits.
    #[must_use]
    pub const fn whole_scope(self, role: Role) -> Self {
        Self::new(Route { access: Access::WholeScope(role), ..self.route })
    }

    /// Requires that the flow in the last segment of the path is in the key's scope.
    #[must_use]
    pub const fn names_flow(self) -> Self {
        Self::new(Route { names_flow: true, ..self.route })
    }

    /// Declares that the response stays open.
    #[must_use]
    pub const fn stream(self) -> Self {
        Self::new(Route { is_stream: true, ..self.route })
    }

    /// Lets web pages of any origin use the route with a key.
    #[must_use]
    pub const fn public(self) -> Self {
        Self::new(Route { is_public: true, ..self.route })
    }

    /// Lets a token in the query replace the key.
    #[must_use]
    pub const fn accepts_token(self) -> Self {
        Self::new(Route { accepts_token: true, ..self.route })
    }

    /// Sets the format of errors, for the clients of another protocol.
    #[must_use]
    pub const fn fails_as(self, errors: ErrorFormat) -> Self {
        Self::new(Route { errors, ..self.route })
    }

    /// Adds another path.
    #[must_use]
    pub const fn alias(self, path: &'static str) -> Self {
        Self::new(Route { alias: Some(path), ..self.route })
    }

    /// Sets the time that the handler may take.
    #[must_use]
    pub const fn deadline(self, deadline: Deadline) -> Self {
        Self::new(Route { deadline, ..self.route })
    }

    /// Counts the route together with others in metrics.
    #[must_use]
    pub const fn counted_as(self, metric: &'static str) -> Self {
        Self::new(Route { metric, ..self.route })
    }

    /// Sets the parameters in path and query: the fields of `T`. A field whose name is in the path
    /// is part of it, and the others are in the query.
    #[must_use]
    pub const fn parameters<T: JsonSchema>(self) -> Typed<T, B, R> {
        Typed::new(Route { parameters: Some(T::json_schema), ..self.route })
    }

    /// Accepts every parameter in the query whose name begins with a prefix.
    #[must_use]
    pub const fn open_prefix(self, prefix: &'static str) -> Self {
        Self::new(Route { open_prefix: Some(prefix), ..self.route })
    }

    /// Sets the request headers that the route reads: the fields of `T`.
    #[must_use]
    pub const fn headers<T: JsonSchema>(self) -> Self {
        Self::new(Route { headers: Some(T::json_schema), ..self.route })
    }

    /// Requires a body in JSON.
    #[must_use]
    pub const fn body<T: JsonSchema>(self) -> Typed<P, T, R> {
        self.contents(const { &[Content::json::<T>()] })
    }

    /// Accepts a body in JSON.
    #[must_use]
    pub const fn optional_body<T: JsonSchema>(self) -> Typed<P, T, R> {
        let contents = const { &[Content::json::<T>()] };
        Typed::new(Route { request: Some(RequestBody { contents, required: false }), ..self.route })
    }

    /// Requires a body in one of these media types. `T` must be the type of the one in JSON.
    #[must_use]
    pub const fn contents<T>(self, contents: &'static [Content]) -> Typed<P, T, R> {
        Typed::new(Route { request: Some(RequestBody { contents, required: true }), ..self.route })
    }

    /// Sets the response: status 200 with a body in JSON.
    #[must_use]
    pub const fn returns<T: JsonSchema>(self, description: &'static str) -> Typed<P, B, T> {
        self.responds(Response::new(200, description, const { &[Content::json::<T>()] }), &[])
    }

    /// Sets a response that is not only JSON, and further ones. `T` must be the type of their JSON.
    #[must_use]
    pub const fn responds<T>(
        self,
        response: Response,
        further: &'static [Response],
    ) -> Typed<P, B, T> {
        Typed::new(Route { response, further_responses: further, ..self.route })
    }

    /// Adds error statuses to those that all routes of the same access have.
    #[must_use]
    pub const fn refuses(self, refusals: &'static [u16]) -> Self {
        Self::new(Route { refusals, ..self.route })
    }
}
