//! The journals of this node: their policy, their list, and a handle for each.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use verdict_config::definition::allows_region;
use verdict_config::{FieldType, TimestampMs};
use verdict_decisions::CompiledFlow;
use verdict_journal::{FieldMark, FlowPolicy, Journal, JournalId, JournalRole, Policy};
use verdict_rules::{WindowFunction, WindowRead};
use verdict_supervision::supervisor::ChildSpec;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::Handle;
use crate::handle::parts::Journals;
use crate::journals::{Copies, CopyInfo, Copying, JournalInfo};
use crate::recording::Recording;

const POLICY_INTERVAL: Duration = Duration::from_secs(1);
/// Time without contact to the cluster after which no record expires.
const CONTACT_MAX: Duration = Duration::from_secs(60);
/// Days before the bound in bytes drops records too early, from which on an alert fires.
const WARNING_DAYS: f64 = 14.0;

/// Returns the policy of the served revision.
pub(crate) fn policy_of(core: &RuntimeCore) -> Policy {
    // In this order: a node that has just caught up may not serve the new days of a flow yet.
    let (is_in_touch, revision) =
        (core.log.time_since_contact() < CONTACT_MAX, core.log.catalogue().revision());
    let state = core.serving.state();
    let default_days = core.recording.journal.default_keep_days();
    let flows = state.flows.iter().map(|(name, served)| {
        let flow = served.flow.definition();
        let policy = FlowPolicy {
            keep_days: state.keep_days(name, default_days),
            regions: flow.regions.clone(),
            indexed: flow.indexed_fields().cloned().collect(),
            amount: flow.amount_field().map(str::to_owned),
        };
        (name.clone(), policy)
    });
    let monitored = state.flows.iter().filter(|it| it.1.flow.definition().monitoring().is_some());
    let monitored = monitored.map(|(name, _)| Policy::flow_hold(name));
    let currency_fields = state.flows.iter().filter_map(|(name, served)| {
        let flow = served.flow.definition();
        let field = flow.amount_field().and(flow.currency_field())?;
        Some((name.clone(), field.to_owned()))
    });
    let unit_fields = state
        .flows
        .iter()
        .filter_map(|(name, served)| Some((name.clone(), served.flow.definition().unit.clone()?)));

    let field_marks =
        state.flows.iter().map(|(name, served)| (name.clone(), marks_of(&served.flow)));

    let last_texts = state.flows.iter().flat_map(|(name, served)| {
        let windows = last_texts_of(&served.flow);
        windows.into_iter().map(move |read| (name.clone(), read))
    });

    Policy {
        last_texts: last_texts.collect(),
        field_marks: field_marks.collect(),
        unit_fields: unit_fields.collect(),
        flows: flows.collect(),
        currency_fields: currency_fields.collect(),
        unit_key: core.log.unit_key(),
        is_current: is_in_touch && state.revision >= revision,
        // Read last, so that they are as new as the contact.
        holds: crate::holds::held_units(&*core.log).into_iter().chain(monitored).collect(),
        ..Policy::default()
    }
}

/// Returns the windows that keep a text which an erasure takes from the records, by the unit alone.
/// It leaves out those whose series have the unit's tag.
fn last_texts_of(flow: &CompiledFlow) -> Vec<Arc<WindowRead>> {
    let marks = marks_of(flow);
    let keeps_text = |read: &&Arc<WindowRead>| {
        let field = read.value_field.and_then(|slot| flow.schema().field(slot));
        let mark = field.and_then(|(name, _)| marks.get(name));
        let is_text = matches!(read.result, FieldType::String | FieldType::Symbol);
        read.function == WindowFunction::Last && is_text && mark != Some(&FieldMark::Harmless)
    };
    let is_by_unit = |read: &&Arc<WindowRead>| {
        read.storage.unit_position.is_some()
            && read.grouping.parts().len() == 1
            && !read.is_erasable()
    };
    flow.windows().iter().filter(keeps_text).filter(is_by_unit).cloned().collect()
}

