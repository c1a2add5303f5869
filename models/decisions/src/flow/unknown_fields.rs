//! Fields of a request that the flow does not have, but accepts and ignores.

use verdict_config::definition::UnknownFields;

use super::CompiledFlow;
use crate::request::{DecideRequest, list_name};

impl CompiledFlow {
    /// Returns the reader of bodies without unknown fields, if the flow can have one.
    #[must_use]
    pub fn slot_reader(&self) -> Option<crate::request::SlotReader> {
        let has_targeting = !self.flags.is_empty() || !self.experiments.is_empty();
        crate::request::SlotReader::new(&self.schema, has_targeting, !self.raw_fields.is_empty())
    }

    /// Returns whether the flow ignores every field that it does not have.
    #[must_use]
    pub fn ignores_unknown_fields(&self) -> bool {
        self.definition.unknown_fields == Some(UnknownFields::Ignore)
    }

    /// Takes the fields that the flow ignores out of a request, and lists them for the response.
    /// `is_former` returns whether another revision of the flow has declared a name.
    ///
    /// The flow cannot know whether such a value is sensitive, so no flag and no record may get it.
    pub fn drop_unknown_fields(
        &self,
        request: &mut DecideRequest,
        is_former: impl Fn(&str) -> bool,
    ) {
        let ignores_all = self.ignores_unknown_fields();
        let ignored = &mut request.ignored_fields;
        request.input.retain(|name, _| {
            let is_ignored = self.schema.slot(name).is_none()
                && (ignores_all || self.definition.ignores_column(name) || is_former(name));
            if is_ignored {
                list_name(ignored, name);
            }
            !is_ignored
        });
    }
}
