//! The parts of `verdict admin log` that read the chain: accesses, and `--verify`.

use std::io::BufReader;
use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_api::{
    AUDIT, AuditCheck, AuditCheckParameters, AuditFilter, AuditPage, CHECK_AUDIT, MemberAudit,
};
use verdict_config::Code;

use super::seal;
use crate::client::{Client, call_route};
use crate::output::{GOOD, HEAD, Output, as_text};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, data};

/// Returns whether the cluster has no chain yet, or the key may only read the history.
pub(super) fn is_unavailable(error: &str) -> bool {
    [Code::RouteNotFound, Code::OutOfScope].iter().any(|code| error.contains(code.as_str()))
}

/// Returns the newest accesses, newest first. Without `search`, only among the newest entries.
pub(super) fn accesses(
    client: &mut dyn Client,
    limit: u32,
    search: bool,
) -> Result<Vec<Json>, Failure> {
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let left = u64::from(limit).saturating_sub(found.len() as u64);
        let filter =
            AuditFilter { accesses: Some(search), limit: Some(left), cursor, bodies: Some(false) };
        let AuditPage { entries, next } = call_route(client, AUDIT.call(&filter))?.read()?;
        found.extend(entries.into_iter().filter(|entry| entry["kind"] == "access"));
        cursor = next;
        if !search || cursor.is_none() || found.len() >= limit as usize {
            return Ok(found);
        }
    }
}

pub(super) fn show_access(access: &Json, output: &Output) {
    let text = |field: &str| as_text(&access[field]);
    let address = access["address"].as_str().map(|address| format!(" from {address}"));
    output.print(format!(
        "{} {} by {}{}  {}",
        output.styled(HEAD, &text("op").replace('_', " ")),
        text("at"),
        output.styled(GOOD, &text("author")),
        address.unwrap_or_default(),
        text("name"),
    ));
}

/// Checks an exported file. It needs no node and no key.
pub fn verify_file(path: &Path, output: &Output) -> CommandResult {
    let failed = |error: std::io::Error| Failure::new(data::unreadable(path, &error));
    let file = std::fs::File::open(path).map_err(failed)?;
    let bar = output.progress(file.metadata().map_err(failed)?.len(), "verifying");
    let report = seal::check(BufReader::new(file), |bytes| bar.inc(bytes)).map_err(failed)?;
    bar.finish_and_clear();
    let seal::FileReport { entries, head, fault } = report;
    let line = fault.map(|_| entries + 1);
    if output.is_json() {
        let ok = fault.is_none();
        output.json(
            &json!({ "ok": ok, "entries": entries, "head": head, "line": line, "fault": fault }),
        );
    } else if let Some((line, fault)) = line.zip(fault) {
        output.print(format!("{}:{line}: {fault}. Export the audit again.", path.display()));
    } else {
        let chain = head.map_or("It has no chain".to_owned(), |head| format!("Its head is {head}"));
        output.print(format!("{} is intact: {entries} entries. {chain}.", path.display()));
    }
    Ok(if fault.is_some() { EXIT_FAULTS } else { EXIT_OK })
}

/// Checks the files of every member that responds, and compares their heads.
pub(super) fn verify_cluster(client: &mut dyn Client, output: &Output) -> CommandResult {
    let mut page = |before| -> Result<AuditCheck, Failure> {
        call_route(client, CHECK_AUDIT.call(&AuditCheckParameters { before }))?.read()
    };
    let mut all = page(None)?;
    let entries = all.end.saturating_sub(all.first);
    let bar = output.progress(entries, "verifying");
    while let Some(before) = all.next {
        bar.set_position(all.end.saturating_sub(before));
        let older = page(Some(before))?;
        all.next = older.next;
        for found in older.members {
            if let Some(member) = all.members.iter_mut().find(|it| it.node_id == found.node_id) {
                member.faults.extend(found.faults);
                member.not_checked = member.not_checked.take().or(found.not_checked);
            }
        }
    }
    bar.finish_and_clear();
    let AuditCheck { first, end, head, members, .. } = all;
    let differs = |member: &MemberAudit| member.head.as_ref().is_some_and(|own| *own != head);
    let ok = members.iter().all(|member| member.faults.is_empty() && !differs(member));
    for MemberAudit { node_id, not_checked, .. } in &members {
        if let Some(reason) = not_checked {
            output.warn(format!("node {node_id} is not checked: {reason}"));
        }
    }
    let status = if ok { EXIT_OK } else { EXIT_FAULTS };
    if output.is_json() {
        output.json(&json!({
            "ok": ok, "entries": entries, "first": first, "end": end, "head": head, "members": members,
        }));
        return Ok(status);
    }
    let mut rows = Vec::new();
    for member in &members {
        let chain = match (&member.not_checked, &member.head) {
            (Some(_), _) => "not checked",
            (None, None) => "behind",
            _ if differs(member) => "differs",
            _ => "equal",
        };
        let row = |files| vec![member.node_id.to_string(), chain.to_owned(), files];
        if member.faults.is_empty() {
            rows.push(row(if member.not_checked.is_some() { "" } else { "intact" }.to_owned()));
        }
        for fault in &member.faults {
            rows.push(row(format!("{}, entry {}: {}", fault.file, fault.position, fault.problem)));
        }
    }
    output.table(&["node", "head", "files"], rows);
    output.print(format!("The audit has {entries} entries. Its head is {head}."));
    if members.iter().any(|member| !member.faults.is_empty()) {
        output.print("Move a corrupted file away: its node then gets it again.");
    }
    Ok(status)
}
