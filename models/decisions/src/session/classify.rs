//! The classification from the labels of rules and models, at the finest level that is certain enough.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::outputs::ClassOutput;
use super::{CONFLICT_CONFIDENCE_MIN, Session};
use crate::decision::CodePairs;
use crate::decision::{LevelCode, shown_probability};
use crate::ensemble::Distribution;
use crate::flow::{ClassifyStage, Hierarchy};
use crate::stage::Stage;

/// A label with its confidence and source.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Candidate {
    pub label: Arc<str>,
    pub confidence: f64,
    pub source: Arc<str>,
}

/// Result of the classification.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ClassificationResult {
    pub best: Candidate,
    /// Further labels, best first.
    pub others: Vec<(Arc<str>, f64)>,
    /// Whether rules and model give different labels, each with enough confidence.
    pub conflict: bool,
    /// Position of the level of the labels, if the flow has a hierarchy.
    pub level: Option<usize>,
    /// The best label and the coarser codes that contain it, coarsest first.
    pub path: Vec<LevelCode>,
}

/// Labels of rules and models at one level of a hierarchy.
struct LevelLabels {
    candidates: Vec<Candidate>,
    output: Option<ClassOutput>,
}

impl LevelLabels {
    /// Converts labels to their codes at a level. The probabilities of a code's labels add up. The
    /// confidences of rules do not, because rules may rest on the same evidence.
    fn new(
        hierarchy: &Hierarchy,
        position: usize,
        rules: &[Candidate],
        output: Option<&ClassOutput>,
    ) -> Self {
        let level = &hierarchy.levels[position];
        let mut candidates: Vec<Candidate> = Vec::new();
        for rule in rules.iter().filter(|rule| hierarchy.level_of(&rule.label) >= position) {
            if let Some(code) = level.code(&rule.label)
                && !candidates.iter().any(|known| *known.label == *code)
            {
                candidates.push(Candidate { label: code.into(), ..rule.clone() });
            }
        }
        let output = output.map(|output| ClassOutput {
            distribution: sum_by_level(hierarchy, position, output),
            rule_sets: Vec::new(),
            source: Arc::clone(&output.source),
            out_of_distribution: output.out_of_distribution,
        });
        Self { candidates, output }
    }

    fn confidence(&self, code: &str) -> f64 {
        let of_model =
            self.output.as_ref().map_or(0.0, |output| output.distribution.probability(code));
        let rules = self.candidates.iter().filter(|rule| *rule.label == *code);
        rules.map(|rule| rule.confidence).fold(of_model, f64::max)
    }
}

/// Adds up the probabilities of each code's labels at one level.
pub(super) fn sum_by_level(
    hierarchy: &Hierarchy,
    position: usize,
    output: &ClassOutput,
) -> Distribution {
    let mut sums: BTreeMap<&str, f64> = BTreeMap::new();
    for (label, share) in &output.distribution.entries {
        if let Some(code) = hierarchy.levels[position].code(label) {
            *sums.entry(code).or_default() += share;
        }
    }
    let entries = sums.into_iter().map(|(code, sum)| (code.into(), sum.min(1.0))).collect();
    Distribution { entries }
}

impl Session {
    /// Adds the codes that models of their own give, such as an MCC beside a sector.
    pub(super) fn with_model_codes(&self, mut codes: Option<CodePairs>) -> Option<CodePairs> {
        let flow = &self.inputs.flow.definition;
        for (key, least) in &flow.classify.as_ref()?.codes.as_ref()?.models {
            let best = || {
                let uses = self.effective_uses(Stage::Risk(flow.models.get_index_of(key)?));
                let (model, output) =
                    self.output(uses.first().filter(|it| it.member_of.is_none())?).ok()?;
                let scored = model.interface.labels.iter().zip(&output.scores);
                let (label, score) = scored.max_by(|one, other| one.1.total_cmp(other.1))?;
                (f64::from(*score) >= *least && &**label != "none").then(|| Arc::clone(label))
            };
            if let Some(code) = best() {
                let known = codes.iter().flat_map(|known| known.0.iter().cloned());
                codes = Some(Arc::new(known.chain([(key.as_str().into(), code)]).collect()));
            }
        }
        codes
    }

    pub(super) fn classify(&self, output: Option<&ClassOutput>) -> Option<ClassificationResult> {
        let stage = self.inputs.flow.classify.as_ref()?;
        let mut candidates = self.rule_candidates();
        let output = output.filter(|_| !self.is_accepted(&candidates));
        if let Some(output) = output.filter(|output| !output.rule_sets.is_empty()) {
            // A rule set that took part in the ensemble does not count a second time.
            candidates = self.candidates_of(|position, set| {
                set.classify && !output.rule_sets.contains(&position)
            });
        }
        if stage.hierarchy.levels.is_empty() {
            self.merge_labels(stage, &candidates, output)
        } else {
            self.choose_level(stage, &candidates, output)
        }
    }

