//! Reports about backfills: in the status, in the log, and in the findings of a change.

use verdict_compiler::ServingState;
use verdict_config::TimestampMs;
use verdict_decisions::CompiledFlow;
use verdict_supervision::clock;

use super::Backfill;
use super::coverage::{BACKFILLING, coverage_of, partial_until_ms};
use super::ledger::{Cause, date_loss};
use super::plan::{Counter, Plan, window_id};
use super::tracker::Tracker;
use crate::peers::WindowPeer;

/// Maximum warnings about windows in a status.
const WARNINGS_MAX: usize = 50;

fn describe_cause(cause: &Cause) -> String {
    match cause {
        Cause::Age => "they were older than the window when it was filled".to_owned(),
        Cause::Retention => "the journal does not reach back so far".to_owned(),
        Cause::Valkey => "Valkey has lost them, and the journal cannot send them again".to_owned(),
        Cause::Inherited => "the counts from before a restore or a removal lacked them".to_owned(),
        Cause::Stale => "Valkey has counts of lost records".to_owned(),
        Cause::Unreadable => "records cannot be read".to_owned(),
        Cause::Erased => "it needs sensitive fields of erased units".to_owned(),
        Cause::Field(name) => format!("the field {name} did not exist, or had another type"),
        Cause::RemovedMember => "a removed member had a part of the records".to_owned(),
        Cause::Corrected => "an imported event or a duplicate request was corrected while the window was removed".into(),
        Cause::Restored => "the state folder is from a backup or an old copy, or a start has met frames that cannot be read".to_owned(),
        Cause::NotCarried => {
            "the records of some counts from before the window key have expired or are erased"
                .to_owned()
        }
    }
}

/// Describes what this node's part of a backfilled window lacks at present.
fn describe_loss(tracker: &Tracker, counter: &Counter) -> Option<String> {
    let loss = tracker.loss(counter.id)?;
    let until = TimestampMs(partial_until_ms(counter.read.span(), loss.until_ms));
    (until > clock::now()).then(|| {
        if loss.cause == Cause::RemovedMember {
            return "waits for the records of a removed member. Responses say windows_partial for some \
                    seconds, or while a member is away or `verdict admin losses` lists an open loss"
                .to_owned();
        }
        if loss.cause == Cause::Corrected {
            return format!(
                "is in doubt, because {}. Responses say windows_partial until {until}: wait, or give it \
                 another `over` or `where`, so that it is counted anew",
                describe_cause(&loss.cause)
            );
        }
        if loss.cause == Cause::Stale {
            let cause = describe_cause(&loss.cause);
            return format!("waits for a refill, because {cause}. Responses say windows_partial until that ends");
        }
        let accept = if loss.cause == Cause::Restored {
            "accept the loss if `verdict admin losses` lists it, "
        } else {
            ""
        };
        format!(
            "lacks events until {}, because {}. Responses say windows_partial until {until}: wait, {accept}or \
             add the events with `verdict import events --complete-from`",
            TimestampMs(loss.until_ms),
            describe_cause(&loss.cause)
        )
    })
}

/// Logs the end of a window's backfill.
pub(super) fn log_end(tracker: &mut Tracker, counter: &Counter) {
    if tracker.next_unread(counter.id).is_some() {
        return;
    }
    let (flow, window) = (&**counter.reader.name(), &counter.read.text);
    let records = tracker.records.remove(&counter.id).unwrap_or(0);
    // The backfill of another window may still rename the series that are left.
    let is_open = tracker.has_gap()
        && tracker.loss(counter.id).is_some_and(|it| it.cause == Cause::NotCarried);
    match describe_loss(tracker, counter).filter(|_| !is_open) {
        Some(loss) => tracing::warn!(flow, window, records, loss, "a window is filled in part"),
        None if records > 0 => tracing::info!(flow, window, records, "a window is filled"),
        None => {}
    }
}

/// The sentences about incomplete windows, each with its remedy.
pub struct Report<'a> {
    pub(crate) backfill: &'a Backfill,
}

