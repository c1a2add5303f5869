//! Reports for operators: the lag and homes of each member, and the windows of one key.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value as Json;
use verdict_actors::{Handle, RuntimeError, WindowParts};
use verdict_api::{KeyWindow, KeyWindows, MemberHomes, MemberSummary, NodeWindow, WindowsRequest};
use verdict_config::schema::read_value_as;
use verdict_config::{Code, FieldType, Value};
use verdict_consensus::{ClusterStatus, PeerStatus};
use verdict_decisions::decision::ShownValue;
use verdict_decisions::{CompiledFlow, WindowRead};
use verdict_experiments::event::SHARDS;
use verdict_rules::KeyPart;
use verdict_rules::window::key_of;

use crate::windows::exact::{ExactRequest, ExactResponse, HomeStatus};
use crate::{Cluster, ClusterError};

/// The longest wait for a member's status. It allows for a new connection to another region.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Returns place, lag and homes of each member. It asks the members that are not silent.
    pub async fn member_summaries(
        &self,
        runtime: &Handle,
        status: &ClusterStatus,
    ) -> Vec<MemberSummary> {
        let asking = status.peers.iter().map(|peer| self.status_of(runtime, peer.member.node_id));
        let reports = join_all(asking).await;
        let placement = self.placement();
        let shard_homes: Vec<u64> = (0..SHARDS)
            .filter_map(|shard| placement.holders_of_shard(shard).first().copied())
            .collect();
        let newest =
            reports.iter().flatten().map(|it| it.last_index).fold(status.last_index, u64::max);
        let summarise = |(peer, report): (&PeerStatus, &Option<HomeStatus>)| {
            let (node_id, attributes) = (peer.member.node_id, &peer.member.attributes);
            let index = report.map(|report| report.last_index).or(peer.matched_index);
            MemberSummary {
                node_id,
                region: placement.region_of(node_id).unwrap_or(&attributes.region).to_owned(),
                zone: attributes.zone.clone(),
                lag: index.map(|index| newest.saturating_sub(index)),
                windows_lag_ms: self.windows_lag_ms(runtime, node_id),
                homes: MemberHomes {
                    window_slots: report.map(|report| report.slots),
                    window_slots_exact: report.map(|report| report.slots_exact),
                    unit_shards: shard_homes.iter().filter(|home| **home == node_id).count() as u32,
                },
            }
        };
        status.peers.iter().zip(&reports).map(summarise).collect()
    }

    async fn status_of(&self, runtime: &Handle, node_id: u64) -> Option<HomeStatus> {
        if node_id == self.node_id() {
            return Some(self.home_status(runtime));
        }
        let silent_after_ms = runtime.windows().window_peers().settings().partial_after_ms;
        self.windows_lag_ms(runtime, node_id).filter(|lag_ms| *lag_ms < silent_after_ms)?;
        let request = ExactRequest::Status;
        match tokio::time::timeout(STATUS_TIMEOUT, self.request(node_id, &request)).await {
            Ok(Ok(ExactResponse::Status(status))) => Some(status),
            _ => None,
        }
    }

    /// Returns the age of a member's windows on this node, rounded up.
    fn windows_lag_ms(&self, runtime: &Handle, node_id: u64) -> Option<u64> {
        if node_id == self.node_id() {
            return Some(0);
        }
        u64::try_from(runtime.windows().window_peers().lag_of(node_id)?.as_micros().div_ceil(1_000))
            .ok()
    }

    /// Returns the windows of a key as this node has them. No error repeats the key.
    ///
    /// # Errors
    /// The flow is unknown or limited to other regions, or none of its windows can have this key.
    pub async fn key_windows(
        &self,
        runtime: &Handle,
        request: &WindowsRequest,
    ) -> Result<KeyWindows, ClusterError> {
        let (state, as_of, node_id) =
            (runtime.serving(), verdict_supervision::clock::now(), self.node_id());
        let unknown = || RuntimeError::FlowNotFound(request.flow.chars().take(80).collect());
        let served = state.flows.get(request.flow.as_str()).ok_or_else(unknown)?;
        let (flow, placement) = (&served.flow, self.placement());
        let regions = &flow.definition().regions;
        runtime.regions().check_receiver(&format!("the flow {}", flow.name()), regions, node_id)?;
        let mut windows = Vec::new();
        for read in flow.windows() {
            let Some((field, key)) = read_key(flow, read, request) else { continue };
            let counted = state.regions_of_flow(read.counted_flow(flow.name())).unwrap_or_default();
            // The lag is taken before the values, so it claims no batch that they lack.
            let lag_of = |member: u64| (member, self.windows_lag_ms(runtime, member));
            let lags: Vec<_> = placement.serving(counted).into_iter().map(lag_of).collect();
            let Some(parts) =
                runtime.windows().window_parts((&state, served), read, &key, as_of).await
            else {
                continue;
            };
            let WindowParts { value, is_partial, home, by_node, empty } = parts;
            let with_events = by_node.iter().map(|(node, _)| *node);
            let nodes: BTreeSet<u64> =
                lags.iter().map(|(node, _)| *node).chain(with_events).collect();
            let describe = |node_id: u64| NodeWindow {
                node_id,
                region: placement.region_of(node_id).map(str::to_owned),
                value: to_json(
                    by_node.iter().find(|it| it.0 == node_id).map_or(&empty, |it| &it.1).as_ref(),
                ),
                lag_ms: lags.iter().find(|it| it.0 == node_id).and_then(|it| it.1),
            };
            windows.push(KeyWindow {
                window: read.text.clone(),
                field,
                value: to_json(value.as_ref()),
                partial: is_partial,
                home,
                // Valkey does not keep the events of each node apart.
                nodes: nodes
                    .into_iter()
                    .filter(|_| !read.storage.in_valkey)
                    .map(describe)
                    .collect(),
            });
        }
        if windows.is_empty() {
            return Err(no_window(flow));
        }
        Ok(KeyWindows { flow: request.flow.clone(), node_id, as_of, windows })
    }
}

