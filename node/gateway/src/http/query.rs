//! The one reader of parameters in path and query. It reports all unknown, repeated and malformed
//! parameters of a query at once.
//!
//! Ignoring a misspelt filter would return more than the client asked for.

mod forms;

use axum::http::Uri;
use percent_encoding::percent_decode_str;
use schemars::SchemaGenerator;
use serde::de::DeserializeOwned;
use serde::de::value::MapDeserializer;
use serde_json::Value as Json;
use verdict_api::Route;
use verdict_config::{Code, Fault, Faults, ObjectKind};

use super::problem::{HandlerResult, Problem};
use forms::Form;
pub use forms::{absence_message, parse_number};

/// The values of parameters, by their names.
type Values = Vec<(String, Json)>;

#[derive(Debug)]
struct Parameter {
    name: String,
    form: Form,
    is_required: bool,
}

/// A parameter in the path.
#[derive(Debug)]
struct Segment {
    parameter: Parameter,
    position: usize,
    /// The text after the parameter, such as `:take`.
    action: &'static str,
}

/// The reader of one route's parameters. The node prepares it once, from their schema.
#[derive(Debug)]
pub struct ParameterReader {
    /// The declaration.
    pub route: &'static Route,
    in_path: Vec<Segment>,
    in_query: Vec<Parameter>,
}

impl ParameterReader {
    /// Prepares the reader of a route.
    pub fn new(route: &'static Route) -> Self {
        let mut reader = Self { route, in_path: Vec::new(), in_query: Vec::new() };
        let Some(schema_of) = route.parameters else { return reader };
        let mut generator = SchemaGenerator::default();
        let schema = schema_of(&mut generator).to_value();
        let required = schema["required"].as_array();
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            let parameter = Parameter {
                name: name.clone(),
                form: Form::of(field, generator.definitions()),
                is_required: required.is_some_and(|names| names.iter().any(|one| one == name)),
            };
            let place = format!("{{{name}}}");
            let mut segments = route.path.split('/').enumerate();
            match segments.find_map(|(position, text)| Some((position, text.strip_prefix(&place)?)))
            {
                Some((position, action)) => {
                    reader.in_path.push(Segment { parameter, position, action })
                }
                None => reader.in_query.push(parameter),
            }
        }
        reader
    }

    /// Returns the parameters, and the faults of the query. A faulty parameter counts as absent.
    ///
    /// # Errors
    /// The path cannot be read, or a required parameter has no value.
    pub fn read<P: DeserializeOwned>(&self, uri: &Uri) -> HandlerResult<(P, QueryFaults)> {
        let (values, faults) = self.values(uri)?;
        let parameters = P::deserialize(MapDeserializer::new(values.into_iter()));
        Ok((parameters.map_err(misfit_problem)?, faults))
    }

    /// Checks a query whose values the handler does not need.
    pub fn check_query(&self, uri: &Uri) -> HandlerResult<()> {
        self.read_query(uri, &mut Values::new()).finish()
    }

    /// Returns the text of the first parameter in the path, or an empty one if there is none.
    pub fn key(&self, uri: &Uri) -> HandlerResult<String> {
        self.in_path.first().map_or(Ok(String::new()), |segment| segment.text(uri))
    }

    fn values(&self, uri: &Uri) -> HandlerResult<(Values, QueryFaults)> {
        let mut values = Values::new();
        for segment in &self.in_path {
            values.push((segment.parameter.name.clone(), segment.value(uri)?));
        }
        let faults = self.read_query(uri, &mut values);
        let mut required = self.in_query.iter().filter(|parameter| parameter.is_required);
        let has_value = |name: &str| values.iter().any(|(other, _)| other == name);
        if let Some(Parameter { name, .. }) = required.find(|it| !has_value(&it.name)) {
            faults.finish()?;
            return Err(Problem::parameter(name, absence_message(name)));
        }
        Ok((values, faults))
    }

    /// Adds the valid parameters of a query to `values`.
    fn read_query(&self, uri: &Uri, values: &mut Values) -> QueryFaults {
        let mut faults = QueryFaults::default();
        let mut texts: Vec<(String, String)> = Vec::new();
        for (name, text) in pairs(uri) {
            match decode(name).zip(decode(text.strip_prefix('=').unwrap_or(text))) {
                None => faults
                    .add("", format!("{:?} is not percent-encoded UTF-8", [name, text].concat())),
                Some((name, _)) if !self.accepts(&name) => {
                    faults.add(&name, format!("no such parameter; there are: {}", self.names(uri)));
                }
                Some((name, _)) if texts.iter().any(|(other, _)| *other == name) => {
                    faults.add(&name, "it is given twice");
                }
                Some(pair) => texts.push(pair),
            }
        }
        for parameter in &self.in_query {
            let Some(position) = texts.iter().position(|(name, _)| *name == parameter.name) else {
                continue;
            };
            let (name, text) = texts.remove(position);
            match parameter.form.parse(text) {
                Ok(value) => values.push((name, value)),
                Err(message) => faults.add(&name, message),
            }
        }
        // The others have the open prefix.
        values.extend(texts.into_iter().map(|(name, text)| (name, text.into())));
        faults
    }

    fn has_open_prefix(&self, name: &str) -> bool {
        self.route.open_prefix.is_some_and(|prefix| name.starts_with(prefix))
    }

    fn accepts(&self, name: &str) -> bool {
        self.in_query.iter().any(|parameter| parameter.name == name) || self.has_open_prefix(name)
    }

    /// Lists the parameters that a query may have, for a message.
    fn names(&self, uri: &Uri) -> String {
        let declared = self.in_query.iter().map(|parameter| parameter.name.clone());
        let open = self.route.open_prefix.iter().flat_map(|_| names_in(uri));
        let names: Vec<String> =
            declared.chain(open.filter(|it| self.has_open_prefix(it))).collect();
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    }
}

