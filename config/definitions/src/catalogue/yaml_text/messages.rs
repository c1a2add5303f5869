//! Messages for YAML syntax errors. They replace the parser's own messages.

use granit_parser::{ErrorKind, ScanError, Span};

use super::{PlacedMessage, error_position, quote_excerpt};

/// Characters that have a special meaning at the start of a value.
const INDICATORS: &str = "!&*%@`|>{}[]\"'?";

/// Maximum number of characters to search in a line for each of its tags. A line may have many
/// tags.
const LINE_CHARS: usize = 1_000;

/// Returns the position and meaning of a syntax error.
pub fn syntax_message(error: &ScanError, text: &str) -> PlacedMessage {
    let position = error_position(error);
    if let Some(found) = character_message(text, position.0) {
        return found;
    }
    let what = describe_error(error.kind());
    let hint = hint(text, position.0).map(|hint| format!(" ({hint})")).unwrap_or_default();
    (position, format!("{what}{hint}"))
}

const fn describe_error(kind: &ErrorKind) -> &'static str {
    match kind {
        ErrorKind::UnexpectedEofFlowSequence | ErrorKind::ExpectedFlowSequenceSeparator => {
            "a list that begins with `[` needs commas between its items and a `]` at its end"
        }
        ErrorKind::UnexpectedEofFlowMapping
        | ErrorKind::UnexpectedEofImplicitFlowMapping
        | ErrorKind::ExpectedFlowMappingSeparator => {
            "a mapping that begins with `{` needs commas between its keys and a `}` at its end"
        }
        ErrorKind::UnclosedFlowCollection { .. }
        | ErrorKind::MisplacedFlowCollectionEnd
        | ErrorKind::MismatchedFlowCollectionEnd { .. } => {
            "a bracket has no partner: add or remove one"
        }
        ErrorKind::UnclosedQuotedScalar | ErrorKind::DocumentIndicatorInQuotedScalar => {
            "a quote is never closed: add one at the end of the text"
        }
        ErrorKind::InvalidTrailingSingleQuotedScalar
        | ErrorKind::InvalidTrailingDoubleQuotedScalar => {
            "text follows a quoted text: put the whole value in quotes, for example \
             'country == \"GB\"'"
        }
        ErrorKind::UnknownQuotedScalarEscape
        | ErrorKind::InvalidQuotedScalarHexEscape
        | ErrorKind::InvalidUnicodeEscape => {
            "a backslash in double quotes begins no known escape: use single quotes, or double it"
        }
        ErrorKind::UnknownAnchor | ErrorKind::MissingAnchorOrAliasName => {
            "`*` begins an alias and `&` an anchor, and there is none of this name: put the value \
             in quotes"
        }
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation
        | ErrorKind::TabAtBlockScalarStart => "a tab cannot indent: use blanks",
        ErrorKind::DirectiveDisallowed => {
            "a line that begins with `%` is a directive, which nothing reads: remove it, or put \
             the value in quotes"
        }
        ErrorKind::RecursionLimitExceeded => "the document has too many levels: simplify it",
        ErrorKind::BomInsideDocument => "an invisible byte-order mark is here: remove it",
        ErrorKind::InvalidBlockScalarHeader | ErrorKind::ZeroBlockScalarIndent => {
            "`>` or `|` begins a text on the lines below: put a value that begins with it in quotes"
        }
        ErrorKind::MappingValueNotAllowed
        | ErrorKind::InvalidMappingValueWhitespace
        | ErrorKind::InvalidColonPlacement => {
            "a colon and a blank stand inside a value, or the line is indented too far: put the \
             value in quotes, or correct the indentation"
        }
        ErrorKind::ExpectedBlockMappingKey
        | ErrorKind::ExpectedBlockSequenceEntry
        | ErrorKind::SimpleKeyExpected
        | ErrorKind::InvalidSimpleKey
        | ErrorKind::InvalidIndentation
        | ErrorKind::MappingKeyNotAllowed
        | ErrorKind::BlockSequenceEntryNotAllowed => {
            "the line does not continue what is above it: check its indentation and the colon \
             behind its key"
        }
        ErrorKind::UndeclaredTagHandle
        | ErrorKind::ExpectedTagBang
        | ErrorKind::InvalidTagTerminator
        | ErrorKind::MissingTagUri
        | ErrorKind::UnclosedVerbatimTag
        | ErrorKind::InvalidTagEscape => {
            "`!` begins a YAML tag, and a value has none here: put the value in quotes"
        }
        ErrorKind::UnexpectedCharacter { .. } => {
            "a value cannot begin with this character: put the value in quotes"
        }
        _ => "the YAML cannot be read here: check indentation, colons and quotes",
    }
}

