//! The compiled form of the flow that will serve a model, for its windows and features.

use std::sync::Arc;

use verdict_config::ObjectKind;
use verdict_config::definition::ModelChoice;
use verdict_config::model::{ModelColumn, ModelManifest, ModelTask};
use verdict_decisions::CompiledFlow;

use super::{ServingFlow, kind_of, object_id, to_json, untrained_model_object};
use crate::Failure;
use crate::history::FolderFlow;
use crate::train::risk;

impl ServingFlow {
    /// Compiles the flow. The model that the training replaces may be absent, or no longer fit.
    pub(in crate::train) fn compile(&self, model: &str) -> Result<FolderFlow, Failure> {
        FolderFlow::open(&self.dir, &self.flow).or_else(|failure| {
            let Some(flow) = &self.existing else { return Err(failure) };
            let column = flow.fields.iter().find_map(|(name, field)| {
                Some(ModelColumn { name: name.clone(), kind: kind_of(field.field_type)? })
            });
            let staged = flow.models.get(risk::STAGE).and_then(|stage| match &stage.model {
                ModelChoice::Name(name) => Some(name.as_str()),
                _ => None,
            });
            let mut stand_ins = Vec::new();
            for name in staged.into_iter().chain([model]) {
                let manifest = ModelManifest {
                    name: name.to_owned(),
                    labels: vec!["0".to_owned(), "1".to_owned()],
                    positive_label: Some("1".to_owned()),
                    ..ModelManifest::new(
                        ModelTask::Classification,
                        "trees",
                        Vec::from_iter(column.clone()),
                    )
                };
                stand_ins.push((
                    object_id(ObjectKind::Model, name)?,
                    to_json(&untrained_model_object(&manifest))?,
                ));
            }
            FolderFlow::open_with(&self.dir, &self.flow, |objects| {
                for (id, body) in stand_ins {
                    objects.put(id, body);
                }
            })
        })
    }

    /// Returns the compiled flow, if it has windows or features that a table may have as columns.
    pub(in crate::train) fn computing(
        &self,
        model: &str,
    ) -> Result<Option<Arc<CompiledFlow>>, Failure> {
        match &self.existing {
            Some(flow) if !flow.features.is_empty() => Ok(Some(self.compile(model)?.flow)),
            // A fault in another object of the folder does not stop a training on fields.
            Some(flow) if !flow.windows.is_empty() => {
                Ok(self.compile(model).ok().map(|it| it.flow))
            }
            _ => Ok(None),
        }
    }
}
