//! Findings for models that a flag can select but that do not fit the flow which uses the flag.
//!
//! They are findings, because a catalogue that is already in use must keep working; responses then
//! say `model_unfit`. If the flag can really select the model, the next change of the flow, the
//! flag, the model or the alias is rejected.

use std::sync::Arc;

use verdict_config::{ChangeRejection, Code, ObjectId, ObjectKind};
use verdict_decisions::IncompatibleModel;

use super::{Compiler, flags, id_of};
use crate::ObjectFinding;

impl Compiler<'_> {
    /// Returns whether a change may affect which models fit.
    fn affects_unfit_models(&self) -> bool {
        let Some(previous) = self.previous else { return true };
        if !Arc::ptr_eq(&previous.flows, &self.flows) {
            return true;
        }
        self.changed.iter().any(|object| match object.key.kind {
            ObjectKind::Flag => {
                let key = object.key.name.as_str();
                self.flows.values().any(|served| served.flow.selects_model_by(key))
            }
            // Any flag can use a segment, an experiment or a file's shared evaluators.
            _ => flags::is_for_flags(object.key),
        })
    }

    /// Finds models that a flag can select but that do not fit, or reuses the previous findings.
    pub(super) fn find_unfit_models(&mut self) {
        let Some(flag_set) = self.flags.clone() else { return };
        if !self.affects_unfit_models() {
            if let Some(previous) = self.previous {
                self.unfit_models = Arc::clone(&previous.unfit_models);
            }
        } else {
            let mut found = Vec::new();
            for (name, served) in self.flows.iter() {
                let Some(flow) = id_of(ObjectKind::Flow, name) else { continue };
                let misfits = served.flow.incompatible_models(&flag_set);
                found.extend(misfits.into_iter().map(|misfit| self.finding_of(&flow, misfit)));
            }
            self.unfit_models = found.into();
        }
        self.report.findings.extend(self.unfit_models.iter().cloned());
    }

    fn finding_of(&self, flow: &ObjectId, misfit: IncompatibleModel) -> ObjectFinding {
        let IncompatibleModel { path, flag, model, message, counts, .. } = misfit;
        let mut concerned = vec![flow.clone()];
        concerned.extend(id_of(ObjectKind::Flag, &flag));
        if let Some(name) = &model {
            let target = self.models.get(name.as_ref()).map(|model| model.name.as_str());
            concerned.extend(id_of(ObjectKind::Model, target.unwrap_or(name)));
            concerned.extend(id_of(ObjectKind::Alias, name));
        }
        let finding = ObjectFinding::new(flow.clone(), "model_misfit", path, message);
        let refusal = counts.then(|| ChangeRejection::for_objects(Code::ModelInput, concerned));
        ObjectFinding { refusal, ..finding }
    }
}
