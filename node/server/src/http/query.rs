//! Strict parsing of query strings. All unknown, repeated and malformed parameters are reported at
//! once.
//!
//! Ignoring a misspelt filter would return more than the client asked for.

use std::str::FromStr;

use axum::body::Body;
use axum::http::{Request, Uri};
use verdict_config::{Code, Fault, Faults, TimestampMs};

use super::access::RequestContext;
use super::problem::{HandlerResult, Problem};

/// The query parameters of a request.
#[derive(Debug)]
pub struct Query {
    pairs: Vec<(String, String)>,
    faults: Faults,
}

impl Query {
    /// Parses the query of a request. Its route declares the known parameters.
    #[must_use]
    pub(crate) fn read(request: &Request<Body>) -> Self {
        let context = request.extensions().get::<RequestContext>();
        let known = context.map_or(&[][..], |context| &context.endpoint.query_names);
        Self::with_names(request.uri(), known)
    }

    /// Parses a query with the parameters `known`.
    #[must_use]
    pub fn with_names(uri: &Uri, known: &[impl AsRef<str>]) -> Self {
        let mut query = Self { pairs: Vec::new(), faults: Vec::new() };
        let text = uri.query().unwrap_or_default();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            match (decode(name), decode(value)) {
                (Some(name), Some(value)) => query.add(name, value, known),
                _ => query.fault("", format!("{pair:?} is not percent-encoded UTF-8")),
            }
        }
        query
    }

    fn add(&mut self, name: String, value: String, known: &[impl AsRef<str>]) {
        let mut names = known.iter().map(AsRef::as_ref);
        if !names.clone().any(|known| known == name) {
            let first = names.next().unwrap_or("none").to_owned();
            let known = names.fold(first, |list, name| list + ", " + name);
            self.fault(&name.clone(), format!("no such parameter; there are: {known}"));
        } else if self.pairs.iter().any(|(other, _)| *other == name) {
            self.fault(&name.clone(), "it is given twice".to_owned());
        } else {
            self.pairs.push((name, value));
        }
    }

    /// Records a fault of a parameter.
    pub fn fault(&mut self, name: &str, message: String) {
        self.faults.push(Fault::new(Code::RequestInvalid, name, message));
    }

    /// Returns a parameter as text.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<String> {
        self.pairs.iter().find(|(other, _)| other == name).map(|(_, value)| value.clone())
    }

    /// Parses a parameter; `expected` describes its format for the error message.
    pub fn parsed<T: FromStr>(&mut self, name: &str, expected: &str) -> Option<T> {
        let text = self.text(name)?;
        let parsed = text.parse().ok();
        if parsed.is_none() {
            self.fault(name, format!("expected {expected}, got {text:?}"));
        }
        parsed
    }

    /// Parses a number within bounds; only digits are allowed.
    pub fn number(&mut self, name: &str, least: u64, most: u64) -> Option<u64> {
        let text = self.text(name)?;
        let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let number = text.parse().ok().filter(|number| digits && (least..=most).contains(number));
        if number.is_none() {
            self.fault(name, format!("expected a number from {least} to {most}, got {text:?}"));
        }
        number
    }

    /// Parses a time.
    pub fn time(&mut self, name: &str) -> Option<TimestampMs> {
        let text = self.text(name)?;
        TimestampMs::parse(&text).map_err(|message| self.fault(name, message)).ok()
    }

    /// Parses `true` or `false`.
    pub fn flag(&mut self, name: &str) -> Option<bool> {
        self.parsed(name, "true or false")
    }

    /// Returns all faults found so far.
    ///
    /// # Errors
    /// [`Code::RequestInvalid`] with all faults.
    pub fn finish(self) -> HandlerResult<()> {
        if self.faults.is_empty() {
            return Ok(());
        }
        let messages: Vec<String> =
            self.faults.iter().map(|fault| format!("{}: {}", fault.path, fault.message)).collect();
        Err(Problem::new(Code::RequestInvalid, messages.join("; ")).with_faults(self.faults))
    }
}

/// Decodes `%41` and `+`. Returns `None` if an escape is invalid or the result is not UTF-8.
#[must_use]
pub fn decode(text: &str) -> Option<String> {
    percent_decode(text, true)
}

/// Decodes `%41` in a path segment, where `+` is a literal character.
#[must_use]
pub fn decode_segment(text: &str) -> Option<String> {
    percent_decode(text, false)
}

fn percent_decode(text: &str, plus_is_space: bool) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        match byte {
            b'+' if plus_is_space => bytes.push(b' '),
            b'%' => {
                let high = char::from(rest.next()?).to_digit(16)?;
                let low = char::from(rest.next()?).to_digit(16)?;
                bytes.push(u8::try_from(high * 16 + low).ok()?);
            }
            other => bytes.push(other),
        }
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(text: &str) -> Vec<String> {
        let uri: Uri = format!("/x?{text}").parse().unwrap();
        let mut query = Query::with_names(&uri, &["limit", "since", "flow"]);
        query.number("limit", 1, 10);
        query.time("since");
        match query.finish() {
            Ok(()) => Vec::new(),
            Err(problem) => problem.faults().iter().map(|fault| fault.path.clone()).collect(),
        }
    }

    #[test]
    fn all_faults_of_a_query_are_reported() {
        assert_eq!(faults(""), Vec::<String>::new());
        assert_eq!(faults("limit=10&flow=a%20b&since=2026-01-31"), Vec::<String>::new());
        assert_eq!(faults("limit=11&lmit=1&since=yesterday"), ["lmit", "limit", "since"]);
        assert_eq!(faults("limit=1&limit=2"), ["limit"]);
        assert_eq!(faults("limit=%2B1"), ["limit"]);
        assert_eq!(faults("flow=%ff"), [""]);
        assert_eq!(faults("flow=%4"), [""]);
    }

    #[test]
    fn escapes_are_decoded() {
        assert_eq!(decode("a+b%26%C3%A9"), Some("a b&é".to_owned()));
        assert_eq!(decode_segment("a+b%2F"), Some("a+b/".to_owned()));
    }
}
