//! The route `/v1/kinds`: the rows of the table of kinds, as far as editors need them.

use axum::extract::State;
use verdict_api::{KindDescription, KindFormat, KindList};
use verdict_config::ObjectKind;
use verdict_config::kinds::{CompiledInto, Restoration};

use super::{Handled, Incoming, SharedServices, json};

fn describe(kind: ObjectKind) -> KindDescription {
    let row = kind.object_type().properties();
    KindDescription {
        kind,
        title: row.title.to_owned(),
        format: if row.is_yaml() { KindFormat::Yaml } else { KindFormat::Json },
        first_text: row.first_text.map(str::to_owned),
        tab: row.tab,
        alters_decisions: matches!(row.compiled_into, CompiledInto::Flows | CompiledInto::Flags),
        can_be_restored: !matches!(row.restoration, Restoration::Never(_)),
    }
}

/// Lists the kinds of this program.
pub(super) async fn list(State(_): SharedServices, request: Incoming) -> Handled<KindList> {
    request.check_query()?;
    json(&KindList { kinds: ObjectKind::ALL.map(describe).into() })
}
