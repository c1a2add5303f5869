//! The report on what `init` has kept and why, for people and as JSON.

use indexmap::IndexMap;
use serde_json::{Map, Value as Json, json};
use verdict_config::cell::NumberUnit;
use verdict_history_files::design::{Candidate, Design, FieldDesign, Formula, Window};

use crate::output::Output;

/// Returns the fields that come from columns, with their positions.
fn columns(design: &Design) -> impl Iterator<Item = (usize, &FieldDesign)> {
    design.fields.iter().enumerate().filter(|(_, field)| field.computed.is_none())
}

/// Returns the fields that the flow has. Reports sum its first money, so no other precedes the main one.
pub(super) fn fields(design: &Design) -> Vec<usize> {
    let is_kept = |at: &usize| {
        let field = &design.fields[*at];
        !field.is_identity
            || field.is_contact()
            || design.currency == Some(*at)
            || design.kept().any(|it| it.fields.contains(at))
    };
    let mut kept: Vec<usize> = columns(design).map(|(at, _)| at).filter(is_kept).collect();
    kept.sort_by_key(|at| {
        design.fields[*at].unit == Some(NumberUnit::Money) && Some(*at) < design.money
    });
    kept
}

pub(super) fn texts(list: &Json) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Json::as_str).collect()
}

pub(super) fn is_input(design: &Design, field: usize) -> bool {
    design.kept().any(|it| it.formula == Formula::Field(field))
}

pub(super) fn is_key(design: &Design, field: usize) -> bool {
    let reads_field = |part: &usize| {
        design.fields[*part].computed.as_ref().map_or(*part, |computed| computed.field) == field
    };
    let has_key = |candidate: &Candidate| match &candidate.formula {
        Formula::Window(window) => window.key.iter().any(reads_field),
        Formula::Field(_) | Formula::Feature(_) => false,
    };
    design.unit == Some(field) || design.kept().any(has_key)
}

pub(super) fn windows_by_key(design: &Design) -> IndexMap<String, Vec<(&Candidate, &Window)>> {
    let mut groups: IndexMap<String, Vec<_>> = IndexMap::new();
    for candidate in design.kept() {
        if let Formula::Window(window) = &candidate.formula {
            let key = if window.key.is_empty() {
                "all decisions".to_owned()
            } else {
                design.key_texts(&window.key).join(" and ")
            };
            groups.entry(key).or_default().push((candidate, window));
        }
    }
    groups
}

fn left_out(design: &Design) -> Vec<(&str, &str)> {
    let kept = fields(design);
    let others = columns(design).filter(|(at, _)| !kept.contains(at));
    let others =
        others.map(|(_, it)| (it.column().unwrap_or(&it.name), "it only repeats who the unit is"));
    design.left_out.iter().map(|(column, cause)| (column.as_str(), *cause)).chain(others).collect()
}

/// Returns each key with its number of windows, and their estimated bytes.
fn costs(design: &Design) -> Vec<(String, usize, u64)> {
    let cost = |(key, windows): (String, Vec<(_, &Window)>)| {
        let bytes: f64 = windows.iter().map(|(_, window)| design.bytes_of(window)).sum();
        (key, windows.len(), (bytes as u64).next_multiple_of(100))
    };
    windows_by_key(design).into_iter().map(cost).collect()
}

/// Returns what is kept with the reason, the most helpful first.
fn reasons(design: &Design) -> Vec<(&Candidate, String)> {
    let reason = |it: &Candidate| match it.gain {
        Some(gain) if gain >= 0.002 => {
            format!("the loss rises by {:.1} % without it", 100.0 * gain)
        }
        _ if !it.is_input => "a feature reads it".to_owned(),
        _ if it.windows.is_empty() => "it costs no memory".to_owned(),
        _ => "it helps a little, or in most histories".to_owned(),
    };
    let mut kept: Vec<_> = design.kept().map(|it| (it, reason(it))).collect();
    kept.sort_by(|one, other| other.0.gain.unwrap_or(-1.0).total_cmp(&one.0.gain.unwrap_or(-1.0)));
    kept
}

