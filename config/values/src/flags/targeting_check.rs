//! Checks of the strict form of targeting, as flagd's schema defines it.
//!
//! The checks report what JsonLogic accepts silently: unknown operators, wrong numbers of
//! arguments, arguments of the wrong kind, unknown `$flagd` properties. They are stricter than the
//! schema in two points that it leaves open by accident: an operation has exactly one operator, and
//! lists contain no unknown operators. They are more lenient in one point: `$ref` is allowed
//! wherever an operation is.

use serde_json::{Map, Value as Json};

use super::fractional::WEIGHT_SUM_MAX;
use super::logic::LOGIC_DEPTH_MAX;
use super::value_path::ValuePath;
use super::version::{VERSION_OPERATORS, is_full_version};
use crate::{Code, Fault, Faults};

/// Location of a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuleLocation {
    /// In a flag: `$ref` is allowed.
    Targeting,
    /// In a condition of a flagd file's `$evaluators`. References must not nest, although flagd
    /// accepts it.
    Evaluator,
    /// In a segment: `$ref` is not allowed, because references do not nest.
    Segment,
}

/// Result of the check of a rule's form.
#[derive(Debug, Clone, Default)]
pub struct RuleFaults {
    /// Faults that no mode accepts, because the rule cannot be compiled.
    pub faults: Faults,
    /// Violations of flagd's schema that flagd accepts with a warning. They are faults unless the
    /// flag has `"strict": false`.
    pub schema_violations: Faults,
    /// Content that the schema allows but that is probably a mistake.
    pub suspicious: Faults,
    /// The names in `$ref`s, each with its path.
    pub references: Vec<(String, String)>,
}

/// Checks a rule's form. `{}` is the empty rule.
pub fn check_rule(rule: &Json, location: RuleLocation, value_path: &ValuePath<'_>) -> RuleFaults {
    let mut checker = Checker { location, found: RuleFaults::default() };
    match rule {
        Json::Object(fields) if fields.is_empty() => {}
        Json::Object(fields) => checker.operation(fields, value_path, 0),
        _ => checker.schema_violation(value_path, "must be an object with one operator, or {}"),
    }
    checker.found
}

/// The number of arguments that an operator takes.
struct Arity {
    least: usize,
    most: usize,
    /// Whether a single argument may omit the brackets.
    allows_bare: bool,
}

/// Returns the arity of an operator, or `None` for an unknown one.
const fn arity(operator: &str) -> Option<Arity> {
    const MANY: usize = usize::MAX;
    let (least, most, allows_bare) = match operator.as_bytes() {
        b"if" | b"or" | b"and" | b"+" | b"-" | b"max" | b"min" | b"merge" | b"cat" => {
            (1, MANY, false)
        }
        b"==" | b"===" | b"!=" | b"!==" | b">" | b">=" | b"%" | b"/" | b"map" | b"filter"
        | b"all" | b"none" | b"some" | b"in" => (2, 2, false),
        b"substr" | b"<" | b"<=" => (2, 3, false),
        b"reduce" => (3, 3, false),
        b"*" => (2, MANY, false),
        b"!" | b"!!" => (1, 1, true),
        _ => return None,
    };
    Some(Arity { least, most, allows_bare })
}

struct Checker {
    location: RuleLocation,
    found: RuleFaults,
}

impl Checker {
    /// Adds a violation of flagd's schema that flagd accepts.
    fn schema_violation(&mut self, value_path: &ValuePath<'_>, message: impl Into<String>) {
        let fault = Fault::new(Code::FlagInvalid, value_path.to_string(), message);
        self.found.schema_violations.push(fault);
    }

    /// Adds a fault that prevents compilation.
    fn compile_fault(&mut self, value_path: &ValuePath<'_>, message: impl Into<String>) {
        self.found.faults.push(Fault::new(Code::FlagInvalid, value_path.to_string(), message));
    }

