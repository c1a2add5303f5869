//! The file of a unit as text.

use verdict_api::{FileHit, HitState, KnownValue, UnitFile, UnitStatus};

use crate::output::{HEAD, Output};

/// Prints each hit with its state, and with the `PARTY:ENTRY` that dismisses it.
pub(crate) fn show_file_hits(hits: &[FileHit], output: &Output) {
    for FileHit { hit, state, case, refused, current, name, comparison } in hits {
        let state = match state {
            HitState::Open => "open",
            HitState::Dismissed => "dismissed",
            HitState::Confirmed => "confirmed",
        };
        let carrier = match case {
            Some(case) => format!("case {case}"),
            None if *refused => "refused".to_owned(),
            None => "no case yet".to_owned(),
        };
        let age = if *current { "" } else { ", no longer current" };
        let name = name.as_deref().unwrap_or("?");
        output.line(format!(
            "{state} ({carrier}{age})  {}:{}  {name:?} of {} in {}  id {}",
            hit.party, hit.entry_id, hit.field, hit.list, hit.id
        ));

        if *current && hit.entry_id == "name_script" {
            output.print("       Later editions cannot be compared with this name: send its Latin spelling too.");
        }

        let Some(found) = comparison else { continue };
        output.line(format!("       entry: {:?}, score {:.3}", found.entry, found.score));
        for (detail, text) in &found.details {
            output.line(format!("       {detail}: {text}"));
        }
        output.line(format!("       {}", found.explanation));
    }
}

fn show_values(values: &[KnownValue], output: &Output) {
    for KnownValue { field, value, decision_id, at } in values {
        output.line(format!("{field}, from {decision_id} at {at}:"));
        for item in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            output.line(format!("  {item}"));
        }
    }
}

pub(super) fn show_file(file: &UnitFile, output: &Output) {
    let heading = |text: &str| output.print(format!("\n{}", output.styled(HEAD, text)));
    let status = match file.status {
        UnitStatus::Terminated => "terminated",
        UnitStatus::InReview => "in review",
        UnitStatus::Ended => "ended",
        UnitStatus::Refused => "refused",
        UnitStatus::Active => "active",
    };
    let monitored = if file.monitored { "monitored" } else { "not monitored" };
    output.line(format!("{} in {}: {status}, {monitored}", file.unit, file.flow));

    if let Some(termination) = &file.termination {
        output.line(format!(
            "terminated by {} at {}: {}",
            termination.by, termination.at, termination.reason
        ));
        if let Some(end) = &termination.reinstated {
            output.line(format!("reinstated by {} at {}: {}", end.by, end.at, end.reason));
        }
    }
    if !file.cases.is_empty() {
        let numbers: Vec<String> = file.cases.iter().map(u64::to_string).collect();
        output.line(format!("cases: {}", numbers.join(", ")));
    }

    heading("Last known parties");
    show_values(&file.parties, output);

    heading("Links");
    show_values(&file.links, output);
    for link in &file.linked {
        let mut units: Vec<&str> = link.units.iter().map(|other| other.unit.as_str()).collect();
        units.extend(link.more.then_some("perhaps others"));
        let shared = &link.shared;
        output.line(format!("shares {} {} with {}", shared.field, shared.value, units.join(", ")));
    }

    heading(&format!("{} hit(s)", file.hits.len()));
    show_file_hits(&file.hits, output);
    file.missing.iter().for_each(|what| output.warn(format!("missing: {what}")));
}
