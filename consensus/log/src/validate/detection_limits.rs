//! The gate for keys of suites, learning objects and records that programs before cluster version 11 refuse.

use serde_json::Value as Json;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectType};

use crate::catalogue::Catalogue;

/// The first cluster version without this gate.
const DETECTION_SINCE: u16 = 11;
const KEYS: [&str; 2] = ["detection", "average_precision_gain_min"];

/// Rejects the keys until the cluster has the version.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    if next.version() >= DETECTION_SINCE {
        return Faults::new();
    }
    let fault = |(position, id): (usize, &ObjectId)| {
        let has_limits = matches!(id.object_type(), ObjectType::Suite | ObjectType::Learning);
        let is_flow = id.kind == verdict_config::ObjectKind::Flow;
        let body =
            serde_json::from_slice(&next.get(id).filter(|_| has_limits || is_flow)?.body).ok()?;
        let key = if is_flow { find_record_key(&body) } else { find_new_key(&body) }?;
        let message = format!(
            "`{key}` needs version {DETECTION_SINCE} of the cluster, which has version {}: upgrade \
             every node first",
            next.version()
        );
        Some(Fault::new(Code::UnknownKey, format!("changes[{position}].body"), message))
    };
    touched.iter().enumerate().filter_map(fault).collect()
}

fn find_record_key(flow: &Json) -> Option<&'static str> {
    let mut fields = flow["fields"].as_object().into_iter().flatten();
    let indexed = fields.any(|(_, field)| field.get("indexed").is_some()).then_some("indexed");
    indexed.or(flow["record"].is_object().then_some("record.mode"))
}

fn find_new_key(body: &Json) -> Option<&'static str> {
    let slices = body["slices"].as_array().into_iter().flatten().map(|slice| &slice["quality"]);
    let mut limits = slices.chain([&body["quality"], &body["gates"]]);
    let limit = limits.find_map(|limits| KEYS.into_iter().find(|key| limits.get(key).is_some()));
    limit.or_else(|| body["data"].get("imported").map(|_| "data.imported"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_keys_are_found_among_limits_only() {
        for (body, expected) in [
            (json!({"quality": {"detection": {}}}), Some(KEYS[0])),
            (json!({"slices": [{"quality": {"detection": null}}]}), Some(KEYS[0])),
            (json!({"gates": {"average_precision_gain_min": 0}}), Some(KEYS[1])),
            (json!({"data": {"imported": false}}), Some("data.imported")),
            (json!({"quality": {"auc_min": 0.5}, "pins": {"detection": "00"}}), None),
        ] {
            assert_eq!(find_new_key(&body), expected, "{body}");
        }
    }
}
