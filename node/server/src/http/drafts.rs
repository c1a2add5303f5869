//! The route `/v1/checks`: from the texts of a draft to its faults, or to its change set.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use verdict_actors::{Proposal, RuntimeError};
use verdict_api::{self as api, DraftCheck, DraftObject, DraftRemark, Operation};
use verdict_cluster::keys::Reader;
use verdict_compiler::CheckReport;
use verdict_compiler::acceptance::HARMS;
use verdict_config::accepted::add_to_reason;
use verdict_config::catalogue::{CatalogueText, are_equivalent, file_path, read_files};
use verdict_config::kinds::{FileFormat, Ownership};
use verdict_config::{Code, Fault, ObjectId, ObjectKind, ObjectName};
use verdict_consensus::experiments::Intent;
use verdict_consensus::sources::put_source;
use verdict_consensus::{Catalogue, Change, ChangeSet, split_fault_path};
use verdict_supervision::spawn;

use super::changes::{FINDINGS_MAX, into_change, operation, parse_value};
use super::files::file_revision;
use super::problem::Problem;
use super::runtime_errors::problem_of;
use super::{Handled, Incoming, SharedServices, caller, json};

const OBJECTS_MAX: usize = 100;

/// A draft whose texts are read.
#[derive(Default)]
struct Draft {
    /// The parsed text of each object that has one.
    texts: BTreeMap<ObjectId, CatalogueText>,
    /// A change for every object, so that an unchanged one gets its findings too.
    checked: Vec<Change>,
    result: DraftCheck,
}

fn remark(object: Option<&ObjectId>, code: &str, fault: Fault) -> DraftRemark {
    let Fault { path, message, line, column, .. } = fault;
    DraftRemark { object: object.map(Into::into), code: code.into(), path, message, line, column }
}

/// Converts a change of the log to a change of a request.
fn into_request(change: Change) -> api::ObjectChange {
    let Change { kind, name, op, expected_revision, body, .. } = change;
    let body = body.and_then(|body| serde_json::from_slice(&body).ok());
    api::ObjectChange { kind, name, op: operation(op), expected_revision, body }
}

impl Draft {
    fn add(&mut self, catalogue: &Catalogue, object: DraftObject, flags_strict: bool) {
        let DraftObject { kind, name, text, body, revision } = object;
        let id = match ObjectName::new(kind, &name) {
            Ok(name) => ObjectId { kind, name },
            Err(fault) => return self.add_fault(None, fault),
        };
        if revision.is_some_and(|revision| revision != file_revision(catalogue, &id)) {
            self.result.conflicts.push((&id).into());
        }
        let change = match (&text, body) {
            (Some(text), None) => match self.read_text(catalogue, &id, text) {
                Ok(change) => change,
                Err(faults) => {
                    return faults.into_iter().for_each(|it| self.add_fault(Some(&id), it));
                }
            },
            (None, body) => {
                let op = if body.is_some() { Operation::Put } else { Operation::Delete };
                let change = api::ObjectChange { kind, name, op, expected_revision: None, body };
                into_change(change, flags_strict)
            }
            (Some(_), Some(_)) => {
                let fault = Fault::new(Code::InvalidValue, "", "send a text or a body, not both");
                return self.add_fault(Some(&id), fault);
            }
        };
        let present = catalogue.get(&id);
        let wanted = change.body.as_ref().and_then(|body| serde_json::from_slice(body).ok());
        let values = present.and_then(|present| present.json().ok()).zip(wanted);
        if !values.is_some_and(|(present, wanted)| are_equivalent(&id, &present, &wanted)) {
            let expected = present.map_or(0, |present| present.revision);
            self.result.changes.push(into_request(change.clone().expecting(expected)));
        }
        let is_new = |text: &String| catalogue.text_of(&id).as_ref() != Some(text);
        let text = text.filter(is_new);
        if let Some(source) = text.and_then(|text| put_source(&id, &text)) {
            let expected = catalogue.source_of(&id).map_or(0, |source| source.revision);
            self.result.changes.push(into_request(source.expecting(expected)));
        }
        self.checked.push(change);
    }

    fn read_text(
        &mut self,
        catalogue: &Catalogue,
        id: &ObjectId,
        text: &str,
    ) -> Result<Change, Vec<Fault>> {
        let no_file = || vec![Fault::new(Code::InvalidValue, "", format!("send {id} as a body"))];
        let format = id.object_type().properties().file.map(|file| file.format);
        let path = file_path(id).filter(|_| format != Some(FileFormat::ModelFolder));
        let read = read_files(&[(path.ok_or_else(no_file)?, text.as_bytes().to_vec())].into())?;
        let mut body = read.objects.get(id).ok_or_else(no_file)?.body.clone();
        // A CSV file has no place for the owner, who must not get lost.
        let present = catalogue.get(id).and_then(|present| present.json().ok());
        if let Some((keys, present)) = body.as_object_mut().zip(present)
            && format.is_some_and(FileFormat::has_ownership_file)
        {
            let owned = |key: &str| Some((key.to_owned(), present.get(key)?.clone()));
            keys.extend(Ownership::FILE_KEYS.into_iter().filter_map(owned));
        }
        let remarks = read.remarks.iter().map(|it| remark(Some(id), "file", it.clone()));
        self.result.findings.extend(remarks);
        self.texts.insert(id.clone(), read);
        Ok(Change::put(id.kind, id.name.as_str(), body.to_string()))
    }

