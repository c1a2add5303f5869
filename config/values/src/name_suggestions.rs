//! Suggestions for mistyped names.

/// Returns the known name that a mistyped one most probably means. The names are equal except for
/// case, spaces, signs between words and a plural, or they differ by at most two edits (one for a
/// short name).
#[must_use]
pub fn suggest_name<'n>(name: &str, known: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    let plain = without_separators(name);
    let length = plain.chars().count();
    let most = (length / 3).min(2);
    let mut best: Option<(usize, &str)> = None;
    for candidate in known {
        let other = self::without_separators(candidate);
        let distance = if is_same(&plain, &other) {
            0
        } else if length.abs_diff(other.chars().count()) > most {
            continue;
        } else {
            rapidfuzz::distance::osa::distance(plain.chars(), other.chars())
        };
        let is_nearer = best.is_none_or(|(least, _)| distance < least);
        if (distance == 0 || distance <= most) && is_nearer {
            best = Some((distance, candidate));
        }
    }
    best.map(|(_, candidate)| candidate)
}

/// Returns whether two names differ only in case, spaces, signs between words and a plural.
#[must_use]
pub fn is_similar(one: &str, other: &str) -> bool {
    is_same(&without_separators(one), &without_separators(other))
}

/// Returns the letters and digits of a name in lower case. Dots stay, because they separate an
/// object from its members.
fn without_separators(name: &str) -> String {
    let characters =
        name.chars().filter(|character| character.is_alphanumeric() || *character == '.');
    characters.flat_map(char::to_lowercase).collect()
}

/// Returns whether two normalised names are the same word, in singular or plural.
fn is_same(one: &str, other: &str) -> bool {
    let is_plural = |plural: &str, word: &str| {
        plural.strip_prefix(word).is_some_and(|end| end == "s" || end == "es")
            || plural.strip_suffix("ies").is_some_and(|stem| word.strip_suffix('y') == Some(stem))
    };
    one == other || is_plural(one, other) || is_plural(other, one)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_names_are_suggested_and_others_are_not() {
        let known = ["value", "expires", "comment", "aliases", "country", "then.points", "id"];
        let check = |name: &str, expected: Option<&str>| {
            assert_eq!(suggest_name(name, known), expected, "{name}");
        };
        check("Aliases", Some("aliases"));
        check("alias", Some("aliases"));
        check("expiry", Some("expires"));
        check("expire", Some("expires"));
        check("Expires ", Some("expires"));
        check("countries", Some("country"));
        check("coutnry", Some("country"));
        check("Then.Points", Some("then.points"));
        check("then points", Some("then.points"));
        check("vaule", Some("value"));
        check("comments", Some("comment"));
        check("ids", Some("id"));
        check("ip", None);
        check("amount", None);
        check("note", None);
    }
}
