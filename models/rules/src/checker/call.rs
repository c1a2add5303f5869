//! Type checks of calls: functions over texts, lists, tables and times.

use std::ops::RangeInclusive;

use verdict_config::matching::{NetworkLengths, Subject};
use verdict_config::{Code, EvaluationVersion, FieldType, TimestampMs};

use super::calendar::is_calendar;
use super::{Checker, Typed, describe_node, math, pattern};
use crate::expression::{AtomKind, Condition, Constant, NameCall, Search, Term, Type};
use crate::syntax::{Node, NodeKind, hints};
use crate::unknown_names::unknown_name;
use crate::{FactNames, Slot, WINDOW_PREFIX, WindowFunction};

/// Names of all functions, for messages.
const FUNCTIONS: [&str; 46] = [
    "contains",
    "startsWith",
    "endsWith",
    "matches",
    "lower",
    "email_domain",
    "network",
    "converted",
    "substring",
    "size",
    "has",
    "keywords",
    "known_share",
    "listed",
    "name_match",
    "lookup",
    "window_count",
    "window_sum",
    "window_min",
    "window_max",
    "window_mean",
    "window_distinct",
    "window_last",
    "window_stddev",
    "window_since_last",
    "log",
    "abs",
    "min",
    "max",
    "distance_km",
    "timestamp",
    "duration",
    "int",
    "double",
    "decimal",
    "getHours",
    "getMinutes",
    "getSeconds",
    "getMilliseconds",
    "getDayOfWeek",
    "getDate",
    "getDayOfMonth",
    "getDayOfYear",
    "getMonth",
    "getFullYear",
    "date",
];

impl Checker<'_, '_> {
    pub(super) fn call(&mut self, node: &Node, name: &str, arguments: &[Node]) -> Option<Typed> {
        if let Some(math) = math::find(name, arguments.len()) {
            return self.math(math, arguments);
        }
        if let ("listed" | "keywords" | "known_share" | "name_match", [list, ..]) =
            (name, arguments)
            && let NodeKind::Text(list) = &list.kind
        {
            self.builder.built.list_calls.insert((list.to_string(), node.to_string()));
        }

        match (name, arguments) {
            ("has", [fact]) => self.has(node, fact),
            ("contains", [text, part]) => self.search(node, Search::Contains, text, part),
            ("startsWith", [text, part]) => self.search(node, Search::StartsWith, text, part),
            ("endsWith", [text, part]) => self.search(node, Search::EndsWith, text, part),
            ("matches", [text, pattern]) => self.matches(node, text, pattern),
            ("lower", [text]) => {
                let text = Box::new(self.text(text)?);
                let evaluation = self.builder.environment.limits.evaluation;
                Some(Typed::Term(Term::Lower(text, evaluation), Type::Text))
            }
            ("email_domain", [address]) => {
                Some(Typed::Term(Term::EmailDomain(Box::new(self.text(address)?)), Type::Text))
            }
            ("network", [address, lengths @ ..]) if lengths.len() <= 2 => {
                self.network(address, lengths)
            }
            ("converted", [amount]) => self.converted(amount),
            ("substring", [text, start, end]) => self.substring(text, start, end),
            ("size", [of]) => self.size(of),
            ("keywords", [list, field]) => self.keywords(node, list, field),
            ("known_share", [list, text]) => self.known_share(list, text),
            ("listed", [list, field]) => self.listed(node, list, field),
            ("name_match", [list, fields @ ..]) if (1..=3).contains(&fields.len()) => {
                self.name_match(list, fields)
            }
            ("lookup", [table, column, key]) => self.lookup(table, column, key),
            ("timestamp", [text]) => self.timestamp(text),
            ("duration", [text]) => {
                let milliseconds = self.duration_literal(text)?;
                Some(Typed::Term(Term::Constant(Constant::Int(milliseconds)), Type::Duration))
            }
            ("int", [number]) => self.convert(number, Type::Int),
            ("double", [number]) => self.convert(number, Type::Float),
            ("decimal", [number]) => self.convert(number, Type::Decimal),
            (name, arguments) if is_calendar(name) => self.calendar(node, name, arguments),
            _ => match WindowFunction::ALL.into_iter().find(|known| known.as_str() == name) {
                Some(function) => self.window_call(node, function, arguments),
                None => self.add_unknown_call(node, name, arguments.len()),
            },
        }
    }

