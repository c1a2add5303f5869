//! The events `draft.waiting`, which are the difference between two sets of waiting drafts. Pure.

use std::collections::BTreeMap;

use verdict_api::{DraftEvent, DraftState, DraftView, ObjectReference};
use verdict_config::settings::WebhookEvent;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::guards::is_open;
use verdict_consensus::{Catalogue, ContentHash};

use super::{Batch, Event, Left};
use crate::case_book::feeds::{Position, WaitingDraft};
use crate::drafts::view;

/// Returns the events of the waits that are known and not sent. A new wait only becomes known.
pub(super) fn read(
    catalogue: &Catalogue,
    mut known: BTreeMap<String, WaitingDraft>,
    now: TimestampMs,
) -> Batch {
    let (mut events, mut waiting, mut left) = (Vec::new(), BTreeMap::new(), Left::Nothing);
    for object in catalogue.of_kind(ObjectKind::ChangeDraft).filter(|object| is_open(object)) {
        let Ok(draft) = object.parse() else { continue };
        let found = view(catalogue, object.id.name.as_str(), (object.revision, draft));
        if found.state != DraftState::Waiting {
            continue;
        }
        let content = found.draft.content.clone();
        let before = known.remove(&found.name).filter(|wait| wait.content == content);
        match &before {
            Some(wait) if wait.is_sent => {}
            Some(wait) => events.extend(to_event(&found, wait.since)),
            None => left = Left::More,
        }
        let since = before.as_ref().map_or(now, |wait| wait.since);
        waiting.insert(found.name, WaitingDraft { content, since, is_sent: before.is_some() });
    }
    Batch { events, next: Position::Drafts(waiting), left, has_gap: false }
}

/// Returns the event. It leaves out the reason and the values, which may name a person or a card.
fn to_event(found: &DraftView, since: TimestampMs) -> Option<Event> {
    let DraftView { name, draft, needs, .. } = found;
    let changes = draft.changes.iter();
    let objects = changes.map(|it| ObjectReference { kind: it.kind, name: it.name.clone() });
    let data = DraftEvent {
        name: name.clone(),
        content: draft.content.clone(),
        authors: draft.authors.clone(),
        needs: (*needs)?,
        objects: objects.collect(),
    };
    let hash = ContentHash::of(format!("{name} {}", draft.content).as_bytes());
    let id = format!("draft-{}-{}", since.0, hex::encode(&hash.0[..8]));
    Some(Event::new(id, WebhookEvent::DraftWaiting, since, data))
}
