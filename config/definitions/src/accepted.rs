//! The findings that a change accepts, as a part of its reason: `new app [accepts refuses_requests]`.
//!
//! The reason is signed with the request, approved with the draft and kept by the audit. So the
//! acceptance is too, and no stored format needs a field for it.

const OPENING: &str = "[accepts ";

/// Returns a reason that also accepts some findings.
#[must_use]
pub fn add_to_reason(why: &str, findings: &[impl AsRef<str>]) -> String {
    let names = findings.iter().map(|finding| finding.as_ref());
    let names: Vec<&str> = names.filter(|name| !is_accepted(why, name)).collect();
    if names.is_empty() {
        return why.to_owned();
    }
    format!("{why} {OPENING}{}]", names.join(", "))
}

/// Returns whether a reason accepts a finding.
#[must_use]
pub fn is_accepted(why: &str, finding: &str) -> bool {
    let lists = why.split(OPENING).skip(1).filter_map(|rest| rest.split_once(']'));
    lists.flat_map(|(names, _)| names.split(", ")).any(|name| name == finding)
}

/// Returns the part of a reason before the accepted findings.
#[must_use]
pub fn own_words(why: &str) -> &str {
    why.split_once(OPENING).map_or(why, |(words, _)| words.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_accepts_only_what_was_added_to_it() {
        let why = add_to_reason("the set is unused", &["dead", "always"]);
        assert_eq!(why, "the set is unused [accepts dead, always]");
        assert!(is_accepted(&why, "dead") && is_accepted(&why, "always"));
        assert!(!is_accepted(&why, "unused"));
        assert_eq!(own_words(&why), "the set is unused");

        assert_eq!(add_to_reason(&why, &["dead"]), why);
        let longer = add_to_reason(&format!("{why} (from staging)"), &["unused"]);
        assert!(is_accepted(&longer, "dead") && is_accepted(&longer, "unused"));
    }
}