/// Finds a control character in a line with a syntax error, or a tab that indents this line or the
/// next.
fn character_message(text: &str, number: u32) -> Option<PlacedMessage> {
    let before = usize::try_from(number).ok()?.saturating_sub(1);
    let mut lines = text.lines().skip(before);
    let line = lines.next()?;
    let position =
        |number: u32, at: usize| (number, u32::try_from(at).unwrap_or(u32::MAX).saturating_add(1));
    let is_control = |one: &char| one.is_control() && *one != '\t';
    if let Some((at, control)) = line.chars().enumerate().find(|(_, one)| is_control(one)) {
        let code = u32::from(control);
        let what = format!("the line holds a control character (U+{code:04X}): remove it");
        return Some((position(number, at), what));
    }
    let tab = |line: &str| {
        line.chars().take_while(|one| " \t".contains(*one)).position(|one| one == '\t')
    };
    let (number, at) = match tab(line) {
        Some(at) => (number, at),
        None => (number.saturating_add(1), tab(lines.next()?)?),
    };
    Some((position(number, at), "a tab cannot indent: use blanks".to_owned()))
}

/// Describes a value in the line that needs quotes.
fn hint(text: &str, line: u32) -> Option<String> {
    let line = text.lines().nth(usize::try_from(line).ok()?.checked_sub(1)?)?;
    let (key, value) = line.split_once(": ")?;
    let (key, value) = (key.trim().trim_start_matches("- "), value.trim());
    let first = value.chars().next()?;
    let needs_quotes = INDICATORS.contains(first) && !matches!(first, '{' | '[' | '"' | '\'');
    needs_quotes.then(|| format!("the value of {} begins with `{first}`", quote_excerpt(key)))
}

/// Returns the message for an explicit tag.
pub fn tag_message(tag: &Span, text: &str) -> String {
    let source = text.strip_prefix('\u{feff}').unwrap_or(text);
    let written = tag.slice(source).unwrap_or("!");
    let rest = source.get(tag.byte_range().map_or(0, |range| range.end)..).unwrap_or_default();
    let is_shown = |(at, (_, character)): &(usize, (usize, char))| {
        *at < LINE_CHARS && !matches!(character, '\n' | '\r')
    };
    let last_character = rest.char_indices().enumerate().take_while(is_shown).last();
    let end = last_character.map_or(0, |(_, (at, character))| at + character.len_utf8());
    let value = within_flow(&rest[..end]);
    let quoted: String = written.chars().chain(value.chars()).take(60).collect();
    format!(
        "`!` begins a YAML tag, which is lost: put the value in quotes, like '{}'",
        quoted.trim_end().replace('\'', "''")
    )
}

/// Returns the part of a line that is one value inside a `{...}` or `[...]` of the same line.
fn within_flow(line: &str) -> &str {
    let (mut depth, mut comma) = (0u32, None);
    for (at, character) in line.char_indices() {
        match character {
            '{' | '[' => depth += 1,
            '}' | ']' if depth == 0 => return &line[..comma.unwrap_or(at)],
            '}' | ']' => depth -= 1,
            ',' if depth == 0 => comma = comma.or(Some(at)),
            _ => {}
        }
    }
    line
}

/// Returns a finding about a comment that may belong to the value before it.
pub fn comment_message(scalar: &Span, text: &str) -> Option<String> {
    let source = text.strip_prefix('\u{feff}').unwrap_or(text);
    let rest = source.get(scalar.byte_range()?.end..)?;
    let rest = rest.trim_start_matches([' ', '\t']);
    let comment = rest.strip_prefix('#')?;
    let is_usual = comment.chars().next().is_none_or(|first| first.is_whitespace() || first == '#');
    (!is_usual).then(|| {
        // A comment extends to the end of its line, so no line is searched twice.
        let line = rest.split(['\n', '\r']).next().unwrap_or_default();
        format!(
            "{} is a comment and not part of the value: put the value in quotes if it belongs to \
             it, or put a blank behind `#`",
            quote_excerpt(line.trim_end())
        )
    })
}
