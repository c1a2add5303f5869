//! The other spellings under which an index may have the values of a search.

use verdict_config::{NormalForm, any_query_term};
use verdict_journal::SearchQuery;

use crate::core::RuntimeCore;

/// Lets a search find each linking spelling of its normalised values.
pub(super) fn add_spellings(core: &RuntimeCore, query: &mut SearchQuery) {
    let state = core.serving.state();
    let spell = |(name, text): &(String, String)| {
        let flows = state.flows.iter().filter(|(flow, _)| query.has_flow(flow));
        let mut schemas = flows.map(|(_, served)| served.flow.schema());
        match schemas.find_map(|schema| schema.field(schema.slot(name)?)?.1.normalise) {
            Some(NormalForm::UrlWithQuery) if !text.contains('?') => vec![any_query_term(text)],
            Some(form) => form.other_spellings(text),
            None => Vec::new(),
        }
    };
    query.spellings = query.values.iter().map(spell).collect();
}
