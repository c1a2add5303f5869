//! Results that the rules of one evaluation share: atoms, keyword scans and name scores.

use std::sync::Arc;

use verdict_config::{Facts, TimestampMs, Value};

use super::texts;
use crate::UnknownCause;
use crate::keywords::{KeywordHits, KeywordScratch};
use crate::names::{NameScore, NameScratch};
use crate::resources::Resources;

/// Cache of one evaluation. An entry is valid only if it carries the number of the present
/// evaluation, so nothing needs to be cleared.
#[derive(Debug, Default)]
pub(crate) struct EvaluationCache {
    evaluation: u64,
    atoms: Vec<(u64, Result<bool, UnknownCause>)>,
    /// Results of keyword scans; for a set, of all its items.
    scans: Vec<(u64, KeywordHits)>,
    name_scores: Vec<(u64, Result<NameScore, UnknownCause>)>,
    /// Position of each atom's evidence in the evaluation, if it has any.
    evidence: Vec<(u64, Option<u32>)>,
    /// Number of hits and unknown rules in the previous evaluation.
    pub(crate) result_counts: (usize, usize),
    keyword_scratch: KeywordScratch,
    item_hits: KeywordHits,
    name_scratch: NameScratch,
}

impl EvaluationCache {
    /// Invalidates all entries and makes room for those of a rule set.
    pub(crate) fn begin(&mut self, resources: &Resources) {
        // The counter never wraps in practice.
        self.evaluation = self.evaluation.wrapping_add(1);
        if self.atoms.len() < resources.atoms.len() {
            self.atoms.resize(resources.atoms.len(), (0, Ok(false)));
        }
        if self.scans.len() < resources.scans.len() {
            self.scans.resize_with(resources.scans.len(), Default::default);
        }
        if self.name_scores.len() < resources.name_calls.len() {
            self.name_scores.resize(resources.name_calls.len(), (0, Err(UnknownCause::NoRow)));
        }
    }

    pub(crate) fn atom(&self, id: u32) -> Option<Result<bool, UnknownCause>> {
        let (evaluation, value) = self.atoms.get(id as usize)?;
        (*evaluation == self.evaluation).then_some(*value)
    }

    pub(crate) fn cache_atom(&mut self, id: u32, value: Result<bool, UnknownCause>) {
        if let Some(cell) = self.atoms.get_mut(id as usize) {
            *cell = (self.evaluation, value);
        }
    }

    pub(crate) fn name_score(&self, call: u32) -> Option<Result<NameScore, UnknownCause>> {
        let (evaluation, value) = self.name_scores.get(call as usize)?;
        (*evaluation == self.evaluation).then_some(*value)
    }

    pub(crate) fn cache_name_score(&mut self, call: u32, value: Result<NameScore, UnknownCause>) {
        if let Some(cell) = self.name_scores.get_mut(call as usize) {
            *cell = (self.evaluation, value);
        }
    }

    pub(crate) fn name_scratch(&mut self) -> &mut NameScratch {
        &mut self.name_scratch
    }

    /// Returns the position of an atom's evidence if it is cached. The inner `None` means that the
    /// atom has no evidence.
    pub(crate) fn evidence(&self, atom: u32) -> Option<Option<u32>> {
        let (evaluation, place) = self.evidence.get(atom as usize)?;
        (*evaluation == self.evaluation).then_some(*place)
    }

    pub(crate) fn cache_evidence(&mut self, atom: u32, place: Option<u32>) {
        if self.evidence.len() <= atom as usize {
            self.evidence.resize(self.atoms.len().max(atom as usize + 1), (0, None));
        }
        self.evidence[atom as usize] = (self.evaluation, place);
    }

    /// Returns the terms of a keyword list that the scan of a field found.
    pub(crate) fn terms(
        &self,
        scan: u32,
        list: u32,
        resources: &Resources,
    ) -> Option<Arc<[Arc<str>]>> {
        let (_, hits) = self.scans.get(scan as usize)?;
        let matcher = &resources.scans.get(scan as usize)?.matcher;
        Some(matcher.terms(hits, list).cloned().collect())
    }

    pub(crate) fn has_scan(&self, scan: u32) -> bool {
        self.scans.get(scan as usize).is_some_and(|(evaluation, _)| *evaluation == self.evaluation)
    }

    /// Returns the cached hits of a field (for a set, of all its items), or scans it now.
    pub(crate) fn scan(
        &mut self,
        scan: u32,
        value: &Value,
        as_of: TimestampMs,
        resources: &Resources,
        facts: &Facts,
    ) -> &KeywordHits {
        // `begin` has made room for every scan of the set.
        if self.scans.len() <= scan as usize {
            self.scans.resize_with(scan as usize + 1, Default::default);
        }
        let (evaluation, hits) = &mut self.scans[scan as usize];
        if *evaluation != self.evaluation {
            let texts = texts(value);
            let scratch = &mut self.keyword_scratch;
            let first = texts.first().map_or("", |text| text);
            resources.scan_keywords(facts, scan, (first, as_of), scratch, hits);
            for text in texts.iter().skip(1) {
                resources.scan_keywords(
                    facts,
                    scan,
                    (&**text, as_of),
                    scratch,
                    &mut self.item_hits,
                );
                hits.merge(&self.item_hits);
            }
            *evaluation = self.evaluation;
        }
        hits
    }
}