impl Segment {
    fn text(&self, uri: &Uri) -> HandlerResult<String> {
        let text = uri.path().split('/').nth(self.position).unwrap_or_default();
        read_segment(text.strip_suffix(self.action).unwrap_or(text))
    }

    fn value(&self, uri: &Uri) -> HandlerResult<Json> {
        let text = self.text(uri)?;
        let Parameter { name, form, .. } = &self.parameter;
        // This fault lists the kinds.
        if matches!(form, Form::Kind)
            && let Err(fault) = text.parse::<ObjectKind>()
        {
            return Err(Problem::new(Code::RequestInvalid, &fault.message).with_faults(vec![fault]));
        }
        form.parse(text).map_err(|message| Problem::parameter(name, message))
    }
}

/// Describes a value that fits the schema of its type, but not the type.
fn misfit_problem(error: serde_json::Error) -> Problem {
    Problem::new(Code::RequestInvalid, verdict_config::error_messages::plain_json_error(&error))
}

/// The faults of a query. A handler can add its own, so that a client gets all at once.
#[derive(Debug, Default)]
#[must_use = "a faulty parameter would be ignored"]
pub struct QueryFaults(Faults);

impl QueryFaults {
    /// Records a fault of a parameter.
    pub fn add(&mut self, name: &str, message: impl Into<String>) {
        self.0.push(Fault::new(Code::RequestInvalid, name, message));
    }

    /// Ends the reading of the query.
    ///
    /// # Errors
    /// [`Code::RequestInvalid`] with all faults.
    pub fn finish(self) -> HandlerResult<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let messages: Vec<String> =
            self.0.iter().map(|fault| format!("{}: {}", fault.path, fault.message)).collect();
        Err(Problem::new(Code::RequestInvalid, messages.join("; ")).with_faults(self.0))
    }
}

/// Splits each pair of a query before its `=`.
fn pairs(uri: &Uri) -> impl Iterator<Item = (&str, &str)> {
    let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_at(pair.find('=').unwrap_or(pair.len())))
}

/// Returns the names in a query, in its order.
pub fn names_in(uri: &Uri) -> impl Iterator<Item = String> {
    pairs(uri).filter_map(|(name, _)| decode(name))
}

/// Returns the last segment of a path, decoded.
pub fn last_segment(uri: &Uri) -> HandlerResult<String> {
    read_segment(uri.path().rsplit('/').next().unwrap_or_default())
}

/// Decodes a segment of a path.
pub(super) fn read_segment(text: &str) -> HandlerResult<String> {
    decode_segment(text)
        .ok_or_else(|| Problem::parameter("path", "it is not percent-encoded UTF-8"))
}

/// Decodes `%41` and `+`. Returns `None` if an escape is invalid or the result is not UTF-8.
#[must_use]
fn decode(text: &str) -> Option<String> {
    decode_segment(&text.replace('+', " "))
}