    fn warn(&mut self, value_path: &ValuePath<'_>, message: impl Into<String>) {
        self.found.suspicious.push(Fault::new(Code::InvalidValue, value_path.to_string(), message));
    }

    fn value(&mut self, value: &Json, value_path: &ValuePath<'_>, depth: usize) {
        if depth > LOGIC_DEPTH_MAX {
            let message = format!("rules nest at most {LOGIC_DEPTH_MAX} levels");
            self.found.faults.push(Fault::new(
                Code::LimitExceeded,
                value_path.to_string(),
                message,
            ));
            return;
        }
        match value {
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => {}
            Json::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.value(item, &value_path.index(index), depth + 1);
                }
            }
            Json::Object(fields) => self.operation(fields, value_path, depth),
        }
    }

    fn operation(&mut self, fields: &Map<String, Json>, value_path: &ValuePath<'_>, depth: usize) {
        let mut entries = fields.iter();
        let (Some((operator, arguments)), None) = (entries.next(), entries.next()) else {
            return self
                .compile_fault(value_path, "an operation is an object with exactly one operator");
        };
        let value_path = value_path.key(operator);
        match operator.as_str() {
            "$ref" => self.reference(arguments, &value_path),
            "var" => self.variable(arguments, &value_path, depth),
            "missing" => self.names(arguments, &value_path),
            "missing_some" => match arguments.as_array().map(Vec::as_slice) {
                Some([Json::Number(_), names]) => self.names(names, &value_path.index(1)),
                _ => self.schema_violation(&value_path, "takes [number, [names]]"),
            },
            "starts_with" | "ends_with" => self.affix(arguments, &value_path, depth),
            "sem_ver" => self.version(arguments, &value_path, depth),
            "fractional" => self.fractional(arguments, &value_path, depth),
            other => match arity(other) {
                Some(arity) => {
                    self.check_dropped_arguments(other, arguments, &value_path);
                    self.check_time_comparison(other, arguments, &value_path);
                    self.arguments(arguments, arity, &value_path, depth);
                }
                None => self.schema_violation(&value_path, format!("{other:?} is no operator")),
            },
        }
    }

    fn arguments(
        &mut self,
        arguments: &Json,
        Arity { least, most, allows_bare }: Arity,
        value_path: &ValuePath<'_>,
        depth: usize,
    ) {
        match arguments {
            Json::Array(items) => {
                let fits =
                    (least..=most).contains(&items.len()) || (allows_bare && items.is_empty());
                if !fits {
                    let wanted = match most {
                        usize::MAX => format!("at least {least}"),
                        most if most == least => format!("{least}"),
                        most => format!("{least} to {most}"),
                    };
                    let noun = if wanted.ends_with('1') { "argument" } else { "arguments" };
                    let message = format!("takes {wanted} {noun}, not {}", items.len());
                    self.schema_violation(value_path, message);
                }
                self.value(arguments, value_path, depth + 1);
            }
            _ if allows_bare => self.value(arguments, value_path, depth + 1),
            _ => self.schema_violation(value_path, "takes a list of arguments"),
        }
    }

    /// Reports arguments that the schema allows but the evaluation ignores.
    fn check_dropped_arguments(
        &mut self,
        operator: &str,
        arguments: &Json,
        value_path: &ValuePath<'_>,
    ) {
        if let ("-", Json::Array(items)) = (operator, arguments)
            && items.len() > 2
        {
            let message = format!(
                "takes 2 arguments and drops the {} behind them; write one \"-\" inside another",
                items.len() - 2
            );
            self.warn(value_path, message);
        }
    }

    /// Reports comparisons of `$flagd.timestamp`, a number of seconds, that are never true.
    fn check_time_comparison(
        &mut self,
        operator: &str,
        arguments: &Json,
        value_path: &ValuePath<'_>,
    ) {
        let compares = matches!(operator, "==" | "===" | "!=" | "!==" | "<" | "<=" | ">" | ">=");
        let Some(items) = arguments.as_array().filter(|_| compares) else { return };
        if !items.iter().any(is_timestamp) {
            return;
        }
        for (index, other) in items.iter().enumerate() {
            let problem = match other {
                Json::String(text) if text.parse::<f64>().is_err() || operator.len() == 3 => {
                    format!("$flagd.timestamp is a number of seconds, and {text:?} is a text")
                }
                Json::Number(number) if number.as_f64().is_some_and(|n| n >= MILLISECONDS_FROM) => {
                    format!("$flagd.timestamp counts seconds, and {number} looks like milliseconds")
                }
                _ => continue,
            };
            let message = format!("{problem}: write seconds since 1970, such as 1767225600");
            self.warn(&value_path.index(index), message);
        }
    }

    fn reference(&mut self, name: &Json, value_path: &ValuePath<'_>) {
        const NESTED: &str = "references do not nest: write the condition out";
        match (self.location, name.as_str()) {
            (RuleLocation::Segment, _) => self.compile_fault(value_path, NESTED),
            (_, None) => {
                self.compile_fault(value_path, "takes the name of an evaluator or segment")
            }
            (RuleLocation::Evaluator, _) => self.schema_violation(value_path, NESTED),
            (RuleLocation::Targeting, Some(name)) => {
                self.found.references.push((name.to_owned(), value_path.to_string()));
            }
        }
    }

    fn variable(&mut self, arguments: &Json, value_path: &ValuePath<'_>, depth: usize) {
        let (path, default) = match arguments {
            Json::Array(items) => (items.first(), items.get(1)),
            path => (Some(path), None),
        };
        if let Some(beyond) = arguments.as_array().and_then(|items| items.get(2..)).map(<[_]>::len)
            && beyond > 0
        {
            let message = format!("takes a path and a default, and drops the {beyond} behind them");
            self.warn(value_path, message);
        }
        match path {
            Some(Json::String(path)) => {
                let property = path.strip_prefix("$flagd.");
                if property.is_some_and(|name| name != "timestamp" && name != "flagKey") {
                    let message = format!("{path:?}: $flagd has flagKey and timestamp");
                    self.schema_violation(value_path, message);
                }
            }
            None | Some(Json::Null | Json::Number(_)) => {}
            Some(Json::Bool(_) | Json::Array(_)) => {
                self.schema_violation(value_path, "takes the path of a value")
            }
            Some(Json::Object(fields)) => self.operation(fields, value_path, depth + 1),
        }
        if let Some(default) = default {
            self.value(default, &value_path.index(1), depth + 1);
        }
    }

    fn names(&mut self, names: &Json, value_path: &ValuePath<'_>) {
        match names {
            Json::Array(names) if names.iter().all(Json::is_string) => {}
            _ => self.schema_violation(value_path, "takes a list of names"),
        }
    }

    fn affix(&mut self, arguments: &Json, value_path: &ValuePath<'_>, depth: usize) {
        let Some([text, affix]) = arguments.as_array().map(Vec::as_slice) else {
            return self.schema_violation(value_path, "takes [text, text]");
        };
        for (index, argument) in [text, affix].into_iter().enumerate() {
            match argument {
                Json::String(_) => {}
                Json::Object(fields) => self.operation(fields, &value_path.index(index), depth + 1),
                _ => self
                    .schema_violation(&value_path.index(index), "must be a text or an operation"),
            }
        }
    }

    fn version(&mut self, arguments: &Json, value_path: &ValuePath<'_>, depth: usize) {
        let Some([left, operator, right]) = arguments.as_array().map(Vec::as_slice) else {
            return self.schema_violation(value_path, "takes [version, operator, version]");
        };
        for (index, version) in [(0, left), (2, right)] {
            let value_path = value_path.index(index);
            match version {
                Json::String(text) if is_full_version(text) => {}
                Json::Object(fields) if fields.contains_key("var") => {
                    self.operation(fields, &value_path, depth + 1);
                }
                _ => self.schema_violation(&value_path, "must be a version like 1.2.3 or a var"),
            }
        }
        if !operator.as_str().is_some_and(|text| VERSION_OPERATORS.contains(&text)) {
            let message = format!("must be one of {}", VERSION_OPERATORS.join(" "));
            self.schema_violation(&value_path.index(1), message);
        }
    }

    fn fractional(&mut self, arguments: &Json, value_path: &ValuePath<'_>, depth: usize) {
        let Some(items) = arguments.as_array() else {
            return self.schema_violation(value_path, "takes a list of buckets");
        };
        let buckets = match items.split_first() {
            Some((Json::Object(key), buckets)) => {
                self.operation(key, &value_path.index(0), depth + 1);
                buckets
            }
            Some((Json::Array(_), _)) => items,
            Some(_) => {
                let message = "the bucketing value must be an operation, like {\"var\": \"email\"}";
                return self.schema_violation(&value_path.index(0), message);
            }
            None => &[],
        };
        if buckets.is_empty() {
            self.schema_violation(value_path, "needs at least one bucket, like [\"on\", 50]");
        }
        let first = items.len() - buckets.len();
        let mut sum = 0_i64;
        for (index, bucket) in buckets.iter().enumerate() {
            let weight = self.bucket(bucket, &value_path.index(first + index), depth + 1);
            sum = sum.saturating_add(weight);
        }
        let weights = buckets.iter().map(|bucket| bucket.get(1));
        let all_zero = weights.map(|weight| weight.and_then(Json::as_f64)).all(|w| w == Some(0.0));
        if all_zero && !buckets.is_empty() {
            self.warn(value_path, "every weight is 0, so that no bucket is ever chosen");
        }
        if sum > WEIGHT_SUM_MAX {
            self.schema_violation(
                value_path,
                format!("weights sum to {sum}; at most {WEIGHT_SUM_MAX}"),
            );
        }
    }

    /// Checks a bucket and returns its weight if it is a literal.
    fn bucket(&mut self, bucket: &Json, value_path: &ValuePath<'_>, depth: usize) -> i64 {
        let (variant, weight) = match bucket.as_array().map(Vec::as_slice) {
            Some([variant]) => (variant, None),
            Some([variant, weight]) => (variant, Some(weight)),
            _ => {
                self.schema_violation(value_path, "a bucket is [variant] or [variant, weight]");
                return 0;
            }
        };
        match variant {
            Json::Array(_) => self.schema_violation(&value_path.index(0), "a variant is no list"),
            other => self.value(other, &value_path.index(0), depth + 1),
        }
        match weight {
            None => 1,
            Some(Json::Object(fields)) => {
                self.operation(fields, &value_path.index(1), depth + 1);
                0
            }
            Some(Json::Number(number)) => match literal_weight(number) {
                Some(weight) => weight,
                None => {
                    let message = format!("{number} is no whole number from 0");
                    self.schema_violation(&value_path.index(1), message);
                    0
                }
            },
            Some(_) => {
                self.schema_violation(
                    &value_path.index(1),
                    "must be a whole number or an operation",
                );
                0
            }
        }
    }
}

/// Numbers from here on are probably milliseconds. As seconds they are in the distant future, and
/// as milliseconds they are after 1973.
const MILLISECONDS_FROM: f64 = 1e11;

fn is_timestamp(value: &Json) -> bool {
    let path = match value.get("var") {
        Some(Json::Array(items)) => items.first(),
        path => path,
    };
    path.and_then(Json::as_str) == Some("$flagd.timestamp")
}

fn literal_weight(number: &serde_json::Number) -> Option<i64> {
    if let Some(weight) = number.as_u64() {
        return Some(i64::try_from(weight).unwrap_or(i64::MAX));
    }
    let weight = number.as_f64()?;
    #[expect(clippy::cast_possible_truncation, reason = "whole; saturates")]
    (weight >= 0.0 && weight.fract() == 0.0).then_some(weight as i64)
}
