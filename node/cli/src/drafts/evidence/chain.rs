//! The links from a draft to its rollback in the audit, and the check of a file with them. Pure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use verdict_config::FromText;
use verdict_config::definition::{ChangeDraft, DraftApproval, DraftedChange};
use verdict_consensus::ContentHash;
use verdict_consensus::audit::{ACCESS_KIND, Entry, links};
use verdict_consensus::guards::content_of;

pub(super) const FORMAT: &str = "verdict-evidence-1";
const DRAFT: &str = "draft";

/// An exported file. Its texts have the bytes that the hashes cover.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EvidenceFile {
    pub format: String,
    pub revision: u64,
    /// The draft as it was published.
    pub draft: Option<String>,
    /// The lines of the audit from the first step to the last, without a gap.
    pub audit: Vec<String>,
}

/// A change set of the chain.
#[derive(Serialize)]
pub(super) struct Step {
    pub revision: u64,
    pub at: String,
    /// `draft`, `publication`, `rollout` or `rollback`.
    pub stage: &'static str,
    pub author: String,
    pub why: String,
}

/// What an intact file shows.
#[derive(Serialize)]
pub(super) struct Report {
    pub ok: bool,
    pub revision: u64,
    pub steps: Vec<Step>,
    pub draft: Option<ChangeDraft>,
    /// The position and the hash of the last entry.
    pub position: u64,
    pub head: String,
}

/// The change sets that belong together.
pub(super) struct Chain<'a> {
    steps: BTreeMap<u64, (&'static str, &'a Entry)>,
    published: Vec<&'a Entry>,
    /// The entry that published a draft.
    pub draft: Option<&'a Entry>,
    /// Whether no older entry can belong to it.
    pub has_start: bool,
}

/// Returns the hashes of an object before and after an entry.
fn hashes(entry: &Entry) -> [Option<ContentHash>; 2] {
    entry.to_change().map_or([None; 2], |it| [it.before, it.after].map(|it| Some(it?.hash)))
}

/// Returns whether two entries change the same thing. The rows of a list are apart from its value.
fn is_same_object(left: &Entry, right: &Entry) -> bool {
    (&left.kind, &left.name) == (&right.kind, &right.name) && is_of_rows(left) == is_of_rows(right)
}

fn is_of_rows(entry: &Entry) -> bool {
    entry.to_change().is_some_and(|change| change.is_of_rows())
}

/// Returns whether an entry changes an object that people wrote.
fn is_content(entry: &&Entry) -> bool {
    let is_own = |it: verdict_consensus::HistoryEntry| {
        it.object.object_type().properties().changed_only_by.is_some()
    };
    entry.kind != "source" && !entry.to_change().is_none_or(is_own)
}

fn is_rollback(entry: &Entry) -> bool {
    entry.to_change().is_some_and(|it| it.head.restores.is_some())
}

impl<'a> Chain<'a> {
    /// Finds the chain of a revision among entries, which are oldest first.
    pub fn link(entries: &'a [Entry], revision: u64) -> Option<Self> {
        let changes = || entries.iter().filter(|entry| entry.kind != ACCESS_KIND);
        let set_of = |revision: u64| changes().filter(move |entry| entry.revision == revision);
        let before = |revision: u64| changes().rev().filter(move |entry| entry.revision < revision);
        // A rollback leads to the change that it undid, and a step of a rollout to the rollout.
        let (asked, mut origin, mut has_start) = (set_of(revision).next()?, revision, true);
        if is_rollback(asked) {
            let undone = before(origin)
                .find(|old| is_content(old) && set_of(origin).any(|it| is_same_object(it, old)));
            (origin, has_start) = (undone.map_or(origin, |it| it.revision), undone.is_some());
        }
        if let Some(step) = set_of(origin).next().filter(|it| it.kind == "rollout_state") {
            let rollout = before(origin).find(|it| it.kind == "rollout" && it.name == step.name);
            (origin, has_start) = (rollout.map_or(origin, |it| it.revision), rollout.is_some());
        }
        let published: Vec<&Entry> = set_of(origin).filter(is_content).collect();
        let draft = set_of(origin).find(|it| it.kind == DRAFT && !published.is_empty());
        let mut steps = BTreeMap::from([(origin, ("publication", set_of(origin).next()?))]);
        if let Some(draft) = draft {
            let mut earlier = before(origin).filter(|it| is_same_object(it, draft));
            has_start &= earlier
                .any(|it| (steps.insert(it.revision, (DRAFT, it)), hashes(it)[0].is_none()).1);
        }
        // Each object is followed until its next change.
        let mut live = published.clone();
        for entry in changes().filter(|entry| entry.revision > origin) {
            let is_step = |it: &&Entry| it.kind == "rollout" && it.name == entry.name;
            if entry.kind == "rollout_state" && entry.part == 0 && live.iter().any(is_step) {
                steps.insert(entry.revision, ("rollout", entry));
            }
            let replaced = live.extract_if(.., |it| is_same_object(it, entry)).next();
            // All patches of rows have the same hashes, so these show no return.
            let returns = |old: &Entry| !is_of_rows(old) && hashes(old)[0] == hashes(entry)[1];
            if replaced.is_some_and(|old| is_rollback(entry) || returns(old)) {
                steps.insert(entry.revision, ("rollback", entry));
            } else if steps.contains_key(&entry.revision) && is_content(&entry) {
                live.push(entry);
            }
        }
        steps.entry(revision).or_insert(("rollback", asked));
        has_start &= entries
            .first()
            .is_some_and(|it| it.part == 0 || Some(&it.revision) < steps.keys().next());
        Some(Self { steps, published, draft, has_start })
    }