/// Decodes `%41` in a path segment, where `+` is a literal character.
#[must_use]
pub(super) fn decode_segment(text: &str) -> Option<String> {
    // The library keeps a cut escape as text, and a search would then find nothing without an error.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    Some(percent_decode_str(text).decode_utf8().ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use verdict_api::{self as api, Typed};
    use verdict_config::definition::Outcome;

    use super::*;

    fn read<P: DeserializeOwned, B, R>(
        route: &'static Typed<P, B, R>,
        address: &str,
    ) -> HandlerResult<P> {
        let (parameters, faults) = ParameterReader::new(route).read(&address.parse().unwrap())?;
        faults.finish().map(|()| parameters)
    }

    fn search(query: &str) -> HandlerResult<api::SearchParameters> {
        read(&api::SEARCH_DECISIONS, &format!("/v1/decisions?{query}"))
    }

    fn faults(query: &str) -> Vec<String> {
        match search(query) {
            Ok(_) => Vec::new(),
            Err(problem) => problem.faults().iter().map(|fault| fault.path.clone()).collect(),
        }
    }

    fn detail<P: std::fmt::Debug>(result: HandlerResult<P>) -> String {
        result.unwrap_err().detail().to_owned()
    }

    #[test]
    fn all_faults_of_a_query_are_reported() {
        assert_eq!(faults(""), Vec::<String>::new());
        assert_eq!(faults("limit=10&flow=a%20b&since=2026-01-31"), Vec::<String>::new());
        assert_eq!(faults("limit=1001&lmit=1&since=yesterday"), ["lmit", "since", "limit"]);
        assert_eq!(faults("limit=1&limit=2"), ["limit"]);
        assert_eq!(faults("field.a=1&field.a=2"), ["field.a"]);
        assert_eq!(faults("limit=%2B1"), ["limit"]);
        assert_eq!(faults("limit&test=1"), ["test", "limit"]);
        assert_eq!(faults("flow=%ff"), [""]);
        assert_eq!(faults("flow=%4"), [""]);
    }

    #[test]
    fn a_query_is_read_into_its_type() {
        let query = "&flow&reason=a+b=c&outcome=block&score_min=-5&score_max=%2B7&test=true&limit=007&field.card=1&";
        let api::SearchParameters { filter, limit, .. } = search(query).unwrap();
        let expected = api::DecisionFilter {
            flow: Some(String::new()),
            reason: Some("a b=c".to_owned()),
            outcome: Some(Outcome::Block),
            score_min: Some(-5),
            score_max: Some(7),
            test: Some(true),
            fields: [("field.card".to_owned(), "1".to_owned())].into(),
            ..Default::default()
        };
        assert_eq!(filter, expected);
        assert_eq!(limit, Some(7));
    }

    #[test]
    fn a_path_is_read_into_its_type() {
        let object = read(&api::GET_OBJECT, "/v1/objects/flag/a+b%2F?revision=3").unwrap();
        assert_eq!(object.kind, ObjectKind::Flag);
        assert_eq!(object.name, "a+b/");
        assert_eq!(object.revision, Some(3));
        assert_eq!(read(&api::TAKE_CASE, "/v1/cases/17:take").unwrap().key, 17);
        let in_query = detail(read(&api::GET_JOB, "/v1/learning/jobs/a?key=b"));
        assert_eq!(in_query, "key: no such parameter; there are: none");
    }

    #[test]
    fn each_form_has_its_message() {
        assert_eq!(
            detail(search("limit=0")),
            r#"limit: expected a number from 1 to 1000, got "0""#
        );
        assert_eq!(detail(search("test=True")), r#"test: expected true or false, got "True""#);
        assert_eq!(detail(search("score_min=x")), r#"score_min: expected a whole number, got "x""#);
        assert_eq!(detail(search("scope=all")), "scope: expected one of node, cluster");
        let kind = detail(read(&api::HISTORY, "/v1/history?kind=x"));
        assert_eq!(kind, r#"kind: expected a kind of object, got "x""#);
        let word = detail(read(&api::DECIDE, "/v1/decisions/a?detail=x"));
        assert_eq!(word, r#"detail: expected brief or full, got "x""#);
        let duration = detail(read(&api::MONITORING, "/v1/monitoring?last=x"));
        assert!(duration.starts_with("last: ") && duration.contains("no duration"), "{duration}");
        let absent = detail(read(&api::DIFFERENCES, "/v1/admin/diff?to=1"));
        assert_eq!(absent, "from: name the older revision");
        let in_path = detail(read(&api::LIST_OBJECTS, "/v1/objects/x"));
        assert!(in_path.contains("is no kind; kinds are"), "{in_path}");
    }

    #[test]
    fn escapes_are_decoded() {
        assert_eq!(decode("a+b%26%C3%A9"), Some("a b&é".to_owned()));
        assert_eq!(decode_segment("a+b%2F"), Some("a+b/".to_owned()));
    }
}
