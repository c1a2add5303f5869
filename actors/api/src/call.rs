//! Calls of routes by clients.

use std::marker::PhantomData;
use std::ops::Deref;

use serde::Serialize;
use serde_json::{Map, Value as Json};

use crate::{Route, Typed};

impl<P: Serialize, B, R> Typed<P, B, R> {
    /// Returns a call of the route. A route without parameters takes `()`.
    #[must_use]
    pub fn call(&self, parameters: &P) -> Call<B, R> {
        Call::new(self.route.call(parameters))
    }
}

/// A call that still needs a body `B`, and whose response is an `R`. Clients send a `Call<(), R>`.
#[derive(Debug)]
pub struct Call<B, R> {
    untyped: RouteCall,
    types: PhantomData<fn(B) -> R>,
}

impl<B, R> Call<B, R> {
    const fn new(untyped: RouteCall) -> Self {
        Self { untyped, types: PhantomData }
    }

    /// Adds a verb to the last segment of the path, as in `/v1/admin/members/3:promote`.
    #[must_use]
    pub fn verb(mut self, verb: &str) -> Self {
        let path = &mut self.untyped.path;
        path.insert_str(path.find('?').unwrap_or(path.len()), &format!(":{verb}"));
        self
    }

    /// Sets the body.
    #[must_use]
    pub fn body(self, body: &B) -> Call<(), R>
    where
        B: Serialize,
    {
        Call::new(self.untyped.body(body))
    }
}

impl<B, R> Deref for Call<B, R> {
    type Target = RouteCall;

    fn deref(&self) -> &RouteCall {
        &self.untyped
    }
}

impl<B, R> From<Call<B, R>> for RouteCall {
    fn from(call: Call<B, R>) -> Self {
        call.untyped
    }
}

impl Route {
    /// Returns the address of a call, for code that serves any route. `parameters` has a member for
    /// each `{name}` in the path. Its other members are the query, without those that are `null`.
    #[must_use]
    pub fn call(&self, parameters: &impl Serialize) -> RouteCall {
        self.address(serde_json::to_value(parameters).unwrap_or_default())
    }

    fn address(&self, parameters: Json) -> RouteCall {
        let parameters = match parameters {
            Json::Object(parameters) => parameters,
            _ => Map::new(),
        };
        let (mut path, mut query) = (self.path.to_owned(), String::new());
        for (name, value) in parameters {
            let text = match value {
                Json::Null => continue,
                Json::String(text) => text,
                other => other.to_string(),
            };
            let (place, text) = (format!("{{{name}}}"), percent_encode(&text));
            if path.contains(&place) {
                path = path.replace(&place, &text);
            } else {
                let mark = if query.is_empty() { '?' } else { '&' };
                query.push_str(&format!("{mark}{name}={text}"));
            }
        }
        RouteCall { method: self.method.as_str(), path: path + &query, body: None }
    }
}

/// A call of any route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteCall {
    /// `GET`, `POST` or `DELETE`.
    pub method: &'static str,
    /// Path and query.
    pub path: String,
    /// The body in JSON, if the call has one.
    pub body: Option<Vec<u8>>,
}

impl RouteCall {
    /// Sets the body.
    #[must_use]
    pub fn body(self, body: &impl Serialize) -> Self {
        // The types of this crate always serialize.
        Self { body: Some(serde_json::to_vec(body).unwrap_or_default()), ..self }
    }
}

/// Percent-encodes everything but the unreserved characters of RFC 3986.
#[must_use]
pub fn percent_encode(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                encoded.push(char::from(byte));
            }
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}