fn marks_of(flow: &CompiledFlow) -> BTreeMap<String, FieldMark> {
    let currency = flow.definition().currency_field();
    let marks = flow.schema().fields().map(|(name, field)| {
        let is_text = matches!(
            field.field_type,
            FieldType::String | FieldType::Symbol | FieldType::Set | FieldType::Parties
        );
        let mark = match field.sensitive {
            Some(true) => FieldMark::Sensitive,
            // Totals need the currency of an amount.
            None if is_text && currency != Some(name) => FieldMark::Unmarked,
            None | Some(false) => FieldMark::Harmless,
        };
        (name.to_owned(), mark)
    });
    marks.collect()
}

/// Gives the policy to the journals that this node writes, and to the one of `core`. Blocking if it has
/// changed. A full disk must not stop a search, so an error is only logged.
pub(crate) fn apply_policy(core: &RuntimeCore) {
    let policy = policy_of(core);
    for journal in core.journals.owned().iter().chain([&core.recording.journal]) {
        if let Err(error) = journal.set_policy(policy.clone()) {
            tracing::warn!(%error, "the retention of flows cannot be written: check the disk");
        }
    }
}

/// Returns the child of the tree that keeps the journals' policy current.
pub(crate) fn retention_child(core: &Arc<RuntimeCore>) -> ChildSpec {
    let core = Arc::downgrade(core);
    ChildSpec::background("retention", move || follow_policy(core.clone()))
}

async fn follow_policy(core: Weak<RuntimeCore>) {
    let mut steps = verdict_time::watch_steps();
    let mut has_stepped = false;

    while let Some(core) = core.upgrade() {
        if has_stepped {
            core.journals.owned().iter().for_each(Journal::wake_maintenance);
        }

        let (spawner, mut revision) = (core.spawner.clone(), core.serving.watch_revision());
        revision.mark_unchanged();
        let follow = move || {
            apply_policy(&core);
            core.journals.share_bound();
            super::growth::measure(&core);
        };
        let _ = spawner.spawn_blocking("retention", follow).await;
        // A burst of changes costs one pass.
        tokio::time::sleep(POLICY_INTERVAL / 10).await;
        has_stepped = tokio::select! {
            Ok(()) = steps.changed() => true,
            _ = tokio::time::timeout(POLICY_INTERVAL, revision.changed()) => false,
        };
    }
}

impl Journals<'_> {
    /// Returns the journals that this node writes: its own, then the inherited ones.
    #[must_use]
    pub fn owned(self) -> Vec<Journal> {
        self.core.journals.owned()
    }

    /// Returns the journal that this handle reads.
    #[must_use]
    pub fn current(self) -> Journal {
        self.core.recording.journal.clone()
    }

    /// Returns the policy for records at the served revision, without the flows that are deleted.
    #[must_use]
    pub fn policy(self) -> Policy {
        policy_of(self.core)
    }

    /// Lists the journals of this node.
    #[must_use]
    pub fn list(self) -> Vec<JournalInfo> {
        let describe = |journal: &Journal| JournalInfo {
            id: journal.id(),
            role: journal.role(),
            owner: self.core.options.node_id.into(),
            end: journal.places().end,
            is_complete: journal.is_complete(),
        };
        // In this order, a copy that is being inherited is in one of the two lists at least.
        let copies = self.core.journals.copies.list();
        let mut listed: Vec<JournalInfo> = self.owned().iter().map(describe).collect();
        for CopyInfo { id, owner, end, is_complete, .. } in copies {
            if listed.iter().all(|it| it.id != id) {
                let (role, owner) = (JournalRole::Copy, owner.node);
                listed.push(JournalInfo { id, role, owner, end, is_complete });
            }
        }
        listed
    }

    /// Returns a handle whose records and outcomes are those of another journal of this node. It must
    /// not decide.
    ///
    /// # Errors
    /// This node has no such journal, or cannot open it.
    pub async fn open(self, id: JournalId) -> Result<Handle, RuntimeError> {
        let open = move |core: &RuntimeCore| {
            let journal = core.journals.find(id)?;
            let core =
                RuntimeCore { recording: Recording { journal }, shared: Arc::clone(&core.shared) };
            apply_policy(&core);
            Ok(Handle::new(Arc::new(core)))
        };
        self.handle.blocking("journal", open).await
    }

    /// Returns a handle of this node's own journal, whichever journal this handle reads.
    #[must_use]
    pub fn open_own(self) -> Handle {
        self.open_owned(self.core.journals.own.clone())
    }

    /// Returns a handle of one of the [owned](Self::owned) journals.
    #[must_use]
    pub fn open_owned(self, journal: Journal) -> Handle {
        let recording = Recording { journal };
        Handle::new(Arc::new(RuntimeCore { recording, shared: Arc::clone(&self.core.shared) }))
    }

    /// Sets or ends a condition that endangers records. The leader makes it an alert of this name, so
    /// the text must hold no input of a decision.
    pub fn set_trouble(self, alert: &'static str, text: Option<String>) {
        let mut troubles = self.core.journals.troubles.lock();
        match text {
            Some(text) => drop(troubles.insert(alert, text)),
            None => drop(troubles.remove(alert)),
        }
    }

    /// Returns the conditions that endanger records, each with the name of its alert.
    #[must_use]
    pub fn troubles(self) -> Vec<(String, String)> {
        let status = self.core.journals.own.status();
        let soon = status.days_until_cut.filter(|days| *days < WARNING_DAYS);
        let cut = soon.zip(status.short_retention()).map(|(days, advice)| {
            format!("the journal reaches its bound in {days:.1} days; {advice}")
        });
        self.set_trouble(
            "retention_short",
            cut.or_else(|| self.core.journals.short_share(&status)),
        );
        let of_growth = super::growth::troubles(self.core);
        let of_duties = crate::monitoring::duties::troubles(&self.core.tree);
        let troubles = self.core.journals.troubles.lock();
        troubles
            .iter()
            .map(|(alert, text)| ((*alert).to_owned(), text.clone()))
            .chain(of_growth)
            .chain(of_duties)
            .collect()
    }
}

