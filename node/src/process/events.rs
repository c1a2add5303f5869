//! Events that a node reports to its starter.

use std::net::SocketAddr;
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_actors::Handle;

use crate::folder_sync::Synced;

/// Receiver of a node's events.
pub(super) type EventHandler = Arc<dyn Fn(NodeEvent) + Send + Sync>;

/// Event that a node reports to its starter.
#[derive(Debug, Clone)]
pub enum NodeEvent {
    /// The node accepts requests.
    Ready {
        /// The address it listens on.
        address: SocketAddr,
        /// Whether it uses TLS.
        tls: bool,
        /// Served flows, each with an example input.
        flows: Vec<(String, Json)>,
        /// Number of served flags.
        flags: usize,
        /// Names of served models.
        models: Vec<String>,
        /// The served revision.
        revision: u64,
    },
    /// The catalogue folder and the catalogue were synchronised.
    Folder(Synced),
    /// The node received a stop signal.
    Draining,
}

/// Returns the event of a node that accepts requests.
pub(super) fn ready_event(runtime: &Handle, address: SocketAddr, tls: bool) -> NodeEvent {
    let state = runtime.serving();
    let flows = state
        .flows
        .iter()
        .map(|(name, served)| (name.clone(), example_input(served.flow.definition())));
    NodeEvent::Ready {
        address,
        tls,
        flows: flows.collect(),
        flags: state.flags.len(),
        models: state.models.keys().cloned().collect(),
        revision: state.revision,
    }
}

/// The number of fields in an example input for a flow without required fields.
const EXAMPLE_FIELDS_MAX: usize = 8;

/// Returns an example input that a flow accepts: its required and expected fields, or the first few
/// if there are none.
fn example_input(definition: &verdict_config::definition::FlowDefinition) -> Json {
    use verdict_config::{FieldType, Presence};
    let needed = definition.fields.iter().filter(|(_, field)| field.need != Presence::Optional);
    let mut wanted: Vec<_> = needed.collect();
    if wanted.is_empty() {
        wanted = definition.fields.iter().take(EXAMPLE_FIELDS_MAX).collect();
    }
    let example = |(name, field): (&String, &verdict_config::Field)| {
        let number = field.min.unwrap_or(1.0).max(1.0).min(field.max.unwrap_or(f64::MAX));
        let value = match (&field.symbols, field.field_type) {
            (Some(symbols), FieldType::Symbol | FieldType::String) => {
                symbols.first().cloned().unwrap_or_default().into()
            }
            (_, FieldType::Bool) => true.into(),
            #[expect(clippy::cast_possible_truncation, reason = "an example near 1")]
            (_, FieldType::Int) => (number.ceil() as i64).into(),
            (_, FieldType::Decimal | FieldType::Float) => number.into(),
            (_, FieldType::Time) => "2026-01-31T12:00:00Z".into(),
            (_, FieldType::Set | FieldType::Parties) => Json::Array(Vec::new()),
            (None, FieldType::Symbol) => "US".into(),
            (None, FieldType::String) => "Example".into(),
        };
        (name.clone(), value)
    };
    Json::Object(wanted.into_iter().map(example).collect())
}