/// Returns the field with the currency if it selects a window's series, because the flow does not convert.
fn currency_in_key(window: &WindowRead) -> Option<u32> {
    let apart = window.money.as_ref().filter(|money| money.currencies().reporting.is_none());
    apart?.currency_field()
}

fn key_name(flow: &CompiledFlow, window: &WindowRead) -> String {
    let currency = currency_in_key(window).and_then(|slot| flow.schema().field(slot));
    let parts = window.grouping.parts().iter().map(|part| part.text.as_str());
    parts.chain(currency.map(|(name, _)| name)).collect::<Vec<_>>().join("+")
}

/// Returns the name of a window's key and the requested key as its value, if the key can have it. A key
/// of several parts is a list in JSON, and its name is `card+shop`.
fn read_key(
    flow: &CompiledFlow,
    window: &WindowRead,
    request: &WindowsRequest,
) -> Option<(String, Value)> {
    let name = key_name(flow, window);
    let parts = window.grouping.parts();
    let count = parts.len() + usize::from(currency_in_key(window).is_some());
    let texts: Vec<String> = match count {
        1 => vec![request.key.clone()],
        _ => serde_json::from_str(&request.key).ok()?,
    };
    let is_wanted =
        |wanted: &String| *wanted == name || flow.key_names(window) == [wanted.as_str()];
    if !request.field.as_ref().is_none_or(is_wanted) || texts.len() != count {
        return None;
    }

    let values = parts.iter().zip(&texts).map(|(part, text)| read_part(flow, part, text));
    let key = key_of(values)?;
    let Some(money) = &window.money else { return Some((name, key)) };

    let currency = money.currency_field().and_then(|slot| match &money.currencies().reporting {
        Some(code) => Some(Value::Text(code.as_str().into())),
        None => read_field(flow, slot, texts.last()?),
    });
    Some((name, money.key(key, currency.as_ref())))
}

/// Reads a part of a key. For `network(ip)`, the text may be an address or the network itself.
fn read_part(flow: &CompiledFlow, part: &KeyPart, text: &str) -> Option<Value> {
    let computed = match part.fields[..] {
        [_] => part.value(|slot| read_field(flow, slot, text)),
        _ => None,
    };
    if computed.is_some() || part.field().is_some() {
        return computed;
    }

    match part.field_type {
        FieldType::Int => text.parse().ok().map(Value::Int),
        FieldType::Bool => text.parse().ok().map(Value::Bool),
        _ => Some(Value::Text(text.into())),
    }
}

fn read_field(flow: &CompiledFlow, slot: u32, text: &str) -> Option<Value> {
    let (_, field) = flow.schema().field(slot)?;
    let read = |json: Json| read_value_as(field, &json, flow.schema().decimals()).ok();
    let value = read(text.into()).or_else(|| read(serde_json::from_str(text).ok()?))?;
    flow.schema().window_key(slot, value)
}

fn no_window(flow: &CompiledFlow) -> ClusterError {
    let fields: BTreeSet<String> = flow.windows().iter().map(|read| key_name(flow, read)).collect();
    let (name, fields) = (flow.name(), Vec::from_iter(fields).join(", "));
    let detail = if fields.is_empty() {
        format!("The flow {name} has no windows. Name a flow whose rules read one.")
    } else {
        format!("No window of the flow {name} can have this key. Give a value of one of: {fields}.")
    };
    ClusterError::new(Code::RequestInvalid, detail, false)
}

fn to_json(value: Option<&Value>) -> Json {
    serde_json::to_value(ShownValue::of(value, false)).unwrap_or_default()
}
