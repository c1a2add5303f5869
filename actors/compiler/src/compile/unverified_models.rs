//! Findings for imported models that were never compared with their originals.

use verdict_config::{ObjectId, ObjectKind};

use super::{Compiler, id_of};
use crate::ObjectFinding;
use crate::objects::TypedValue;

impl Compiler<'_> {
    /// Reports changed models without verification, and changed aliases that activate one.
    pub(super) fn report_unverified_models(&mut self) {
        let found = self.changed.iter().filter_map(|changed| self.find_unverified(changed.key));
        let found: Vec<ObjectFinding> = found.collect();
        self.report.findings.extend(found);
    }

    fn find_unverified(&self, id: &ObjectId) -> Option<ObjectFinding> {
        let (target, path) = match &self.typed.get(id)?.value {
            TypedValue::Alias(target) => (id_of(ObjectKind::Model, target)?, "model"),
            TypedValue::Model(_) => (id.clone(), "manifest.verified"),
            _ => return None,
        };
        let TypedValue::Model(model) = &self.typed.get(&target)?.value else { return None };
        (model.manifest.verified == Some(false)).then(|| {
            let message = format!(
                "the model {} is not verified, so its outputs may differ from the original's: import \
                 it with --golden FILE.csv",
                target.name
            );
            ObjectFinding::new(id.clone(), "model_unverified", path.into(), message)
        })
    }
}