impl Report<'_> {
    /// Returns a sentence for each window that lacks events of the past, here or on a member.
    pub fn warnings(&self, state: &ServingState) -> Vec<String> {
        let (known, plan) = (self.backfill.known.lock(), self.backfill.plan.read());
        let Some(tracker) = &known.tracker else { return Vec::new() };
        let roster = self.backfill.peers.roster();
        let members: Vec<_> = roster
            .iter()
            .map(|it| (it, coverage_of(&self.backfill.journal, Some(it.node_id))))
            .collect();
        let is_away = |peer: &WindowPeer| {
            let lag = self.backfill.peers.lag_of(peer.node_id);
            !peer.quiet.is_new()
                && lag.is_none_or(|lag| lag > self.backfill.peers.last_counts_wait())
        };
        let of_members = |counter: &Counter| {
            let regions = state.regions_of_flow(counter.flow()).unwrap_or_default();
            let (peer, missing_until_ms) = (members.iter())
                .filter(|it| verdict_config::definition::allows_region(regions, &it.0.region))
                .filter_map(|(peer, parts)| match parts.get(&counter.id) {
                    Some(part) => Some((peer, part.missing_until_ms)),
                    None => is_away(peer).then_some((peer, BACKFILLING)),
                })
                .max_by_key(|(_, missing_until_ms)| *missing_until_ms)?;
            if missing_until_ms == BACKFILLING && is_away(peer) {
                return Some(format!(
                    "waits for the backfill of node {}, which is away: start or remove that node",
                    peer.node_id
                ));
            }

            let verb =
                if missing_until_ms == BACKFILLING { "is being filled" } else { "lacks events" };
            (partial_until_ms(counter.read.span(), missing_until_ms) > clock::now().0)
                .then(|| format!("{verb} on node {}: see the status of that node", peer.node_id))
        };
        let describe = |counter: &Counter| {
            let text = match tracker.next_unread(counter.id) {
                Some(gap) => format!(
                    "is being filled from the journal (records read: {}, segments left: {}): \
                     responses say windows_partial until that ends",
                    tracker.records.get(&counter.id).unwrap_or(&0),
                    gap.pass
                        .map_or(&self.backfill.journal, |pass| &pass.journal)
                        .segments_in(&gap.range)
                ),
                None => describe_loss(tracker, counter).or_else(|| of_members(counter))?,
            };
            Some(format!("{} of flow {} {text}", counter.read.text, counter.reader.name()))
        };
        plan.counters
            .values()
            .filter_map(describe)
            .chain(self.describe_removals(&plan))
            .take(WARNINGS_MAX)
            .collect()
    }

    /// Returns a sentence for each removed member whose last events a window may lack.
    fn describe_removals(&self, plan: &Plan) -> Vec<String> {
        let mut warnings = Vec::new();
        for gone in self.backfill.peers.departures().iter() {
            let mut counters = plan.counters.values();
            if counters.any(|counter| {
                gone.leaves_gap(counter.flow(), counter.read.window_ms, clock::now())
            }) {
                warnings.push(format!(
                    "windows may lack the last events of the removed node {}. Responses say \
                     windows_partial until all members respond, and `verdict admin losses` lists no \
                     open loss of that node",
                    gone.node_id
                ));
            }
        }
        warnings
    }

    /// Returns a sentence for each window of a flow that is not served yet, if this node can already
    /// see that the window will lack events. Blocking.
    pub fn findings(&self, flow: &CompiledFlow, serving: &ServingState) -> Vec<String> {
        let Backfill { known, ages, journal, .. } = self.backfill;
        let known = known.lock();
        let Some(tracker) = &known.tracker else {
            drop(known);
            let describe = |text| {
                format!(
                    "{text} is new to a flow that has decided before: it counts from the publication \
                     on, and responses say windows_partial until it is as old as it is long"
                )
            };
            return ages.young_windows(flow).into_iter().map(describe).collect();
        };
        let new = flow.windows().iter();
        let new = new.filter(|read| !tracker.ledger.windows.contains_key(&window_id(flow, read)));
        let findings = new.filter_map(|read| {
            let counted = read.counted_flow(flow.name());
            let (schema, start) =
                (serving.flows.get(counted)?.flow.schema(), tracker.ledger.flows.get(counted)?);
            let mut fields = flow.window_fields(read).into_iter();
            let cause = match fields.find(|name| schema.slot(name).is_none()) {
                Some(name) if ages.has_decided(counted) => Cause::Field(name.to_owned()),
                _ => {
                    let since = journal.dropped_after(counted, start.offset)?;
                    let until_ms = date_loss(read.window_ms, since.0, clock::now().0);
                    let matters = partial_until_ms(read.span(), until_ms) > clock::now().0;
                    matters.then_some(Cause::Retention)?
                }
            };
            Some(format!(
                "{} is new and cannot be filled whole, because {}: responses say windows_partial until \
                 the missing events have left the window, or `verdict import events` adds them",
                read.text,
                describe_cause(&cause)
            ))
        });
        findings.collect()
    }
}
