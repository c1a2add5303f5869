//! Test coverage of a flow: rules, table rows, flag variants and model stages.

use std::collections::BTreeSet;

use verdict_config::flags::FlagSet;
use verdict_rules::{Evidence, Scratch};

use crate::flow::CompiledFlow;
use crate::session::Session;
use crate::stage::Stage;

/// Parts of a flow that tests reach or can reach.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FlowCoverage {
    /// Rules with a hit, by set and ID.
    pub rules: BTreeSet<(String, String)>,
    /// Matching rows of decision tables, from 1.
    pub rows: BTreeSet<(String, u32)>,
    /// Variants of flags, by key and name.
    pub variants: BTreeSet<(String, String)>,
    /// Stages with a model output: `classify`, or `scores.KEY`.
    pub stages: BTreeSet<String>,
}

impl FlowCoverage {
    /// Adds the parts that a session reached.
    pub(super) fn add(&mut self, session: &Session, scratch: &mut Scratch) {
        let outputs = session.stage_outputs();
        let flow = session.flow();
        if outputs.class.is_some() {
            self.stages.insert(flow.stage_name(Stage::Classify).to_string());
        }
        for (position, stage_output) in outputs.risks.iter().enumerate() {
            if stage_output.is_some() {
                self.stages.insert(flow.stage_name(Stage::Risk(position)).to_string());
            }
        }
        for (key, flag) in flow.flags.iter().zip(&session.inputs.flags) {
            if let Some(variant) = &flag.variant {
                self.variants.insert((key.to_string(), variant.to_string()));
            }
        }
        if !session.inputs.stages.flow {
            return;
        }
        let assessment = session.assess(&outputs, None, scratch);
        for hit in session.hits(&assessment.late).filter(|hit| !hit.hit.as_unknown) {
            let set = hit.set.compiled.name().to_string();
            self.rules.insert((set, hit.info.id.to_string()));
            for evidence in hit.evidence {
                if let Evidence::Row { table, row } = evidence {
                    self.rows.insert((table.to_string(), *row));
                }
            }
        }
    }

    /// Returns the parts that are not in `reached`.
    #[must_use]
    pub fn without(&self, reached: &Self) -> Self {
        fn difference<T: Ord + Clone>(all: &BTreeSet<T>, reached: &BTreeSet<T>) -> BTreeSet<T> {
            all.difference(reached).cloned().collect()
        }
        Self {
            rules: difference(&self.rules, &reached.rules),
            rows: difference(&self.rows, &reached.rows),
            variants: difference(&self.variants, &reached.variants),
            stages: difference(&self.stages, &reached.stages),
        }
    }
}

impl CompiledFlow {
    /// Returns everything that tests of the flow can reach, without unreachable variants.
    #[must_use]
    pub fn coverable(&self, flags: &FlagSet) -> FlowCoverage {
        let mut all = FlowCoverage::default();
        for set in self.rule_sets() {
            let name = set.name().to_string();
            let rules = set.rules().iter().map(|rule| (name.clone(), rule.id.to_string()));
            all.rules.extend(rules);
            for (table, rows) in set.table_rows() {
                all.rows.extend((1..=rows).map(|row| (table.to_owned(), row)));
            }
        }
        for key in &self.flags {
            let variants = flags.variant_reach(key).into_iter().filter(|known| known.reachable);
            all.variants.extend(variants.map(|known| (key.to_string(), known.name.to_owned())));
        }
        if self.classify.as_ref().is_some_and(|stage| stage.choice.is_some()) {
            all.stages.insert(self.stage_name(Stage::Classify).to_string());
        }
        all.stages.extend(self.risk_stages().map(|stage| self.stage_name(stage).to_string()));
        all
    }
}