    pub(super) fn add_unknown_call(
        &mut self,
        node: &Node,
        name: &str,
        count: usize,
    ) -> Option<Typed> {
        if let Some(usage) = usage(name) {
            let message = format!("{name} does not take {count} arguments: write {usage}");
            return self.add_type_fault(node, &message);
        }
        // A macro call has three arguments: a list, a name and an expression.
        let hint = if count > 2 { hints::for_macro(name) } else { None };
        let message = match hint.or_else(|| hints::for_function(name)) {
            Some(hint) => format!("there is no function {name:?}; {hint}"),
            None => unknown_name("function", name, FUNCTIONS.into_iter()),
        };
        self.add_fault(Code::RuleSyntax, node, &message);
        None
    }

    fn has(&mut self, node: &Node, fact: &Node) -> Option<Typed> {
        let mark = self.reads.len();
        let slot = match &fact.kind {
            NodeKind::Name(name) if &**name == "as_of" && self.resolve(name).is_none() => {
                return Some(Typed::Condition(Condition::Constant(true)));
            }
            NodeKind::Name(name) if name.starts_with(WINDOW_PREFIX) => {
                self.named_window(fact, name)?.0
            }
            NodeKind::Name(_) => self.fact(fact)?.0,
            NodeKind::Call(name, _) => match self.check(fact, None)? {
                Typed::Term(Term::Fact(slot, _), _) => slot,
                Typed::Condition(_) if name.starts_with("window_") => *self.reads.last()?,
                _ => return self.add_type_fault(fact, "has takes a field or a window"),
            },
            _ => return self.add_type_fault(fact, "has takes a field or a window"),
        };
        self.reads.truncate(mark);
        self.reads.push(slot);
        Some(Typed::Condition(self.create_atom(node, AtomKind::Has(slot), mark)))
    }

    fn resolve(&self, name: &str) -> Option<(Slot, FieldType)> {
        let environment = self.builder.environment;
        FactNames { schema: environment.schema, derived: environment.derived }.resolve(name)
    }

    /// Checks a node that must name a fact.
    pub(super) fn fact(&mut self, node: &Node) -> Option<(Slot, FieldType)> {
        let NodeKind::Name(name) = &node.kind else {
            let message = format!("expected a field's name, found {}", describe_node(node));
            return self.add_type_fault(node, &message);
        };
        if name.starts_with(WINDOW_PREFIX) {
            return self.add_type_fault(node, &format!("expected a field, and {name} is a window"));
        }
        let Some(found) = self.resolve(name) else {
            let environment = self.builder.environment;
            let names = FactNames { schema: environment.schema, derived: environment.derived };
            let message = self
                .describe_missing_prefix(name)
                .unwrap_or_else(|| unknown_name("field", name, names.names()));
            self.add_fault(Code::RuleUnknownField, node, &message);
            return None;
        };
        self.reads.push(found.0);
        Some(found)
    }

    pub(super) fn is_parties(&self, node: &Node) -> bool {
        let NodeKind::Name(name) = &node.kind else { return false };
        self.resolve(name).is_some_and(|(_, of)| of == FieldType::Parties)
    }

    /// Checks a node that must name a text fact, or a set of texts.
    fn texts_fact(&mut self, node: &Node) -> Option<Slot> {
        let resolved = match &node.kind {
            NodeKind::Name(name) => self.resolve(name),
            _ => None,
        };
        if !resolved.is_some_and(|(_, of)| of == FieldType::Set) {
            return self.text_fact(node);
        }
        self.fact(node).map(|(slot, _)| slot)
    }

    /// Checks a node that must name a text fact.
    fn text_fact(&mut self, node: &Node) -> Option<Slot> {
        let (slot, field_type) = self.fact(node)?;
        if matches!(field_type, FieldType::Symbol | FieldType::String) {
            return Some(slot);
        }
        let message =
            format!("{} is {}, expected a text", describe_node(node), field_type.as_str());
        self.add_type_fault(node, &message)
    }

