//! Calls of routes by clients.

use std::marker::PhantomData;
use std::ops::Deref;

use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};
use verdict_config::encoding::percent_encode;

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

    /// Checks whether a call has the method and the path of this route, with any query.
    #[must_use]
    pub fn matches(&self, call: &RouteCall) -> bool {
        self.key(call).is_some()
    }

    /// Returns the decoded parameter in the path of a call of this route, or an empty text if the
    /// path has none. A route with several parameters in its path matches no call.
    #[must_use]
    pub fn key(&self, call: &RouteCall) -> Option<String> {
        if call.method != self.method.as_str() {
            return None;
        }

        let path = call.path.split('?').next()?;
        let Some((prefix, rest)) = self.path.split_once('{') else {
            return (path == self.path).then(String::new);
        };
        let (_, suffix) = rest.split_once('}')?;
        let segment = path.strip_prefix(prefix)?.strip_suffix(suffix)?;
        if segment.is_empty() || segment.contains('/') {
            return None;
        }
        Some(percent_decode_str(segment).decode_utf8().ok()?.into_owned())
    }

    /// Returns the key and the verb of a call such as `/v1/admin/members/3:promote`.
    #[must_use]
    pub fn key_and_verb(&self, call: &RouteCall) -> Option<(String, String)> {
        let target = self.key(call)?;
        let (key, verb) = target.rsplit_once(':')?;
        Some((key.to_owned(), verb.to_owned()))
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

    /// Reads the body, if it is a `T`. An absent body reads like an empty object.
    #[must_use]
    pub fn read_body<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(self.body.as_deref().unwrap_or(b"{}")).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ANSWER_GATE, CHANGE, CHANGE_ROLLOUT, RolloutVerbParameters};

    fn post(path: &str) -> RouteCall {
        RouteCall { method: "POST", path: path.to_owned(), body: None }
    }

    #[test]
    fn a_route_reads_the_key_and_the_verb_of_its_own_calls() {
        let key = "a/b:c é-._~".to_owned();
        let call = CHANGE_ROLLOUT.call(&RolloutVerbParameters { key: key.clone() }).verb("pause");
        assert_eq!(call.path, "/v1/rollouts/a%2Fb%3Ac%20%C3%A9-._~:pause");
        assert_eq!(CHANGE_ROLLOUT.key_and_verb(&call), Some((key, "pause".to_owned())));
        assert_eq!(ANSWER_GATE.key(&post("/v1/rollouts/r/answers?x=1")).as_deref(), Some("r"));
    }

    #[test]
    fn a_route_matches_no_other_method_or_path() {
        assert!(CHANGE.matches(&post("/v1/changes")));
        assert!(!CHANGE.matches(&RouteCall { method: "GET", ..post("/v1/changes") }));
        assert!(!CHANGE.matches(&post("/v1/changes/more")));
        for path in ["/v1/rollouts/", "/v1/rollouts/r/answers", "/v1/rollouts/%ff"] {
            assert!(!CHANGE_ROLLOUT.matches(&post(path)), "{path}");
        }
    }
}
