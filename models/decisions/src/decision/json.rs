//! The JSON of a response, from prepared pieces.
//!
//! Names of fields are most of a response, and serde_json looks at each of their bytes for an escape.
//! The result here is that of `Serialize`, which still writes numbers and the rarer parts.

use std::sync::Arc;

use serde::Serialize;
use serde_json::Result;
use verdict_config::definition::Outcome;

use super::time::write_time;
use super::{Decision, Evidence, ModelReport, Reason, Risk, RulesReport, WindowsReport};
use crate::canonical::write_text;

/// A part of a response.
pub trait WriteJson {
    /// Appends the JSON.
    fn write_json(&self, out: &mut Vec<u8>) -> Result<()>;
}

fn plain(value: &impl Serialize, out: &mut Vec<u8>) -> Result<()> {
    serde_json::to_writer(out, value)
}

fn nested(value: &impl WriteJson, out: &mut Vec<u8>) -> Result<()> {
    value.write_json(out)
}

/// Implements [`WriteJson`] for a struct. A field that the list lacks is an error of the compiler.
macro_rules! object {
    ($name:ident {
        $first:ident: $write_first:ident
        $(, $field:ident: $write:ident)* $(; $optional:ident: $is_absent:ident)*
    }) => {
        impl WriteJson for $name {
            fn write_json(&self, out: &mut Vec<u8>) -> Result<()> {
                let Self { $first, $($field,)* $($optional,)* } = self;
                out.extend_from_slice(concat!("{\"", stringify!($first), "\":").as_bytes());
                $write_first($first, out)?;
                $(
                    out.extend_from_slice(concat!(",\"", stringify!($field), "\":").as_bytes());
                    $write($field, out)?;
                )*
                $(
                    let is_absent = $optional.$is_absent();
                    if !is_absent {
                        let key = concat!(",\"", stringify!($optional), "\":");
                        out.extend_from_slice(key.as_bytes());
                        plain($optional, out)?;
                    }
                )*
                out.push(b'}');
                Ok(())
            }
        }
    };
}

object!(Decision {
    decision_id: nested, flow: nested, outcome: nested, classification: plain, risk: nested,
    reasons: nested, principal_reasons: plain, abstained: plain, experiment: plain,
    exposures: plain, flags: plain, rules: nested, models: nested, shadow: plain, missing: nested,
    as_of: write_time, test: plain, request_id: nested, revision: plain, stale: plain, degraded: nested,
    cost_units: plain, took_us: plain, windows: nested; control_group: is_none;
    ignored_fields: is_empty; repaired_fields: is_empty; imported: is_none; enforced: is_none;
    shadow_outcome: is_none
});
object! { Risk { score: plain, level: plain, categories: plain, source: plain } }
object! { Reason {
    code: nested, source: nested, points: plain, outcome: nested, unknown: plain, evidence: nested
} }
object! { RulesReport {
    set: nested, sets: nested, hits: nested, unknown: plain, unknown_others: plain, snoozed: nested,
    suppressed: nested, truncated: plain
} }
object! { ModelReport {
    stage: nested, model: nested, role: plain, score: plain, label: nested, points: plain,
    failure: plain, detail: nested
} }
object! { WindowsReport { lag_ms: plain, partial: plain } }

impl WriteJson for Evidence {
    fn write_json(&self, out: &mut Vec<u8>) -> Result<()> {
        match self {
            Self::Values { values, also } if also.is_empty() => {
                out.extend_from_slice(br#"{"kind":"values","values":{"#);
                for (name, value) in &values.0 {
                    write_text(out, name);
                    out.push(b':');
                    plain(value, out)?;
                    out.push(b',');
                }
                out.pop_if(|last| *last == b',');
                out.extend_from_slice(br#"},"also":[]}"#);
                Ok(())
            }
            Self::Model { score, also } if also.is_empty() => {
                out.extend_from_slice(br#"{"kind":"model","score":"#);
                plain(score, out)?;
                out.extend_from_slice(br#","also":[]}"#);
                Ok(())
            }
            other => plain(other, out),
        }
    }
}

impl WriteJson for Arc<str> {
    fn write_json(&self, out: &mut Vec<u8>) -> Result<()> {
        write_text(out, self);
        Ok(())
    }
}

impl WriteJson for Outcome {
    fn write_json(&self, out: &mut Vec<u8>) -> Result<()> {
        out.push(b'"');
        out.extend_from_slice(self.as_str().as_bytes());
        out.push(b'"');
        Ok(())
    }
}

impl<T: WriteJson> WriteJson for Option<T> {
    fn write_json(&self, out: &mut Vec<u8>) -> Result<()> {
        match self {
            Some(value) => value.write_json(out),
            None => plain(&(), out),
        }
    }
}

impl<T: WriteJson> WriteJson for Vec<T> {
    fn write_json(&self, out: &mut Vec<u8>) -> Result<()> {
        out.push(b'[');
        for (position, item) in self.iter().enumerate() {
            if position > 0 {
                out.push(b',');
            }
            item.write_json(out)?;
        }
        out.push(b']');
        Ok(())
    }
}