    fn locate(&self, id: &ObjectId, fault: Fault) -> Fault {
        self.texts.get(id).into_iter().fold(fault, |fault, text| text.locate(id, fault))
    }

    fn add_fault(&mut self, id: Option<&ObjectId>, fault: Fault) {
        let fault = id.into_iter().fold(fault, |fault, id| self.locate(id, fault));
        self.result.faults.push(remark(id, fault.code.as_str(), fault));
    }

    fn add_rejection(&mut self, catalogue: &Catalogue, changes: &[Change], error: &RuntimeError) {
        let faults = error.faults();
        if faults.is_empty() {
            self.add_fault(None, Fault::new(error.code(), "", error.to_string()));
        }
        for fault in faults {
            let exists = |id: &ObjectId| catalogue.get(id).is_some() || self.has(id);
            match split_fault_path(&fault.path, changes, exists) {
                Some((id, path)) => self.add_fault(Some(&id), Fault { path, ..fault }),
                None => self.add_fault(None, fault),
            }
        }
        if let RuntimeError::Check(report) = error {
            self.add_report(report);
        }
    }

    fn has(&self, id: &ObjectId) -> bool {
        self.checked.iter().any(|change| change.kind == id.kind && change.name == id.name.as_str())
    }

    fn add_report(&mut self, report: &CheckReport) {
        let mut findings: Vec<_> = report.introduced.iter().chain(&report.findings).collect();
        findings.sort_by_key(|finding| !self.has(&finding.object));
        for finding in findings.into_iter().take(FINDINGS_MAX) {
            let fault = Fault::new(Code::InvalidValue, &finding.path, finding.message.as_str());
            let fault = self.locate(&finding.object, fault);
            self.result.findings.push(remark(Some(&finding.object), &finding.kind, fault));
        }
        let harms = report.introduced.iter().filter(|finding| finding.is_harm());
        let harms: BTreeSet<String> = harms.map(|finding| finding.kind.clone()).collect();
        self.result.harms = harms.into_iter().collect();
        self.result.tests_run = report.tests_run() as u64;
        self.result.untested = report.never_hit();
    }
}

/// Checks a draft, and returns its change set.
pub(super) async fn post_check(
    State(services): SharedServices,
    request: Incoming<(), api::DraftRequest>,
) -> Handled<DraftCheck> {
    let caller = caller(&request)?;
    let author = caller.author();
    let api::DraftRequest { objects } = parse_value(&services, request).await?;
    if !(1..=OBJECTS_MAX).contains(&objects.len()) {
        let detail = format!("A draft has 1 to {OBJECTS_MAX} objects.");
        return Err(Problem::new(Code::RequestInvalid, detail));
    }
    let (catalogue, flags_strict) = (services.runtime.log().catalogue(), services.flags_strict);
    let reading = spawn::blocking("draft", move || {
        let mut draft = Draft::default();
        objects.into_iter().for_each(|object| draft.add(&catalogue, object, flags_strict));
        (draft, catalogue)
    });
    let (mut draft, catalogue) = reading.await.map_err(|_| Problem::of(Code::Internal))?;
    let reader = caller.reader(&catalogue);
    reader.require_trial(&draft.checked)?;
    if draft.result.faults.is_empty() {
        let (changes, mut sent) = (services.runtime.changes(), draft.checked.clone());
        // The editor needs the changes also to accept their harms, which the result names.
        let why = add_to_reason("a check", HARMS);
        let set = ChangeSet::new(ulid::Ulid::generate().to_string(), why, sent.clone());
        let checking = async {
            let (change_set, _) = changes.plan(Intent::Changes(set)).await?;
            sent.clone_from(&change_set.changes);
            changes.dry_run(&Proposal { change_set, author }).await
        };
        match checking.await {
            Ok((_, report)) => draft.add_report(&report),
            Err(error) if error.is_retryable() => return Err(problem_of(&error)),
            Err(error) => draft.add_rejection(&catalogue, &sent, &error),
        }
    }
    if !draft.result.faults.is_empty() || !draft.result.conflicts.is_empty() {
        draft.result.changes.clear();
    }
    hide_unreadable(&mut draft.result, &reader);
    json(&draft.result)
}

/// Removes what a check says about objects that the caller may not read. Their faults still refuse it.
fn hide_unreadable(check: &mut DraftCheck, reader: &Reader<'_>) {
    let is_hidden = |remark: &DraftRemark| {
        remark.object.as_ref().is_some_and(|object| reader.hides(object.kind, &object.name))
    };
    check.findings.retain(|finding| !is_hidden(finding));
    for fault in check.faults.iter_mut().filter(|fault| is_hidden(fault)) {
        "the change breaks this object, which the key may not read".clone_into(&mut fault.message);
    }

    check.untested.retain(|rule| {
        rule.split_once('/').is_none_or(|(set, _)| !reader.hides(ObjectKind::RuleSet, set))
    });
}
