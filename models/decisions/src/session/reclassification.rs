//! The classification of a recorded input by the present flow, which measures a new model version on
//! decisions that reviewers have checked already.

use std::sync::Arc;

use verdict_config::flags::FlagSet;
use verdict_rules::{Scratch, WindowRead};

use super::{BeginOptions, Session, Windows};
use crate::flow::CompiledFlow;
use crate::record::DecisionRecord;
use crate::request::DecideRequest;

impl CompiledFlow {
    /// Begins a session that only classifies, and runs its rules. `decided_by` is the version that
    /// made the record; without it the windows are unknown. Returns `None` if the input no longer fits.
    #[must_use]
    pub fn reclassify(
        self: &Arc<Self>,
        record: &DecisionRecord,
        decided_by: Option<&Self>,
        flags: &FlagSet,
        region: Option<&str>,
    ) -> Option<Session> {
        let open = &record.open;
        let mut input = record.input().ok()?;
        input.retain(|name, _| self.schema.slot(name).is_some());

        let request = DecideRequest {
            input,
            unit: record.unit().map(ToString::to_string),
            as_of: Some(open.as_of),
            test: true,
            ..DecideRequest::default()
        };
        let options = BeginOptions {
            request,
            flags,
            lists: &self.present_lists(),
            region,
            id: Arc::clone(&open.decision_id),
            received_at: open.received_at,
            revision: open.revision,
            snoozes: &[],
        };
        let mut session = self.begin(options).ok()?;

        let stages = &mut Arc::get_mut(&mut session.inputs)?.stages;
        stages.rules = false;
        stages.models = false;
        stages.shadow = false;

        // Without a read of its windows, a record has only their bounds.
        let decided_by = decided_by.filter(|_| record.open.windows_read);
        let recorded =
            |read: &Arc<WindowRead>| record.computed(decided_by?.position_of(self, read)?);
        let values = self.windows.iter().map(recorded).collect();
        session.windows = Arc::new(Windows { values, read: true, ..Windows::default() });

        session.run_rules(&mut Scratch::new());
        Some(session)
    }

    /// Returns whether a window can affect the classification.
    #[must_use]
    pub fn classifies_by_windows(&self) -> bool {
        let mut sets = self.sets.iter().filter(|set| set.classify || set.member_only);
        sets.any(|set| !set.windows.is_empty() || !set.feature_windows.is_empty())
            || self.models.values().any(|model| !model.windows.is_empty())
    }

    /// Returns the content hashes of the rule sets that can give a label.
    pub(super) fn classifying_rules(&self) -> Vec<&str> {
        let sets = self.sets.iter().filter(|set| set.classify || set.member_only);
        sets.map(|set| &**set.compiled.content_hash()).collect()
    }

    /// Returns a text that changes whenever [`Self::reclassify`] may give another result with equal
    /// flags. Unlike the content hash, it stays the same through editions of sanctions lists.
    #[must_use]
    pub fn describe_classification(&self, flags: &FlagSet) -> String {
        let rules = self.classifying_rules();
        let columns: Vec<_> = self.columns.iter().map(|it| self.describe_column(it)).collect();

        let definition = &self.definition;
        let levels = self.classify.as_ref().map(|stage| &stage.hierarchy.levels);
        serde_json::json!([
            definition.classify,
            definition.fields,
            definition.features,
            columns,
            definition.abstain,
            self.called_models(flags),
            format!("{rules:?} {levels:?}"),
        ])
        .to_string()
    }
}
