//! The template of a flow's records: the record of a request without any input.
//!
//! The journal stores each template with its flow. So a later program may build templates in another
//! way, and older records stay readable. A template never contains data of a client.

use std::sync::Arc;

use verdict_config::model::ModelScores;
use verdict_config::{Facts, TimestampMs};
use verdict_rules::{RuleMask, Scratch};

use super::{DecisionInputs, FlagValue, ResolvedFlag, Session, Stages};
use crate::decision::{Detail, Exposure, ExposureKind};
use crate::flow::CompiledFlow;

/// Maximum size of a template in bytes. The encoder copies the whole template for each record.
const TEMPLATE_BYTES_MAX: usize = 4 << 10;
/// Maximum number of exposures in a template, so that the rest of the response still fits.
const EXPOSURES_MAX: usize = 8;
/// Text that the reasons of most responses have, and that a request without input does not cause.
const REASON_TEXT: &[u8] = br#"{"code":"","source":"rule:","points":null,"outcome":null,"unknown":false,"evidence":{"kind":"values","values":{""#;

impl CompiledFlow {
    /// Returns the bytes that most records of this flow have in common, at most 4 KiB.
    #[must_use]
    pub fn record_template(self: &Arc<Self>) -> Vec<u8> {
        let mut scratch = Scratch::default();
        let mut session = Session::new(self.empty_inputs());
        session.set_windows(Vec::new(), 0);
        session.run_rules(&mut scratch);
        // Most records have the text of a model that succeeded.
        for call in session.model_calls() {
            let labels = session.calls[call.call as usize].model.interface.labels.len().max(1);
            let scores = vec![1.0 / labels as f32; labels];
            let output = ModelScores { scores, ood_distance: None, kernel: String::new() };
            session.set_output(call.call, Ok(output));
        }
        let sealed = session.conclude(&mut scratch).seal(0, false);
        let mut template =
            sealed.and_then(|sealed| sealed.record.encode_open()).unwrap_or_default();
        template.extend_from_slice(REASON_TEXT);
        for name in &self.field_names {
            template.extend_from_slice(format!(",\"{name}\":").as_bytes());
        }
        template.truncate(TEMPLATE_BYTES_MAX);
        template
    }

    fn control_exposures(&self) -> Arc<[Exposure]> {
        let exposures = self.experiments.iter().filter_map(|experiment| {
            Some(Exposure {
                kind: ExposureKind::Experiment,
                key: Arc::clone(&experiment.key),
                flag: None,
                arm: Arc::clone(&experiment.arms.first()?.name),
                unit: Arc::clone(&self.unit_name),
                forced: false,
            })
        });
        exposures.take(EXPOSURES_MAX).collect()
    }

    fn empty_inputs(self: &Arc<Self>) -> DecisionInputs {
        let flag = ResolvedFlag { found: true, variant: None, value: FlagValue::Bool(true) };
        let flags = vec![flag; self.flags.len()];
        DecisionInputs {
            flow: Arc::clone(self),
            id: Arc::default(),
            revision: 0,
            as_of: TimestampMs(0),
            received_at: TimestampMs(0),
            test: false,
            request: None,
            unit: None,
            unit_sensitive: false,
            input_open: Vec::new(),
            input_sensitive: Vec::new(),
            facts: Facts::new(self.field_names.iter().map(|_| None).collect()),
            exposures: self.control_exposures(),
            enrolments: Vec::new(),
            replacements: self.replacements(&[]),
            detail: Detail::Brief,
            ignored_fields: Vec::new(),
            repaired_fields: Vec::new(),
            stages: Stages::new(&self.switches, &flags),
            disabled: self.disabled(&flags),
            snoozed: self.sets.iter().map(|_| RuleMask::none()).collect(),
            flags,
        }
    }
}