pub(super) fn warn(design: &Design, output: &Output) {
    let mut by_cause: IndexMap<&str, Vec<String>> = IndexMap::new();
    for (column, cause) in left_out(design) {
        by_cause.entry(cause).or_default().push(format!("{column:?}"));
    }
    for (cause, columns) in by_cause {
        let subject = if columns.len() == 1 { "The column" } else { "Each of the columns" };
        output.warn(format!("{subject} {} is left out: {cause}.", columns.join(", ")));
    }

    for field in fields(design).into_iter().map(|at| &design.fields[at]) {
        if let Some(text) = field.absent_texts().first() {
            output.warn(format!(
                "In `{}`, texts such as {text:?} count as no value: its `absent` lists them.",
                field.name
            ));
        }
    }
    design.warnings.iter().for_each(|warning| output.warn(warning));
}

pub(super) fn to_json(design: &Design) -> Json {
    let kept = fields(design);
    let types =
        kept.iter().map(|at| &design.fields[*at]).map(|it| (it.name.clone(), json!(it.field_type)));
    let mut keys: Vec<usize> = kept.iter().copied().filter(|at| is_key(design, *at)).collect();
    keys.sort_by_key(|at| Some(*at) != design.unit);
    let costs = costs(design);
    let reasons = reasons(design)
        .into_iter()
        .map(|(it, why)| json!({ "name": it.name, "gain": it.gain, "why": why }));
    json!({
        "fields": types.collect::<Map<_, _>>(),
        "unit": design.names(design.unit.as_slice()).first(),
        "money": design.names(design.money.as_slice()).first(),
        "keys": design.names(&keys),
        "mature_after": design.mature_after,
        "windows": costs.iter().map(|(_, windows, _)| windows).sum::<usize>(),
        "features": design.kept().filter(|it| matches!(it.formula, Formula::Feature(_))).count(),
        "left_out": left_out(design).into_iter().collect::<IndexMap<_, _>>(),
        "proposed": design.candidates.len(),
        "judged_on": design.judged_on,
        "kept": reasons.collect::<Vec<_>>(),
        "key_bytes": costs.iter().map(|(key, _, bytes)| (key, bytes)).collect::<IndexMap<_, _>>(),
    })
}

fn name_in_rules(candidate: &Candidate) -> String {
    let prefix = match candidate.formula {
        Formula::Field(_) => "",
        Formula::Window(_) => "windows.",
        Formula::Feature(_) => "features.",
    };
    format!("{prefix}{}", candidate.name)
}

pub(super) fn print(design: &Design, output: &Output) {
    let row = |at: usize| {
        let field = &design.fields[at];
        let roles = [
            (design.unit == Some(at), "unit"),
            (design.unit != Some(at) && is_key(design, at), "key of windows"),
            (design.money == Some(at), "money"),
            (design.currency == Some(at), "currency"),
            (field.is_personal, "sensitive"),
            (field.unit == Some(NumberUnit::Percent), "percent as a fraction"),
            (field.unit == Some(NumberUnit::Seconds), "seconds"),
            (is_input(design, at), "input of the model"),
        ];
        let roles: Vec<&str> = roles.into_iter().filter(|(has, _)| *has).map(|it| it.1).collect();
        let name =
            field.column().map_or(field.name.clone(), |it| format!("{} ({it:?})", field.name));
        vec![name, field.field_type.as_str().to_owned(), roles.join(", ")]
    };
    output.table(&["field", "type", "role"], fields(design).into_iter().map(row).collect());
    let proposed = design.candidates.len();
    output.print(match design.judged_on {
        Some(positives) => {
            format!("Of {proposed} candidates, judged on {positives} later positives, these stay:")
        }
        None => {
            "There are too few positives to judge windows and features, so the usual ones stay:"
                .to_owned()
        }
    });
    output.table(
        &["name", "why"],
        reasons(design).into_iter().map(|(it, why)| vec![name_in_rules(it), why]).collect(),
    );
    let row = |(key, windows, bytes): (String, usize, u64)| {
        vec![key, windows.to_string(), format!("about {bytes}")]
    };
    output.table(
        &["key", "windows", "bytes on each node for one active value"],
        costs(design).into_iter().map(row).collect(),
    );
}
