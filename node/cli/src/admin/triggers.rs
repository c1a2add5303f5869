//! The command `verdict admin triggers`.

use verdict_api::{TRIGGERS, TriggerList};

use crate::CommandResult;
use crate::client::{Client, call_route};
use crate::output::{GOOD, Output, WARN, as_text};

/// Shows the state and the records of each model.
pub fn run(client: &mut dyn Client, output: &Output) -> CommandResult {
    call_route(client, TRIGGERS.call(&()))?.show(output, |list| show(&list, output))
}

fn show(list: &TriggerList, output: &Output) {
    if list.models.is_empty() {
        output.print("The leader has judged no model yet.");
    }
    for (model, state) in &list.models {
        let (style, advice) = if state.recommended {
            (WARN, "retraining is recommended")
        } else {
            (GOOD, "no recommendation")
        };
        output.print(format!("{model}: {}", output.styled(style, advice)));
        if let Some(obstacle) = state.held_by {
            let waiting: Vec<_> = state.waiting.iter().map(|trigger| trigger.as_str()).collect();
            output.print(format!(
                "Due, and held by {}: {}",
                as_text(&obstacle),
                waiting.join(", ")
            ));
        }
        let rows = state.records.iter().flat_map(|record| {
            record.reasons.iter().map(|it| {
                let version = format!("{:.12}", record.content_hash);
                vec![
                    record.number.to_string(),
                    record.at.to_string(),
                    version,
                    as_text(&it.trigger),
                    it.message.clone(),
                ]
            })
        });
        if !state.records.is_empty() {
            output.table(&["record", "time", "version", "trigger", "reason"], rows.collect());
        }
    }
    list.notes.iter().for_each(|note| output.warn(note));
}
