//! The words of a rule expression: its names, and the lists and tables in its calls.
//!
//! The compiler of rules is in another crate, above this one. To find what an expression refers to,
//! its words are enough. They must include every list and table that the compiler would look up,
//! because a flow is compiled from these only.

mod influence;

use std::collections::BTreeSet;

pub use self::influence::Influence;
use super::{ObjectKind, Reference};

/// The references in one expression.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ExpressionNames {
    /// Names that are neither functions nor members of another name. They may be fields.
    pub names: BTreeSet<String>,
    /// The names after `features.`.
    pub features: BTreeSet<String>,
    /// Lists in calls of `keywords`, `known_share`, `listed` and `name_match`.
    pub lists: BTreeSet<String>,
    /// Tables and columns in calls of `lookup`.
    pub lookups: BTreeSet<(String, String)>,
}

/// A call of a function that reads a list.
#[derive(Debug, PartialEq, Eq)]
pub struct ListCall {
    /// The name of the list.
    pub list: String,
    /// Whether the function is `listed`. The others search the texts of the entries.
    pub is_comparison: bool,
    /// The argument after the list, if that is a plain name.
    pub field: Option<String>,
}

#[derive(Debug, PartialEq)]
enum Token<'text> {
    Name(&'text str),
    Text(String),
    Sign(char),
}

impl ExpressionNames {
    /// Reads any text. An invalid expression gives fewer words, never an error.
    #[must_use]
    pub fn parse(expression: &str) -> Self {
        let tokens = tokens(expression);
        let mut found = Self::default();
        for (at, token) in tokens.iter().enumerate() {
            let Token::Name(name) = token else { continue };
            let is_call = tokens.get(at + 1) == Some(&Token::Sign('('));
            let is_member = at > 0 && tokens.get(at - 1) == Some(&Token::Sign('.'));
            if !is_call && !is_member {
                found.names.insert((*name).to_owned());
            }
            if is_member && !is_call && at >= 2 && tokens[at - 2] == Token::Name("features") {
                found.features.insert((*name).to_owned());
            }
            match *name {
                _ if is_call && is_list_function(name) => {
                    found.lists.extend(text_arguments(&tokens, at).into_iter().next());
                }
                "lookup" if is_call => {
                    if let [table, column] = text_arguments(&tokens, at).as_slice() {
                        found.lookups.insert((table.clone(), column.clone()));
                    }
                }
                _ => {}
            }
        }
        found
    }

    /// Returns the calls of an expression that read a list.
    #[must_use]
    pub fn list_calls(expression: &str) -> Vec<ListCall> {
        let tokens = tokens(expression);
        let mut calls = Vec::new();
        for (at, pair) in tokens.windows(2).enumerate() {
            let [Token::Name(function), Token::Sign('(')] = pair else { continue };
            let list = text_arguments(&tokens, at).into_iter().next();
            if let Some(list) = list.filter(|_| is_list_function(function)) {
                let arguments = &tokens[at + 1..];
                let mut fields: Vec<_> = branch_names(arguments).into_iter().map(Some).collect();
                if fields.is_empty() {
                    fields.push(name_argument(arguments));
                }

                let is_comparison = *function == "listed";
                let call = |field| ListCall { list: list.clone(), is_comparison, field };
                calls.extend(fields.into_iter().map(call));
            }
        }
        calls
    }

    /// Returns the lists and tables as references.
    #[must_use]
    pub fn references(&self, path: &str) -> Vec<Reference> {
        let list = |name: &String| Reference::new(&[ObjectKind::List], name, path);
        let table = |(name, column): &(String, String)| {
            let mut table = Reference::new(&[ObjectKind::Table], name, path);
            table.parts.push(column.clone());
            table
        };
        self.lists.iter().map(list).chain(self.lookups.iter().map(table)).collect()
    }
}

