//! The hits of a name that cannot be compared, which monitoring shows to a reviewer.

use verdict_config::TimestampMs;

use super::NameList;
use super::hits::key_of;
use crate::names::particulars::{Particulars, hash};
use crate::names::{NameGap, NameMatch, NamePart, NameQuery};

impl NameList {
    /// Returns the hits of a query with a gap, like [`crate::names::NameList::uncompared`].
    pub fn uncompared(
        &self,
        query: &NameQuery<'_>,
        gap: NameGap,
        as_of: TimestampMs,
    ) -> Vec<NameMatch> {
        let own = Particulars::of_query(query, as_of, self.version);
        let step = |kind: &'static str, detail: &str| NamePart {
            kind: kind.into(),
            detail: detail.to_owned(),
            score: 0.0,
        };
        let unnamed = NameMatch {
            entry: u32::MAX,
            value: gap.as_str().into(),
            spelling: gap.as_str().into(),
            score: 0.0,
            parts: vec![step("words", gap.describe())],
            key: hex::encode(hash([query.list.as_bytes(), &own.content])),
        };

        let mut hits = Vec::new();
        for (position, entry) in (0..).zip(&self.entries) {
            let listed = &entry.particulars;
            let fits = own.has_birth_of(listed)
                && as_of.0 < entry.expires_ms
                && own.shares_country(listed) != Some(false);
            if fits {
                hits.push(NameMatch {
                    entry: position,
                    value: entry.value.clone(),
                    spelling: entry.value.clone(),
                    score: 0.0,
                    parts: vec![step("words", gap.describe()), step("born", "the same birth")],
                    key: key_of(query, &own, entry),
                });
            }
        }

        if hits.is_empty() { vec![unnamed] } else { hits }
    }
}