    /// Checks a node that must be a text in quotes.
    fn literal<'n>(&mut self, node: &'n Node, what: &str) -> Option<&'n str> {
        if let NodeKind::Text(text) = &node.kind {
            return Some(text);
        }
        self.add_type_fault(
            node,
            &format!("expected {what} in quotes, found {}", describe_node(node)),
        )
    }

    pub(super) fn text(&mut self, node: &Node) -> Option<Term> {
        match self.check(node, None)? {
            Typed::Term(term, Type::Text) => Some(term),
            other => {
                let of = other.type_of().as_str();
                self.add_type_fault(
                    node,
                    &format!("{} is {of}, expected a text", describe_node(node)),
                )
            }
        }
    }

    pub(super) fn time(&mut self, node: &Node) -> Option<Term> {
        match self.check(node, None)? {
            Typed::Term(term, Type::Time) => Some(term),
            other => {
                let of = other.type_of().as_str();
                self.add_type_fault(
                    node,
                    &format!("{} is {of}, expected a time", describe_node(node)),
                )
            }
        }
    }

    fn search(&mut self, node: &Node, search: Search, text: &Node, part: &Node) -> Option<Typed> {
        let mark = self.reads.len();
        let (text, part) = (self.text(text), self.text(part));
        let kind = AtomKind::Search(search, text?, part?);
        Some(Typed::Condition(self.create_atom(node, kind, mark)))
    }

    fn matches(&mut self, node: &Node, text: &Node, pattern_node: &Node) -> Option<Typed> {
        let mark = self.reads.len();
        let text = self.text(text);
        let source = self.literal(pattern_node, "a pattern")?;
        let bytes_max = self.builder.environment.limits.pattern_bytes_max as usize;
        let evaluation = self.builder.environment.limits.evaluation;
        match pattern::build(source, bytes_max, evaluation) {
            Ok(pattern) => {
                let kind = AtomKind::Matches(text?, pattern);
                Some(Typed::Condition(self.create_atom(node, kind, mark)))
            }
            Err(reason) => {
                let message = format!("the pattern is not valid: {reason}");
                self.add_fault(Code::RuleSyntax, pattern_node, &message);
                None
            }
        }
    }

    /// Checks a node that must be a whole number in a range.
    fn literal_within(&mut self, node: &Node, range: RangeInclusive<u8>) -> Option<u8> {
        let number = match &node.kind {
            NodeKind::Number(text) => text.parse::<u8>().ok(),
            _ => None,
        };
        number.filter(|number| range.contains(number)).or_else(|| {
            let message = format!(
                "expected a number from {} to {}, found {}",
                range.start(),
                range.end(),
                describe_node(node)
            );
            self.add_type_fault(node, &message)
        })
    }

    fn network(&mut self, address: &Node, given: &[Node]) -> Option<Typed> {
        let address = Box::new(self.text(address)?);
        let mut lengths = NetworkLengths::USUAL;
        if let Some(node) = given.first() {
            lengths.v4 = self.literal_within(node, 1..=32)?;
        }
        if let Some(node) = given.get(1) {
            lengths.v6 = self.literal_within(node, 1..=128)?;
        }
        Some(Typed::Term(Term::Network(address, lengths), Type::Text))
    }

    fn substring(&mut self, text: &Node, start: &Node, end: &Node) -> Option<Typed> {
        let text = Box::new(self.text(text)?);
        let start = self.literal_within(start, 0..=u8::MAX - 1)?;
        let end = self.literal_within(end, start + 1..=u8::MAX)?;
        Some(Typed::Term(Term::Substring(text, usize::from(start)..usize::from(end)), Type::Text))
    }

    fn size(&mut self, of: &Node) -> Option<Typed> {
        let term = match self.check(of, None)? {
            Typed::Term(term, Type::Text) => Term::TextSize(Box::new(term)),
            Typed::Set(slot) => Term::SetSize(slot),
            other => {
                let kind = other.type_of().as_str();
                return self.add_type_fault(of, &format!("size takes a text or a set, not {kind}"));
            }
        };
        Some(Typed::Term(term, Type::Int))
    }

    fn add_unknown_list<T>(&mut self, node: &Node, name: &str) -> Option<T> {
        let known = self.builder.environment.lists.keys().map(String::as_str);
        let message = unknown_name("list", name, known);
        self.add_fault(Code::UnknownReference, node, &message);
        None
    }

    fn keywords(&mut self, node: &Node, list: &Node, field: &Node) -> Option<Typed> {
        let mark = self.reads.len();
        let slot = self.texts_fact(field);
        let name = self.literal(list, "a list's name")?;
        if !self.builder.environment.lists.contains_key(name) {
            return self.add_unknown_list(list, name);
        }
        let slot = slot?;
        let Some((id, scan)) = self.builder.keyword_list(name, slot) else {
            return self.add_unknown_list(list, name);
        };
        let kind = AtomKind::Keywords { list: id, scan, field: slot };
        Some(Typed::Condition(self.create_atom(node, kind, mark)))
    }

    fn known_share(&mut self, list: &Node, text: &Node) -> Option<Typed> {
        let text = self.text(text);
        let name = self.literal(list, "a list's name")?;
        let Some(vocabulary) = self.builder.vocabulary(name) else {
            return self.add_unknown_list(list, name);
        };
        Some(Typed::Term(Term::KnownShare { vocabulary, text: Box::new(text?) }, Type::Float))
    }

    fn listed(&mut self, node: &Node, list: &Node, field: &Node) -> Option<Typed> {
        let mark = self.reads.len();
        let is_field = matches!(&field.kind, NodeKind::Name(it) if !it.starts_with(WINDOW_PREFIX));
        let subject = if self.is_parties(field) && self.evaluates_by(EvaluationVersion::V5) {
            self.fact(field).map(|(slot, _)| Ok(slot))
        } else if is_field || !self.evaluates_by(EvaluationVersion::V2) {
            self.texts_fact(field).map(Ok)
        } else {
            self.text(field).map(Err)
        };
        let name = self.literal(list, "a list's name")?;
        let slot = subject.as_ref().and_then(|it| it.as_ref().ok().copied());
        let Some(id) = self.builder.code_list(name, slot) else {
            return self.add_unknown_list(list, name);
        };
        let kind = match subject? {
            Ok(field) => AtomKind::Listed { list: id?, field },
            Err(text) => AtomKind::ListedText { list: id?, text },
        };
        Some(Typed::Condition(self.create_atom(node, kind, mark)))
    }

    fn name_match(&mut self, list: &Node, fields: &[Node]) -> Option<Typed> {
        let has_parties = fields.first().is_some_and(|field| self.is_parties(field));
        let slot = |(at, field)| match (at, has_parties) {
            (0, true) => self.fact(field).map(|(slot, _)| slot),
            (0, false) => self.texts_fact(field),
            (_, true) => {
                self.add_type_fault(field, "each party has its own country and identifier")
            }
            (_, false) => self.text_fact(field),
        };
        let slots: Vec<Option<Slot>> = fields.iter().enumerate().map(slot).collect();
        let name = self.literal(list, "a list's name")?;
        let Some(id) = self.builder.name_list(name) else {
            return self.add_unknown_list(list, name);
        };
        let slots: Vec<Slot> = slots.into_iter().collect::<Option<_>>()?;
        let call = NameCall {
            list: id?,
            name: *slots.first()?,
            country: slots.get(1).copied(),
            identifier: slots.get(2).copied(),
        };
        Some(Typed::Term(Term::NameScore(self.builder.name_call(call)), Type::Float))
    }

    fn lookup(&mut self, table: &Node, column: &Node, key: &Node) -> Option<Typed> {
        let written_key = key.to_string();
        let key = self.text(key);
        let column_name = self.literal(column, "a column's name");
        let name = self.literal(table, "a table's name")?;
        let is_for_bins = Subject::from_names(&[name, &written_key]) == Subject::Bin;
        let Some(id) = self.builder.lookup_table(name, is_for_bins) else {
            let known = self.builder.environment.tables.keys().map(String::as_str);
            let message = unknown_name("table", name, known);
            self.add_fault(Code::UnknownReference, table, &message);
            return None;
        };
        let (id, column_name) = (id?, column_name?);
        let position = self.builder.built.lookup_tables.get(id as usize)?.1.column(column_name);
        let Some(position) = position else {
            let columns = &self.builder.environment.tables.get(name)?.columns;
            let message = unknown_name("column", column_name, columns.iter().map(String::as_str));
            self.add_fault(Code::UnknownReference, column, &message);
            return None;
        };
        let term = Term::Lookup { table: id, column: position, key: Box::new(key?) };
        Some(Typed::Term(term, Type::Text))
    }

    fn timestamp(&mut self, node: &Node) -> Option<Typed> {
        let text = self.literal(node, "a time")?;
        match TimestampMs::parse(text) {
            Ok(at) => Some(Typed::Term(Term::Constant(Constant::Int(at.0)), Type::Time)),
            Err(message) => self.add_type_fault(node, &message),
        }
    }

    pub(super) fn duration_literal(&mut self, node: &Node) -> Option<i64> {
        let text = self.literal(node, "a duration")?;
        match verdict_config::time::parse_duration_ms(text) {
            Some(milliseconds) => Some(milliseconds),
            None => {
                let message = format!(
                    "{text:?} is no duration; write it like \"30s\", \"5m\", \"24h\" or \"7d\""
                );
                self.add_type_fault(node, &message)
            }
        }
    }

    pub(super) fn convert(&mut self, node: &Node, to: Type) -> Option<Typed> {
        let hint = Some(to).filter(|to| *to != Type::Int);
        match self.check(node, hint)? {
            Typed::Term(term, of) if of == to => Some(Typed::Term(term, to)),
            // All cells of a table are texts.
            Typed::Term(term @ Term::Lookup { .. }, _) => {
                Some(Typed::Term(Term::Convert(to, Box::new(term)), to))
            }
            Typed::Term(term, of) if of.is_number() => {
                Some(Typed::Term(Term::Convert(to, Box::new(term)), to))
            }
            other => {
                let of = other.type_of().as_str();
                self.add_type_fault(node, &format!("{} is {of} and no number", describe_node(node)))
            }
        }
    }
}

