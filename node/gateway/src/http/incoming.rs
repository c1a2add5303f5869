//! A request as its handler gets it, with the types of its route.

use std::marker::PhantomData;
use std::ops::Deref;

use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;
use verdict_config::Code;

use super::access::RequestContext;
use super::problem::{HandlerResult, Problem};
use super::query::{ParameterReader, QueryFaults};

/// A request with the parameters `P` and the body `B`. The handler reads both when it needs them,
/// so that it can check a permission first, and can choose the limit of the body.
pub struct Incoming<P = (), B = ()> {
    request: Request,
    types: PhantomData<fn() -> (P, B)>,
}

impl<P, B> Incoming<P, B> {
    pub(super) const fn new(request: Request) -> Self {
        Self { request, types: PhantomData }
    }

    /// Rejects the faults of a query whose values the handler does not need.
    pub fn check_query(&self) -> HandlerResult<()> {
        reader_of(self)?.check_query(self.uri())
    }

    /// Returns the head and the body.
    pub fn into_parts(self) -> (Parts, Body) {
        self.request.into_parts()
    }
}

impl<P: DeserializeOwned, B> Incoming<P, B> {
    /// Returns the parameters, or all faults of the query.
    pub fn parameters(&self) -> HandlerResult<P> {
        let (parameters, faults) = self.parameters_and_faults()?;
        faults.finish().map(|()| parameters)
    }

    /// Returns the parameters, for a handler that adds faults or checks something else first.
    pub fn parameters_and_faults(&self) -> HandlerResult<(P, QueryFaults)> {
        reader_of(self)?.read(self.uri())
    }

    /// Returns the parameters of a route that accepts any query, because clients may rely on that.
    pub fn lenient_parameters(&self) -> HandlerResult<P> {
        Ok(self.parameters_and_faults()?.0)
    }
}

impl<P, B> Deref for Incoming<P, B> {
    type Target = Request;

    fn deref(&self) -> &Request {
        &self.request
    }
}

/// Returns the reader of the request's route.
pub fn reader_of(request: &Request) -> HandlerResult<&ParameterReader> {
    let context = request.extensions().get::<RequestContext>();
    Ok(&context.ok_or_else(|| Problem::of(Code::Internal))?.reader)
}
