//! Messages of a synchronisation: changes as lines, faults with their files.

use verdict_actors::RuntimeError;
use verdict_config::catalogue::CatalogueText;
use verdict_config::{Fault, Faults};
use verdict_consensus::{Catalogue, Change, Op, split_fault_path};

pub(super) fn describe_change(change: &Change, catalogue: &Catalogue) -> String {
    let known = change.object().is_ok_and(|id| catalogue.get(&id).is_some());
    let sign = match (change.op, known) {
        (Op::Delete, _) => '-',
        (Op::Put, true) | (Op::Patch, _) => '~',
        (Op::Put, false) => '+',
    };
    format!("{sign} {} {}", change.kind, change.name)
}

/// Returns the faults of a rejected proposal with file, line and column.
pub(super) fn located_faults(
    text: &CatalogueText,
    changes: &[Change],
    error: &RuntimeError,
) -> Faults {
    let faults = error.faults();
    if faults.is_empty() {
        return vec![Fault::new(error.code(), "", error.to_string())];
    }
    faults.into_iter().map(|fault| locate_fault(text, changes, fault)).collect()
}

/// Locates a fault in its file.
pub(super) fn locate_fault(text: &CatalogueText, changes: &[Change], fault: Fault) -> Fault {
    match split_fault_path(&fault.path, changes, |id| text.objects.contains_key(id)) {
        Some((id, path)) => text.locate(&id, Fault { path, ..fault }),
        None => fault,
    }
}