/// Returns the usage of a function.
fn usage(name: &str) -> Option<&'static str> {
    Some(match name {
        "has" => "has(field)",
        "contains" => "contains(text, part)",
        "startsWith" => "startsWith(text, start)",
        "endsWith" => "endsWith(text, end)",
        "matches" => "matches(text, r\"pattern\")",
        "lower" => "lower(text)",
        "email_domain" => "email_domain(address)",
        "network" => "network(ip), or network(ip, 16, 48) with the lengths for IPv4 and IPv6",
        "converted" => "converted(amount)",
        "substring" => "text.substring(0, 6)",
        "size" => "size(text or set)",
        "keywords" => "keywords(\"list\", field)",
        "known_share" => "known_share(\"list\", text)",
        "listed" => "listed(\"list\", field) or listed(\"list\", as_of.date(\"Europe/Berlin\"))",
        "name_match" => "name_match(\"list\", field, country_field, identifier_field)",
        "lookup" => "lookup(\"table\", \"column\", key)",
        "timestamp" => "timestamp(\"2026-01-31T12:00:00Z\")",
        "duration" => "duration(\"24h\")",
        "int" => "int(number)",
        "double" => "double(number)",
        "decimal" => "decimal(number)",
        "log" => "log(number)",
        "abs" => "abs(number)",
        "min" => "min(a, b), or window_min(\"24h\", key, amount)",
        "max" => "max(a, b), or window_max(\"24h\", key, amount)",
        "distance_km" => "distance_km(latitude, longitude, other_latitude, other_longitude)",
        "getHours" => "time.getHours() or time.getHours(\"Europe/Berlin\")",
        "getMinutes" => "time.getMinutes() or time.getMinutes(\"Asia/Kolkata\")",
        "getSeconds" => "time.getSeconds()",
        "getMilliseconds" => "time.getMilliseconds()",
        "getDayOfWeek" => "time.getDayOfWeek() or time.getDayOfWeek(\"Europe/Berlin\")",
        "getDate" => "time.getDate() or time.getDate(\"Europe/Berlin\")",
        "getDayOfMonth" => "time.getDayOfMonth() or time.getDayOfMonth(\"Europe/Berlin\")",
        "getDayOfYear" => "time.getDayOfYear() or time.getDayOfYear(\"Europe/Berlin\")",
        "getMonth" => "time.getMonth() or time.getMonth(\"Europe/Berlin\")",
        "getFullYear" => "time.getFullYear() or time.getFullYear(\"Europe/Berlin\")",
        "date" => "time.date() or time.date(\"Europe/Berlin\")",
        _ => return None,
    })
}