    pub fn revisions(&self) -> RangeInclusive<u64> {
        let (first, last) = (self.steps.keys().next(), self.steps.keys().next_back());
        *first.unwrap_or(&1)..=*last.unwrap_or(&0)
    }

    /// Checks that the published draft has these bytes, and that the audit bears out what it says.
    fn check_draft(&self, entry: &Entry, text: Option<&str>) -> Result<ChangeDraft, String> {
        let text = text.filter(|text| hashes(entry)[1] == Some(ContentHash::of(text.as_bytes())));
        let draft = text.and_then(|text| ChangeDraft::from_text(text.as_bytes()).ok());
        let draft = draft
            .filter(|it| it.content == content_of(it))
            .ok_or("the draft is not the one that was published")?;
        let is_published = |DraftedChange { kind, name, body, patch, .. }: &&DraftedChange| {
            let value = (!body.is_null()).then(|| ContentHash::of(body.to_string().as_bytes()));
            let found =
                self.published.iter().find(|it| it.kind == kind.as_str() && it.name == *name);
            // The leader adds the times of experiments, and their marks in flags.
            found.is_none_or(|it| {
                // The audit has the hash of a patched list, and not that of the patch.
                let is_patched = *patch && hashes(it).iter().all(Option::is_some);
                is_patched
                    || hashes(it)[1] == value
                    || ["experiment", "flag"].contains(&kind.as_str())
            })
        };
        let pace = draft.published.as_ref().and_then(|it| it.rollout.as_ref());
        let stepwise = pace.map(|pace| draft.as_rollout(&entry.name, pace));
        if let Some(DraftedChange { kind, name, .. }) =
            stepwise.as_ref().unwrap_or(&draft).changes.iter().find(|it| !is_published(it))
        {
            return Err(format!(
                "{kind}/{name} was published with another value than the draft has"
            ));
        }
        let is_borne_out = |DraftApproval { by, content, .. }: &&DraftApproval| {
            let is_written =
                self.steps.values().any(|(stage, it)| *stage == DRAFT && it.author == *by);
            *content == draft.content
                && !draft.authors.contains(by)
                && (is_written || !self.has_start)
        };
        match draft.approvals.iter().find(|it| !is_borne_out(it)) {
            Some(approval) => Err(format!("the approval of {} is not in the audit", approval.by)),
            None => Ok(draft),
        }
    }
}

impl EvidenceFile {
    /// Checks the chain of hashes and the draft. Returns what they show, or the first fault.
    pub fn verify(&self) -> Result<Report, String> {
        if self.format != FORMAT {
            return Err(format!("its format is not {FORMAT}"));
        }
        let (mut entries, mut head) = (Vec::<Entry>::new(), None);
        for (number, line) in (1..).zip(&self.audit) {
            let linked = links(line.as_bytes()).filter(|it| head.is_none_or(|head| head == it.0));
            let (entry, (_, hash)) =
                serde_json::from_str(line).ok().zip(linked).ok_or_else(|| {
                    format!("line {number} of the audit is changed, or a line before it is missing")
                })?;
            entries.push(entry);
            head = Some(hash);
        }
        let chain = Chain::link(&entries, self.revision).ok_or("it lacks its own revision")?;
        if chain.draft.is_none() && self.draft.is_some() {
            return Err("the audit does not have its draft".to_owned());
        }
        let draft =
            chain.draft.map(|entry| chain.check_draft(entry, self.draft.as_deref())).transpose()?;
        let step = |&(stage, entry): &(&'static str, &Entry)| {
            let Entry { revision, at, author, why, .. } = entry.clone();
            Step { revision, at, stage, author, why }
        };
        let (steps, head) =
            (chain.steps.values().map(step).collect(), head.unwrap_or_default().to_hex());
        let position = entries.last().map_or(0, |entry| entry.position);
        Ok(Report { ok: true, revision: self.revision, steps, draft, position, head })
    }
}
