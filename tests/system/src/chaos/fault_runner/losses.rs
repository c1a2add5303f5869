//! Faults that may lose records for good. They come after all other checks of an episode, which
//! therefore excuse no such loss.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::Instant;

use super::segments::LOOK_INTERVAL;
use super::volumes::copy_folder;
use super::{CONVERGE_TIMEOUT, FaultRunner};
use crate::chaos::history::{Naming, Record};
use crate::chaos::http::ApiRequest;
use crate::chaos::journals;
use crate::chaos::quiet;
use crate::chaos::records::{self, fetch};
use crate::chaos::schedule::{Fault, Step};

/// The alert of lost records.
const ALERT: &str = "records_lost";
/// Decisions of a node before, and again after, its volume goes back.
const DECISIONS: usize = 20;

impl FaultRunner {
    /// Performs a fault that may lose records, and records how the cluster names the loss.
    ///
    /// # Errors
    /// The harness fails, or the cluster does not come back.
    pub async fn run_loss(&self, step: Step) -> Result<()> {
        self.start_all().await?;
        journals::wait_copied(self.cluster()).await?;
        let roles = self.roles(step.choice).await?;
        // An earlier loss must not stand in for this one.
        quiet::accept_losses(self.cluster()).await?;
        self.record_fault(step, &[]);
        let known = match step.fault {
            Fault::OldVolume => self.put_back_old_volume(roles.follower).await?,
            _ => self.lose_segment(step).await?,
        };
        let (name, begun) = (step.fault.name(), Instant::now());
        let at_us = self.shared.recorder.now_us();
        self.shared.recorder.add(Record::Healed { name: name.to_owned(), at_us });
        let node = roles.leader;
        let is_named = |count: usize, naming: Naming| count == 0 || naming == Naming::EVERYWHERE;
        let (count, before) = self.look_until(node, &known, is_named).await?;
        let mut accepted = Naming::default();
        if count > 0 && before == Naming::EVERYWHERE {
            quiet::accept_losses(self.cluster()).await?;
            let is_over = |_: usize, naming: Naming| naming == Naming::default();
            accepted = self.look_until(node, &known, is_over).await?.1;
        }
        self.shared.recorder.add(Record::Lost { fault: name.to_owned(), count, before, accepted });
        self.record_convergence(name, begun, None);

        quiet::record(&self.shared, name, &quiet::probes_at_one_site()).await;
        Ok(())
    }

    async fn has_alert(&self, node: u64) -> Result<bool> {
        let alerts = fetch(self.cluster(), node, ApiRequest::get("/v1/alerts")).await?;
        Ok(alerts["alerts"].as_array().into_iter().flatten().any(|alert| alert["name"] == ALERT))
    }

    async fn start_all(&self) -> Result<()> {
        self.heal()?;
        for node in self.cluster().ids() {
            self.cluster().wait_ready(node).await?;
        }
        Ok(())
    }

    /// Deletes a segment from its journal, its copies and the store. Returns all decisions of before.
    async fn lose_segment(&self, step: Step) -> Result<BTreeSet<String>> {
        let owner = *self.cluster().ids().first().context("a node")?;
        let segment = self.choose_segment(owner, step.choice).await?;
        let (known, _) = records::list_decisions(self.cluster(), owner).await?;
        self.kill_all();
        for (_, path) in segment.files(self.cluster()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            self.shared.services.state.lock().objects.retain(|it, _| !it.ends_with(&*name));
            std::fs::remove_file(&path)?;
        }
        self.start_all().await?;
        Ok(known.into_iter().collect())
    }

    /// Starts a node from an earlier copy of its volume. Returns its decisions since that copy. A unit
    /// that was erased since then must stay erased.
    async fn put_back_old_volume(&self, node: u64) -> Result<BTreeSet<String>> {
        let cluster = self.cluster();
        let (data, old) = (cluster.dir(node).join("data"), cluster.dir(node).join("old"));
        let erased = self.decide_for_erasure(node).await?;
        cluster.terminate(node).await?;
        copy_folder(&data, &old)?;
        cluster.restart(node).await?;
        self.erase(node, &erased).await?;
        let mut known = self.decide_at(node).await?;
        journals::wait_copied(cluster).await?;
        cluster.kill(node);
        std::fs::remove_dir_all(&data)?;
        std::fs::rename(old, data)?;
        cluster.restart(node).await?;
        known.extend(self.decide_at(node).await?);
        journals::wait_copied(cluster).await?;
        self.record_searches(cluster.ids(), &erased).await?;
        Ok(known)
    }

    async fn decide_at(&self, node: u64) -> Result<BTreeSet<String>> {
        let (mut ids, body) = (BTreeSet::new(), json!({ "input": { "amount": 1 } }));
        for _ in 0..DECISIONS {
            let request = ApiRequest::post("/v1/decisions/pay", &body);
            let decision = fetch(self.cluster(), node, request).await?;
            ids.insert(decision["decision_id"].as_str().context("an id")?.to_owned());
        }
        Ok(ids)
    }

    /// Returns how many known decisions a search lacks and who names a loss, once `is_done` accepts
    /// that, or after a timeout.
    async fn look_until(
        &self,
        node: u64,
        known: &BTreeSet<String>,
        is_done: impl Fn(usize, Naming) -> bool,
    ) -> Result<(usize, Naming)> {
        let until = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            let seen = self.look(node, known).await;
            if seen.as_ref().is_ok_and(|seen| is_done(seen.0, seen.1)) || Instant::now() >= until {
                return seen;
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    async fn look(&self, node: u64, known: &BTreeSet<String>) -> Result<(usize, Naming)> {
        let (listed, missing) = records::list_decisions(self.cluster(), node).await?;
        let listed: BTreeSet<String> = listed.into_iter().collect();
        let doctor = tokio::task::block_in_place(|| self.cluster().command(node, &["doctor"]))?;
        ensure!(!doctor.stdout.is_empty(), "{}", String::from_utf8_lossy(&doctor.stderr));
        let naming = Naming {
            by_search: !missing.is_empty(),
            by_alert: self.has_alert(node).await?,
            by_doctor: String::from_utf8_lossy(&doctor.stdout).contains(ALERT),
        };
        Ok((known.difference(&listed).count(), naming))
    }
}
