//! The current hits of one unit, and the search for the cases and refusals that have carried them.
//!
//! A decision writes nothing into the log. So the leader finds its hits here, when it first needs them.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use verdict_actors::Handle;
use verdict_actors::screening::{KeyedHit, Sighting};
use verdict_actors::unit_files::Carrier;
use verdict_api::{CarriedHit, UnitHit, UnitNotes};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Sources;
use verdict_config::ObjectKind;
use verdict_config::definition::Outcome;
use verdict_consensus::Log;
use verdict_decisions::CompiledFlow;
use verdict_journal::DecisionId;

use super::known::Known;
use super::{Question, ask, unit_hit};
use crate::People;
use crate::case_book::Book;
use crate::case_book::hits::{counts_from, is_new, is_positive};
use crate::cases::queue_of;

/// The hits of a unit's last known names.
#[derive(Default)]
pub(super) struct Assessment {
    /// All of them, also the dismissed ones.
    pub current: Vec<UnitHit>,
    /// Those that a case or a refusal has carried, and that the notes lack.
    pub carried: Vec<CarriedHit>,
    /// Those that need a case.
    pub new: Vec<UnitHit>,
}

/// The leader's access to the records of a flow.
pub(super) struct Assessor<'a> {
    pub cluster: &'a People,
    pub runtime: &'a Handle,
    pub sources: &'a Sources,
    pub flow: &'a CompiledFlow,
}

impl Assessor<'_> {
    /// Asks the journals that may have a decision; `None` if none has it.
    async fn ask<T: DeserializeOwned>(
        &self,
        id: DecisionId,
        question: impl Fn(u128) -> Question,
    ) -> Result<Option<T>, ClusterError> {
        for source in &self.sources.found {
            if source.journal.node() != id.node() {
                continue;
            }
            let found: Option<T> = ask(self.cluster, self.runtime, *source, question(id.0)).await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Describes a decision; `None` if it is gone or corrupted.
    pub async fn carrier(
        &self,
        id: DecisionId,
        with_hits: bool,
    ) -> Result<Option<Carrier>, ClusterError> {
        self.ask(id, |id| Question::Carrier(id, with_hits)).await
    }

    /// Returns whether the flow or a reviewer has refused the request of a unit's newest record.
    pub async fn is_refused(&self, book: &Book, newest: Sighting) -> Result<bool, ClusterError> {
        let request = DecisionId(newest.origin);
        let mut decided = self.carrier(request, false).await?;
        if decided.is_none() {
            decided = self.carrier(DecisionId(newest.id), false).await?;
        }

        Ok(decided.is_some_and(|decision| decision.outcome >= Outcome::Decline)
            || book.case_of(request).is_some_and(|case| is_positive(&case)))
    }

    async fn current_hits(&self, known: &Known) -> Result<Vec<UnitHit>, ClusterError> {
        let mut fields = known.fields(self.flow);
        fields.retain(|(name, _)| self.flow.has_names_in(name));
        let holders: BTreeSet<DecisionId> = fields.iter().map(|(_, id)| *id).collect();

        let mut current = Vec::new();
        let mut keys = BTreeSet::new();
        for id in holders {
            let hits: Option<Vec<KeyedHit>> = self.ask(id, Question::CurrentHits).await?;
            for hit in hits.unwrap_or_default() {
                if fields.contains(&(hit.field.clone(), id)) && keys.insert(hit.key.clone()) {
                    current.push(unit_hit(id, hit));
                }
            }
        }
        Ok(current)
    }

    /// Returns whether a decision was the subject of a case, is in an open one, or will get one.
    fn reaches_reviewer(&self, book: &Book, carrier: &Carrier) -> bool {
        let id = DecisionId(carrier.decision.id);
        if let Some(case) = book.case_of(id) {
            // A case shows only its newest decision, and the hits on file.
            return case.sequence.is_none() || case.decisions.last() == Some(&id.to_string());
        }

        let Some(queue) = self.flow.definition().queue() else { return false };
        let catalogue = self.cluster.log().catalogue();
        let revision_of =
            |kind, name: &str| catalogue.find(kind, name).map_or(0, |object| object.revision);
        let flow: &str = self.flow.name();
        let intake = book.intake().get(flow).map(|intake| intake.revision);
        let queued_from = intake.unwrap_or_else(|| revision_of(ObjectKind::Flow, flow));
        // Before an implicit queue the application got the reviews, so an upgrade repeats none.
        let is_implicit = self.flow.definition().has_implicit_queue();

        let is_wanted = queue_of(&catalogue, queue).outcomes.contains(&carrier.outcome)
            && carrier.revision >= revision_of(ObjectKind::Queue, queue);
        (is_implicit || carrier.revision >= queued_from) && (is_wanted || carrier.is_new_hit)
    }

    /// Returns the decisions that may have carried a hit which the notes lack.
    fn candidates(
        &self,
        book: &Book,
        unit: &str,
        known: &Known,
        notes: &UnitNotes,
    ) -> Vec<DecisionId> {
        let mut cases = book.cases_of_unit(unit, self.flow.name());
        // A confirmation goes before a later case that says less.
        cases.sort_by_key(|case| !is_positive(case));
        let mut ids: Vec<DecisionId> =
            cases.iter().filter_map(|case| case.decisions.last()?.parse().ok()).collect();

        // Each decision needs the lists of its time compiled, so those on file are not read again.
        ids.retain(|id| notes.carried.iter().all(|carried| carried.carrier != id.to_string()));
        ids.extend(known.records().map(|(record, _)| DecisionId(record.id)));
        ids.push(DecisionId(known.newest().origin));

        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(*id));
        ids
    }

    /// Screens the last known names of a unit, and sorts their hits.
    pub async fn assess(
        &self,
        book: &Book,
        unit: &str,
        known: &Known,
        notes: &UnitNotes,
    ) -> Result<Assessment, ClusterError> {
        let current = self.current_hits(known).await?;
        let request = DecisionId(known.newest().origin);
        let mut new = current.clone();
        new.retain(|hit| is_new(notes, &hit.id, &request.to_string()));

        let mut carried = Vec::new();
        for id in self.candidates(book, unit, known, notes) {
            if new.is_empty() {
                break;
            }
            let Some(carrier) = self.carrier(id, false).await? else { continue };
            let has_case = self.reaches_reviewer(book, &carrier);
            let is_refusal = id == request && carrier.outcome >= Outcome::Decline;
            if !has_case && !is_refusal {
                continue;
            }

            let Some(Carrier { shown, .. }) = self.carrier(id, true).await? else { continue };
            let seen = new.extract_if(.., |hit| {
                shown.contains(&hit.id) && id.at() >= counts_from(notes, &hit.id)
            });
            carried.extend(seen.map(|hit| CarriedHit {
                hit,
                carrier: id.to_string(),
                at: id.at(),
                refused: !has_case,
                ..CarriedHit::default()
            }));
        }
        Ok(Assessment { current, carried, new })
    }
}
