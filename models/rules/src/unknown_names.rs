//! Messages about unknown names, with the name that was probably meant.

/// Describes a reference to an unknown name, with the nearest name that exists.
pub(crate) fn unknown_name<'n>(
    kind: &str,
    name: &str,
    known: impl Iterator<Item = &'n str>,
) -> String {
    let excerpt: String = name.chars().take(64).collect();
    let mut all: Vec<&str> = known.collect();
    match find_nearest(name, all.iter().copied()) {
        Some(near) => format!("there is no {kind} {excerpt:?}; did you mean {near:?}?"),
        None if all.is_empty() => format!("there is no {kind} {excerpt:?}; there are none"),
        None => {
            const SHOWN_MAX: usize = 12;
            let rest = all.len().saturating_sub(SHOWN_MAX);
            all.truncate(SHOWN_MAX);
            let more = if rest > 0 { format!(" and {rest} more") } else { String::new() };
            format!("there is no {kind} {excerpt:?}; there are {}{more}", all.join(", "))
        }
    }
}

/// Returns the known name with the fewest edits, if they are few or only its end is missing.
fn find_nearest<'n>(name: &str, known: impl Iterator<Item = &'n str>) -> Option<&'n str> {
    let short: String = name.chars().take(128).collect();
    let lower = short.to_lowercase();
    known
        .map(|candidate| {
            let candidate_lower = candidate.to_lowercase();
            let edits =
                rapidfuzz::distance::levenshtein::distance(lower.chars(), candidate_lower.chars());
            (edits, candidate)
        })
        .filter(|(edits, candidate)| {
            let begins = lower.len() >= 3 && candidate.to_lowercase().starts_with(&lower);
            begins || *edits <= 1 + candidate.chars().count() / 4
        })
        .min()
        .map(|(_, candidate)| candidate)
}