impl<'a> Journals<'a> {
    /// Returns the copies of other members' journals.
    #[must_use]
    pub fn copies(self) -> Arc<Copies> {
        Arc::clone(&self.core.journals.copies)
    }

    /// Returns how far this node's journals are copied.
    #[must_use]
    pub fn copying(self) -> &'a Copying {
        &self.core.copying
    }

    /// Returns whether every flow and experiment allows this node's records to go to another region.
    #[must_use]
    pub fn may_go_to(self, region: &str) -> bool {
        let state = self.core.serving.state();
        let mut designs = state.experiments.designs.values();
        // A journal's policy follows the served one late, but it has the deleted flows.
        state.flows_in(region, false).next().is_none()
            && designs.all(|it| allows_region(&state.regions_of_experiment(&it.experiment), region))
            && self.owned().iter().all(|journal| journal.policy().allows_region(region))
    }

    /// Makes a copy a journal that this node writes.
    ///
    /// # Errors
    /// The copy has another owner meanwhile, or cannot be opened.
    pub async fn inherit(self, copy: CopyInfo) -> Result<(), RuntimeError> {
        let _admitted = self.handle.admit()?;
        let inherit =
            move |core: &RuntimeCore| core.journals.inherit(&copy).map(|()| apply_policy(core));
        self.handle.blocking("journal", inherit).await
    }

    /// Erases a unit in the copies and the inherited journals. Returns whether one had a key.
    pub(crate) async fn erase_in_others(
        self,
        unit: &str,
        ordered: Option<TimestampMs>,
    ) -> Result<bool, RuntimeError> {
        let (id, name) = (self.handle.experiments().unit_id(unit), unit.to_owned());
        // The copies go first, because one may become an inherited journal meanwhile.
        let in_copies = move |core: &RuntimeCore| core.journals.copies.erase(&name, id, ordered);
        let (in_copies, mut found) = (self.handle.blocking("erasure", in_copies).await, false);
        for journal in self.owned().into_iter().skip(1) {
            found |= journal.erase_unit_before(unit, ordered).await?;
            let Some(id) = id else { continue };
            let (erased, name) = (journal.clone(), unit.to_owned());
            let hiding = self.handle.blocking("erasure", move |_| {
                let hidden = erased.erase_events(&name, id, ordered);
                erased.erase_sealing_key(id)?;
                Ok(hidden?)
            });
            journal.synced(hiding.await?).await?;
        }
        Ok(found | in_copies?)
    }
}
