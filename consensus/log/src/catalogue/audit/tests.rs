use verdict_config::ObjectKind;

use super::super::{decode_snapshot, encode_snapshot};
use super::*;
use crate::command::{Author, Change, ChangeSet, Command, Propose};
use crate::validate::NoValidation;

fn change(catalogue: &Catalogue, number: u64) -> Catalogue {
    let put = Change::put(ObjectKind::Setting, "s", number.to_string());
    let change_set = ChangeSet::new(format!("r{number}"), "a \"test\"", vec![put]);
    let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_500) };
    crate::apply(catalogue, &Command::Propose(propose), number, &NoValidation).unwrap().catalogue
}

fn accesses(ids: &[&str]) -> AuditCommand {
    let access = |id: &&str| ReportedAccess {
        id: (*id).to_owned(),
        at: TimestampMs(2_000),
        author: "bob".to_owned(),
        address: None,
        op: "export".to_owned(),
        subject: "records".to_owned(),
    };
    AuditCommand::Accesses(2, ids.iter().map(access).collect())
}

fn entries(catalogue: &Catalogue) -> Vec<Entry> {
    let lines = catalogue.audit().unwrap().lines(0..100);
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn the_chain_takes_in_the_history_and_outlasts_it() {
    let mut catalogue = change(&change(&Catalogue::default(), 1), 2);
    let limits = Limits { history_entries_max: 2, ..Limits::default() };
    catalogue.apply_audit(AuditCommand::Limits(limits), 3);
    let mut restored = decode_snapshot(&encode_snapshot(&catalogue).unwrap()).unwrap();
    for number in 3..=6 {
        (catalogue, restored) = (change(&catalogue, number), change(&restored, number));
    }
    assert_eq!(catalogue, restored);
    assert_eq!(catalogue.history_len(), 2);
    let mut head = ContentHash::default();
    for (revision, entry) in (1..).zip(entries(&catalogue)) {
        assert_eq!((entry.previous, entry.to_change().unwrap().head.revision), (head, revision));
        head = entry.into_line().1;
    }
    let chain = catalogue.audit().unwrap();
    assert_eq!((chain.end, chain.head), (6, head));

    // Only entries that are in files can expire, and the chain goes on after a restore.
    catalogue.apply_audit(AuditCommand::Stored(4), 7);
    catalogue.apply_audit(AuditCommand::Expired(5), 8);
    catalogue.skip_revisions_after_restore();
    let catalogue = change(&decode_snapshot(&encode_snapshot(&catalogue).unwrap()).unwrap(), 9);
    let chain = catalogue.audit().unwrap();
    assert_eq!((chain.first, chain.stored(), chain.head_at(6)), (4, 4, Some(head)));
    let revisions: Vec<u64> = entries(&catalogue).iter().map(|entry| entry.revision).collect();
    assert_eq!(revisions, [5, 6, 1_000_000]);
}

#[test]
fn an_access_counts_once_and_makes_no_revision() {
    let before = change(&Catalogue::default(), 1);
    let mut catalogue = before.clone();
    for report in [&["a"][..], &["a"], &["a", "b"], &["c"]] {
        catalogue.apply_audit(accesses(report), 2);
    }
    let ids: Vec<String> = entries(&catalogue).into_iter().map(|entry| entry.request_id).collect();
    assert_eq!(ids, ["r1", "a", "b", "c"]);
    assert_eq!(
        (catalogue.state_hash(), &catalogue.history),
        (before.state_hash(), &before.history)
    );
}

#[test]
fn a_line_keeps_its_form_and_shows_every_flipped_bit() {
    let mut catalogue = change(&Catalogue::default(), 1);
    catalogue.apply_audit(AuditCommand::Stored(0), 2);
    let line = catalogue.audit().unwrap().lines(0..1);
    let (zeros, value) = (ContentHash::default(), ContentHash::of(b"1"));
    let hashed = format!(
        concat!(
            r#"{{"previous":"{}","position":0,"revision":1,"part":0,"log_index":1,"request_id":"r1","#,
            r#""at":"1970-01-01T00:00:01.5Z","author":"ann","address":null,"why":"a \"test\"","#,
            r#""kind":"setting","name":"s","op":"put","before":null,"#,
            r#""after":{{"revision":1,"hash":"{}","bytes":1}},"evidence":[],"restores":null"#,
        ),
        zeros, value
    );
    let hash = ContentHash::of(hashed.as_bytes());
    assert_eq!(line, format!("{hashed},\"hash\":\"{hash}\"}}\n"));
    assert_eq!(links(line.as_bytes()), Some((zeros, hash)));
    for bit in 0..8 * line.len() {
        let mut flipped = line.clone().into_bytes();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(links(&flipped), None, "bit {bit}");
    }
}
