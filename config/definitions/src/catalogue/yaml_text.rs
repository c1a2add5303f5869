//! Parser of YAML 1.2 text to JSON, with the position of every value.
//!
//! YAML drops text silently: `when: ! vip` is a tag and the text `vip`, `mcc: 0742` is a number,
//! and `when: # later` is null. This reader works on the parser's events, where these cases are
//! still visible, and rejects them. It resolves aliases and merge keys within a limit.

use std::rc::Rc;

use granit_parser::{Event, Parser, ScalarStyle, ScanError, Span};
use serde_json::{Map, Value as Json};

use crate::csv::quote_excerpt;
use crate::fault::BoundedFaults;
use crate::{Code, Fault, Faults};

mod messages;
mod positions;
mod scalar;
mod tree;

pub use positions::Positions;
use tree::{Builder, Node, NodeValue};

/// A YAML document: its value, and findings about suspicious text.
#[derive(Debug)]
pub struct YamlText {
    /// The value.
    pub json: Json,
    /// Findings with their positions.
    pub findings: Faults,
}

/// Parses one YAML document. `NO` and similar words are strings, and keys are strings. The parser
/// rejects repeated keys, tags, missing values, and numbers that YAML versions read differently.
///
/// # Errors
/// Every fault with its line and column.
pub fn read(file: &str, text: &str) -> Result<YamlText, Faults> {
    let mut remarks = BoundedFaults::default();
    let (root, mut faults) = parse(text, Some(&mut remarks)).map_err(|(position, message)| {
        vec![Fault::new(Code::InvalidSyntax, "", message).at(file, position.0, position.1)]
    })?;
    let placed = |found: Vec<PlacedMessage>| -> Faults {
        let fault = |((line, column), message): PlacedMessage| {
            Fault::new(Code::InvalidSyntax, "", message).at(file, line, column)
        };
        found.into_iter().map(fault).collect()
    };
    let Some(root) = root else {
        let message = "the file is empty: write the object, or remove the file".to_owned();
        faults.push(((1, 1), message));
        return Err(placed(faults));
    };
    if !faults.is_empty() {
        return Err(placed(faults));
    }
    let remarks = remarks.finish_with(|remark, message| remark.1 = message);
    Ok(YamlText { json: to_json(root), findings: placed(remarks) })
}

/// A position and a message about it.
type PlacedMessage = ((u32, u32), String);

type ParsedDocument = (Option<Node>, Vec<PlacedMessage>);

/// Returns the document and its faults. Findings are collected only if `remarks` is given.
fn parse(
    text: &str,
    mut remarks: Option<&mut BoundedFaults<PlacedMessage>>,
) -> Result<ParsedDocument, PlacedMessage> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let options = granit_parser::options! { disallow_directives: true, emit_comments: false };
    let mut builder = Builder::default();
    let mut documents = 0;
    for event in Parser::new_from_str_with_options(text, options) {
        let (event, span) = event.map_err(|error| messages::syntax_message(&error, text))?;
        let position = position_of(&span);
        if let Some(tag) = span.tag_span() {
            builder.fault_with(position_of(&tag), || messages::tag_message(&tag, text));
        }
        match event {
            Event::DocumentStart(..) => {
                documents += 1;
                if documents > 1 {
                    let message = "a second document begins here, which nothing reads: remove \
                                   the line `---` or `...`, or write a file of its own";
                    return Err((position, message.to_owned()));
                }
            }
            Event::Scalar(value, style, anchor, _) => {
                if style == ScalarStyle::Plain
                    && let Some(remarks) = &mut remarks
                    && let Some(remark) = messages::comment_message(&span, text)
                {
                    remarks.push((position, remark));
                }
                // For a missing value the parser returns the text `~`. A tag is a separate fault.
                let is_missing =
                    style == ScalarStyle::Plain && span.is_empty() && span.tag_span().is_none();
                let value = if is_missing { "" } else { value.as_ref() };
                builder.add_scalar(value, style, anchor, position);
            }
            Event::SequenceStart(_, anchor, _) => {
                builder.open(NodeValue::Sequence(vec![]), anchor, position)
            }
            Event::MappingStart(_, anchor, _) => {
                builder.open(NodeValue::Mapping(vec![]), anchor, position)
            }
            Event::SequenceEnd | Event::MappingEnd => builder.close(),
            Event::Alias(anchor) => builder.add_alias(anchor, position),
            _ => {}
        }
        if builder.is_over_limit() {
            return Err((
                position,
                "the document has too many or too deep parts: split it".to_owned(),
            ));
        }
    }
    Ok(builder.finish())
}

fn position_of(span: &Span) -> (u32, u32) {
    (to_u32(span.start.line()), to_u32(span.start.col() + 1))
}

fn error_position(error: &ScanError) -> (u32, u32) {
    (to_u32(error.marker().line()), to_u32(error.marker().col() + 1))
}

fn to_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn to_json(node: Node) -> Json {
    match node.into_value() {
        NodeValue::Scalar(json) => json,
        NodeValue::Sequence(items) => items.into_iter().map(to_json).collect(),
        NodeValue::Mapping(entries) => Json::Object(
            entries.into_iter().map(|(key, value)| (key, to_json(value))).collect::<Map<_, _>>(),
        ),
        NodeValue::Shared(node) => to_json(Rc::unwrap_or_clone(node)),
    }
}

#[cfg(test)]
mod tests;