    /// Returns the result of the finest level at which the flow need not abstain. Without such a
    /// level it returns that of the finest level with a label.
    fn choose_level(
        &self,
        stage: &ClassifyStage,
        rules: &[Candidate],
        output: Option<&ClassOutput>,
    ) -> Option<ClassificationResult> {
        let (hierarchy, levels) = (&stage.hierarchy, &stage.hierarchy.levels);
        let by_level: Vec<LevelLabels> = (0..levels.len())
            .map(|position| LevelLabels::new(hierarchy, position, rules, output))
            .collect();
        let merge = |position: usize| {
            let LevelLabels { candidates, output } = &by_level[position];
            let result = self.merge_labels(stage, candidates, output.as_ref())?;
            Some(ClassificationResult { level: Some(position), ..result })
        };
        let results = || (0..levels.len()).rev().filter_map(merge);
        let mut result = results()
            .find(|result| {
                !self.is_ambiguous(stage, result) && !self.lacks_confidence(stage, Some(result))
            })
            .or_else(|| results().next())?;
        let chosen = result.level?;
        // A rule with a coarser label can contradict the model only at its own level.
        let rule_level = rules.first().map(|rule| hierarchy.level_of(&rule.label));
        result.conflict |= rule_level
            .filter(|level| *level < chosen)
            .and_then(merge)
            .is_some_and(|coarse| coarse.conflict);
        let of_model = output.iter().flat_map(|output| &output.distribution.entries);
        let mut labels =
            of_model.map(|(label, _)| label).chain(rules.iter().map(|rule| &rule.label));
        let inside =
            labels.find(|label| levels[chosen].code(label) == Some(&*result.best.label))?;
        for (level, labels) in levels[..=chosen].iter().zip(&by_level) {
            result.path.extend(level.code(inside).map(|code| LevelCode {
                level: Arc::clone(&level.name),
                label: code.into(),
                confidence: shown_probability(labels.confidence(code)),
            }));
        }
        Some(result)
    }

    /// Returns whether the two best labels are closer than the flow's `delta`.
    pub(super) fn is_ambiguous(&self, stage: &ClassifyStage, class: &ClassificationResult) -> bool {
        class.others.first().is_some_and(|(_, second)| {
            self.inputs.flow.round_for_comparison(class.best.confidence - second) < stage.delta
        })
    }

    /// Returns whether the best label has less confidence than its level needs.
    pub(super) fn lacks_confidence(
        &self,
        stage: &ClassifyStage,
        class: Option<&ClassificationResult>,
    ) -> bool {
        let level = stage.hierarchy.levels.get(class.and_then(|class| class.level).unwrap_or(0));
        let confidence = class.map_or(0.0, |class| class.best.confidence);
        self.inputs.flow.round_for_comparison(confidence)
            < level.map_or(stage.min_confidence, |level| level.min_confidence)
    }

    fn merge_labels(
        &self,
        stage: &ClassifyStage,
        candidates: &[Candidate],
        stage_output: Option<&ClassOutput>,
    ) -> Option<ClassificationResult> {
        let mut merged: Vec<Candidate> = candidates.to_vec();
        for (label, confidence) in
            stage_output.iter().flat_map(|stage_output| stage_output.distribution.ranked())
        {
            let source = || {
                stage_output
                    .map_or_else(|| Arc::from(""), |stage_output| Arc::clone(&stage_output.source))
            };
            let full = merged.len() > stage.alternatives + candidates.len() + 1;
            match merged.iter_mut().find(|known| known.label == *label) {
                // If the confidences are equal, the source stays the rule, because a person can
                // read it.
                Some(known) if confidence > known.confidence => {
                    known.confidence = confidence;
                    known.source = source();
                }
                Some(_) => {}
                None if full => break,
                None => merged.push(Candidate {
                    label: Arc::clone(label),
                    confidence,
                    source: source(),
                }),
            }
        }
        merged.sort_by(|a, b| {
            b.confidence.total_cmp(&a.confidence).then_with(|| a.label.cmp(&b.label))
        });
        let mut merged = merged.into_iter();
        let best = merged.next()?;
        let others = merged.map(|other| (other.label, other.confidence)).collect();
        let conflict = self.has_label_conflict(stage, candidates, stage_output);
        Some(ClassificationResult { conflict, best, others, level: None, path: Vec::new() })
    }

    /// Returns whether rules and model name different labels, each with enough confidence.
    fn has_label_conflict(
        &self,
        stage: &ClassifyStage,
        candidates: &[Candidate],
        stage_output: Option<&ClassOutput>,
    ) -> bool {
        let enough = stage.min_confidence.max(CONFLICT_CONFIDENCE_MIN);
        let is_enough =
            |confidence: f64| self.inputs.flow.round_for_comparison(confidence) >= enough;
        let (Some(rule), Some(stage_output)) = (candidates.first(), stage_output) else {
            return false;
        };
        let Some((label, confidence)) = stage_output.distribution.best() else { return false };
        rule.label != *label && is_enough(rule.confidence) && is_enough(confidence)
    }
}
