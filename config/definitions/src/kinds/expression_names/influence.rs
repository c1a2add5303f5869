//! The direction in which the entries of a list move a condition.
//!
//! An approval policy must tell a blocklist, to which people add all day, from a list of exceptions.
//! The words of the usual conditions show that. Any other use of a list counts as both.

use std::collections::BTreeMap;

use super::{Token, is_list_function, text_arguments, tokens};

/// What a further entry in a list can do to a condition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Influence {
    /// It can make the condition true.
    pub raises: bool,
    /// It can make the condition false.
    pub lowers: bool,
}

/// The operator that takes the value of an operand.
#[derive(PartialEq)]
enum Operator {
    /// None, `&&`, `||` or a lower bound.
    Plain,
    /// `<` or `<=`.
    UpperBound,
    Other,
}

impl Influence {
    /// The influence of a use that is not understood.
    pub const BOTH: Self = Self { raises: true, lowers: true };

    /// Finds the influence of a list on an expression. `features` has its influence on each feature.
    #[must_use]
    pub fn of_list(expression: &str, list: &str, features: &BTreeMap<&str, Self>) -> Self {
        let tokens = tokens(expression);
        let mut found = Self::default();
        let mut bounded = Self::default();

        for (at, token) in tokens.iter().enumerate() {
            let (own, end) = match (token, tokens.get(at + 1), tokens.get(at + 2)) {
                (Token::Name("features"), Some(Token::Sign('.')), Some(Token::Name(name))) => {
                    (features.get(*name).copied().unwrap_or_default(), at + 2)
                }
                (Token::Name(name), Some(Token::Sign('(')), _)
                    if is_list_function(name)
                        && text_arguments(&tokens, at).first().is_some_and(|name| name == list) =>
                {
                    (Self { raises: true, lowers: false }, find_closing(&tokens, at + 2))
                }
                _ => continue,
            };

            if own != Self::default() {
                let (influence, is_bounded) = follow(&tokens, at, end, own);
                let total = if is_bounded { &mut bounded } else { &mut found };
                *total = total.or(influence);
            }
        }

        // In a band such as `x >= 0.7 && x < 0.95`, a stricter rule takes over at the upper bound.
        if found == Self::default() { bounded } else { found }
    }

    /// Returns the influence of two uses together.
    #[must_use]
    pub const fn or(self, other: Self) -> Self {
        Self { raises: self.raises || other.raises, lowers: self.lowers || other.lowers }
    }

    /// Returns the influence on the opposite condition.
    #[must_use]
    pub const fn reversed(self) -> Self {
        Self { raises: self.lowers, lowers: self.raises }
    }
}

/// Follows an operand outwards through its brackets. Also returns whether only an upper bound reverses it.
fn follow(
    tokens: &[Token<'_>],
    mut start: usize,
    mut end: usize,
    own: Influence,
) -> (Influence, bool) {
    let before = |at: usize| tokens.get(at.checked_sub(1)?);
    let mut influence = own;
    let mut has_bound = false;

    loop {
        while before(start) == Some(&Token::Sign('!')) {
            influence = influence.reversed();
            start -= 1;
        }
        let operator = read_operator(tokens, end + 1);
        let is_first = matches!(before(start), None | Some(Token::Sign('(' | '&' | '|' | ',')));
        if !is_first || operator == Operator::Other {
            return (Influence::BOTH, false);
        }
        if operator == Operator::UpperBound {
            influence = influence.reversed();
            has_bound = true;
        }

        let closing = find_closing(tokens, end + 1);
        if tokens.get(end..closing).unwrap_or_default().contains(&Token::Sign('?')) {
            return (Influence::BOTH, false);
        }
        let Some(opening) = find_opening(tokens, start) else {
            return (influence, has_bound && influence != own);
        };
        start = opening;
        end = closing;

        if let Some(Token::Name(function)) = before(start) {
            if !matches!(*function, "exists" | "all" | "max" | "min") {
                return (Influence::BOTH, false);
            }
            while matches!(before(start), Some(Token::Name(_) | Token::Sign('.'))) {
                start -= 1;
            }
        }
    }
}

fn read_operator(tokens: &[Token<'_>], at: usize) -> Operator {
    match tokens.get(at) {
        None | Some(Token::Sign('&' | '|' | ')' | ',' | '>')) => Operator::Plain,
        Some(Token::Sign('<')) => Operator::UpperBound,
        Some(_) => Operator::Other,
    }
}

/// Returns the position of the bracket that closes the one around `from`, or else the end.
fn find_closing(tokens: &[Token<'_>], from: usize) -> usize {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate().skip(from) {
        match token {
            Token::Sign(')') if depth == 0 => return at,
            Token::Sign(')') => depth -= 1,
            Token::Sign('(') => depth += 1,
            _ => {}
        }
    }
    tokens.len()
}

/// Returns the position of the bracket that is open at `until`.
fn find_opening(tokens: &[Token<'_>], until: usize) -> Option<usize> {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate().take(until).rev() {
        match token {
            Token::Sign('(') if depth == 0 => return Some(at),
            Token::Sign('(') => depth -= 1,
            Token::Sign(')') => depth += 1,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocklist_raises_a_condition_and_a_list_of_exceptions_lowers_it() {
        let raises = Influence { raises: true, lowers: false };
        let lowers = raises.reversed();
        let features = BTreeMap::from([("is_listed", raises)]);

        for (expression, expected) in [
            (r#"listed("l", card)"#, raises),
            (r#"listed("other", card) && features.other"#, Influence::default()),
            (r#"!known && (has(iban) && listed("l", lower(iban)))"#, raises),
            (r#"keywords("other", text) && !listed("l", id)"#, lowers),
            (r#"amount > 5 && !(a || listed("l", id))"#, lowers),
            (r#"!owners.exists(owner, !listed("l", owner))"#, raises),
            (r#"name_match("l", name) >= 0.7 && name_match("l", name) < 0.95"#, raises),
            (r#"known_share("l", text) < 0.5"#, lowers),
            (r#"listed("l", a) && !listed("l", b)"#, Influence::BOTH),
            (r#"listed("l", card) == false"#, Influence::BOTH),
            (r#"listed("l", card) && a ? b : c"#, Influence::BOTH),
            (r#""l".listed(card)"#, Influence::BOTH),
            (r#"!features.is_listed"#, lowers),
            (r#"(listed("l", "#, raises),
        ] {
            assert_eq!(Influence::of_list(expression, "l", &features), expected, "{expression}");
        }
    }
}
