//! The check of new entries in lists of e-mail addresses and domains.
//!
//! People paste `Joe <joe@example.com>`, which blocks nobody. Its hash would hide that mistake for ever.

use verdict_compiler::ListReaders;
use verdict_config::definition::ListPatch;
use verdict_config::matching::{self, Subject};
use verdict_config::{Fault, NormalForm};
use verdict_consensus::{Change, Op};

use super::refuse;

/// Returns the fault of the first such entry that a patch adds. It does not repeat the value.
pub(super) fn find_mistake(change: &Change, readers: &ListReaders) -> Option<Fault> {
    if change.op != Op::Patch || !has_addresses(&change.name, readers) {
        return None;
    }

    let patch = ListPatch::read(change.body.as_deref()?).ok()?;
    patch.add.iter().enumerate().find_map(|(at, entry)| {
        let message = format!("the entry can never match: {}", describe_mistake(&entry.value)?);
        Some(refuse(format!("add[{at}].value"), &message))
    })
}

/// Returns whether rules compare a list only with e-mail addresses and domains.
fn has_addresses(list: &str, readers: &ListReaders) -> bool {
    let are_named_so = |field: &str| {
        let names = format!("{field} {list}").to_lowercase();
        let is_web = ["url", "site", "link", "refer"].iter().any(|word| names.contains(word));
        !is_web && Subject::from_names(&[field, list]) == Subject::Domain
    };

    if readers.needs_texts {
        return false;
    }
    if readers.fields.is_empty() {
        return are_named_so("");
    }
    readers.fields.iter().all(|field| match field.form {
        Some(form) => form == NormalForm::Email,
        None => are_named_so(&field.name),
    })
}

fn describe_mistake(value: &str) -> Option<&'static str> {
    let value = value.trim().to_lowercase();
    let is_domain = |text: &str| !matching::is_single(text, Subject::Domain);
    let parts = value.split([',', ';', ' ', '\t', '\n']).filter(|part| !part.is_empty());
    let named = parts.clone().filter(|part| part.contains('@') || is_domain(part)).count();
    let has_address = value.contains('@');

    if value.contains("://") || value.split_once('/').is_some_and(|(host, _)| is_domain(host)) {
        Some("it is a URL: write only its domain, such as `example.com`")
    } else if named > 1 || value.matches('@').count() > 1 {
        Some("it joins several addresses or domains: add each as a value of its own")
    } else if has_address
        && (value.starts_with("mailto:")
            || value.contains(['<', '>', ',', ';'])
            || parts.count() > 1)
    {
        Some("write only the address, such as `joe@example.com`, without a name or `mailto:`")
    } else {
        None
    }
}