/// Returns the last argument of a call if it is a name such as `card` or `vendor.card`, and only texts
/// come before it.
fn name_argument(arguments: &[Token<'_>]) -> Option<String> {
    let is_before =
        |token: &&Token<'_>| matches!(token, Token::Text(_) | Token::Sign('(' | ')' | ','));
    let mut name = String::new();
    for token in arguments.iter().skip_while(is_before) {
        match token {
            Token::Name(part) => name.push_str(part),
            Token::Sign('.') => name.push('.'),
            Token::Sign(')') => return Some(name),
            _ => break,
        }
    }
    None
}

/// Returns the names that are whole branches of a call's argument, as in `has(wallet) ? wallet : card`.
fn branch_names(arguments: &[Token<'_>]) -> Vec<String> {
    let mut names = Vec::new();
    let mut depth = 0;
    for (at, token) in arguments.iter().enumerate() {
        match token {
            Token::Sign('(') => depth += 1,
            Token::Sign(')') if depth <= 1 => break,
            Token::Sign(')') => depth -= 1,
            Token::Sign('?' | ':') if depth == 1 => {
                if let [Token::Name(name), Token::Sign(':' | ')'), ..] = &arguments[at + 1..] {
                    names.push((*name).to_owned());
                }
            }
            _ => {}
        }
    }
    names
}

fn is_list_function(name: &str) -> bool {
    matches!(name, "keywords" | "known_share" | "listed" | "name_match")
}

/// Returns the first arguments of the call at `at`, at most two, as long as they are literal texts.
/// `"words".listed(mcc)` means the same as `listed("words", mcc)`.
fn text_arguments(tokens: &[Token<'_>], at: usize) -> Vec<String> {
    let mut arguments = Vec::new();
    let before = tokens.get(..at).unwrap_or_default();
    if let Some((Token::Sign('.'), receiver)) = before.split_last() {
        match receiver.iter().rev().find(|token| **token != Token::Sign(')')) {
            Some(Token::Text(text)) => arguments.push(text.clone()),
            _ => return arguments,
        }
    }
    for token in tokens.iter().skip(at + 1) {
        match token {
            Token::Text(text) => arguments.push(text.clone()),
            // A literal may be in brackets of its own.
            Token::Sign('(' | ')' | ',') => continue,
            _ => break,
        }
        if arguments.len() == 2 {
            break;
        }
    }
    arguments
}

fn tokens(expression: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut rest = expression;
    while let Some(first) = rest.chars().next() {
        let raw = rest.strip_prefix(['r', 'R']).filter(|text| text.starts_with(['"', '\'']));
        if let Some(text) = raw {
            let (text, length) = quoted(text, true);
            tokens.push(Token::Text(text));
            rest = &rest[1 + length..];
        } else if first == '"' || first == '\'' {
            let (text, length) = quoted(rest, false);
            tokens.push(Token::Text(text));
            rest = &rest[length..];
        } else if rest.starts_with("//") {
            rest = &rest[rest.find('\n').unwrap_or(rest.len())..];
        } else if first.is_alphabetic() || first == '_' {
            let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            tokens.push(Token::Name(&rest[..end]));
            rest = &rest[end..];
        } else {
            if !first.is_whitespace() {
                tokens.push(Token::Sign(first));
            }
            rest = &rest[first.len_utf8()..];
        }
    }
    tokens
}

/// Reads a quoted text from its opening quote on. Returns the text and its length in bytes. In a
/// raw text a backslash has no meaning.
fn quoted(rest: &str, is_raw: bool) -> (String, usize) {
    let mut text = String::new();
    let mut characters = rest.char_indices();
    let quote = characters.next().map(|(_, quote)| quote);
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' if !is_raw => text.extend(characters.next().map(|(_, escaped)| escaped)),
            end if Some(end) == quote => return (text, at + end.len_utf8()),
            other => text.push(other),
        }
    }
    (text, rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_names_lists_and_lookups() {
        let check = |text: &str, names: &[&str], lists: &[&str], lookups: &[(&str, &str)]| {
            let owned = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
            let pair = |&(a, b): &(&str, &str)| (a.to_owned(), b.to_owned());
            let lookups = lookups.iter().map(pair).collect();
            let found = ExpressionNames::parse(text);
            let expected = ExpressionNames {
                names: owned(names),
                features: BTreeSet::new(),
                lists: owned(lists),
                lookups,
            };
            assert_eq!(found, expected, "{text}");
        };
        check(
            r#"keywords("gambling", description) && !listed('ok', registration_number)"#,
            &["description", "registration_number"],
            &["gambling", "ok"],
            &[],
        );
        check(
            r#"lookup("mcc", "risk", mcc) == "high" || scores.risk > 0.5"#,
            &["mcc", "scores"],
            &[],
            &[("mcc", "risk")],
        );
        check(r#"name.contains("keywords(\"x\")") ? a : b"#, &["name", "a", "b"], &[], &[]);
        check(r#""unclosed"#, &[], &[], &[]);
        check(
            r#""words".listed(mcc) && keywords(("more"), note) && ("codes").lookup("risk", mcc) == 'x'"#,
            &["mcc", "note"],
            &["words", "more"],
            &[("codes", "risk")],
        );
        check(
            "amount > 5 // don't count\n&& listed(r'words', mcc)",
            &["amount", "mcc"],
            &["words"],
            &[],
        );
        check(r#"matches(note, r"\") && listed("words", mcc)"#, &["note", "mcc"], &["words"], &[]);
        check(r#"listed(name, "words") || note.contains("x")"#, &["name", "note"], &[], &[]);
    }
}
