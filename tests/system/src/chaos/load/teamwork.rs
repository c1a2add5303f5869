//! The client that plays a [team](crate::chaos::team): merges, edits, imports, blocks and rollbacks.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use rand::RngExt;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::{Client, Stop};
use crate::chaos::catalogue::put;
use crate::chaos::fault_runner::CONVERGE_TIMEOUT;
use crate::chaos::history::{Kind, Record};
use crate::chaos::http::ApiRequest;
use crate::chaos::team::{
    self, EDIT, EDITION, EDITION_DATE, OLD_DATE, RELEASE, REVIEW, REVIEWED, SHARED,
};

const TRIES_MAX: u32 = 4;
/// The newest edits and blocks that stay, so that the objects remain small.
const ITEMS_MAX: usize = 8;

/// Returns the names that must go to make room for another one.
fn outdated<'a>(object: &'a Json, prefix: &str) -> Vec<&'a str> {
    let mut names = team::names_with(object, prefix);
    names.sort_unstable();
    names.truncate((names.len() + 1).saturating_sub(ITEMS_MAX));
    names
}

impl Client {
    pub(super) async fn work_as_team(mut self, folder: PathBuf, stop: Stop) {
        self.stop = Some(stop.clone());
        let mut analyst = self.shared.client("analyst", self.rng.random());
        analyst.stop = Some(stop.clone());

        while !stop.is_set() {
            // Some edits land between a merge's read and its write. Any step may meet a fault.
            let delay_ms = self.rng.random_range(0..800);
            let racing_edit = async {
                analyst.pause(delay_ms).await;
                analyst.edit().await
            };
            let _ = tokio::join!(self.merge(&folder), racing_edit);

            self.edit_and_roll_back().await.ok();
            self.pause(2_000).await;
        }
    }

    /// Lets each writer of the team succeed on a repaired cluster, so that every episode has them all.
    ///
    /// # Errors
    /// A step fails until the timeout.
    pub async fn finish_teamwork(mut self, folder: &Path) -> Result<()> {
        let until = Instant::now() + CONVERGE_TIMEOUT;

        loop {
            let result = self.work_in_turn(folder).await;
            if result.is_ok() || Instant::now() >= until {
                return result;
            }
            self.pause(1_000).await;
        }
    }

    async fn work_in_turn(&mut self, folder: &Path) -> Result<()> {
        self.merge(folder).await?;
        self.edit_and_roll_back().await?;
        self.merge(folder).await
    }

    /// Returns a name that sorts after all earlier ones.
    fn new_name(&self, prefix: &str) -> String {
        format!("{prefix}_{:012}", self.shared.recorder.now_us())
    }

    async fn merge(&mut self, folder: &Path) -> Result<()> {
        // A fault may keep the first merge from storing a base. Only the same folder can then repeat it.
        let has_base = folder.with_extension("merged");
        let release =
            if has_base.exists() { self.new_name(RELEASE) } else { format!("{RELEASE}_first") };
        team::write_folder(folder, &release)?;

        let node = self.choose_node();
        let cluster = Arc::clone(&self.shared.cluster);
        let path = std::path::absolute(folder)?.display().to_string();
        let apply = move || cluster.command(node, &["apply", &path, "--merge", "--why", RELEASE]);
        let output = tokio::task::spawn_blocking(apply).await??;

        let printed = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "the merge fails: {}", String::from_utf8_lossy(&printed));

        std::fs::write(has_base, "")?;
        self.shared.recorder.add(Record::Merged { release });
        Ok(())
    }

    /// Makes an edit that stays. Then rolls everything back across another edit, an import and a block.
    async fn edit_and_roll_back(&mut self) -> Result<()> {
        self.edit().await?;
        let to_revision = self.shared.knowledge.revision();
        self.edit().await?;

        let edition = team::edition(EDITION_DATE, &self.new_name(EDITION));
        self.commit(EDITION, vec![edition]).await?;
        let block = self.next_patch(REVIEWED, REVIEW).await?;
        self.commit(REVIEW, vec![block]).await?;

        // The cluster may refuse these or ignore their entries. The oracle checks the lists.
        let emptied = put("list", REVIEWED, json!({ "entries": [], "managed_by": "reviewers" }));
        for change in [team::edition(OLD_DATE, "stale"), emptied] {
            self.commit("stale", vec![change]).await.ok();
        }

        let request_id = self.next_request_id();
        let body = json!({ "request_id": request_id, "why": "load", "to_revision": to_revision });
        self.settle(Kind::Rollback, &body, TRIES_MAX).await.map(drop).context("the rollback fails")
    }

    /// Adds a rule and an entry beside those of the folder, as the console does.
    async fn edit(&mut self) -> Result<()> {
        let present = self.read_object("rule_set", SHARED).await?;
        let removed = outdated(&present["body"], EDIT);

        let mut rule_set = present["body"].clone();
        let rules = rule_set["rules"].as_array_mut().context("rules")?;
        rules.retain(|rule| removed.iter().all(|id| rule["id"] != *id));
        rules.push(team::rule(&self.new_name(EDIT)));

        let mut change = put("rule_set", SHARED, rule_set);
        change["expected_revision"] = present["revision"].clone();
        let patch = self.next_patch(SHARED, EDIT).await?;
        self.commit(EDIT, vec![change, patch]).await
    }

    async fn next_patch(&mut self, list: &str, prefix: &str) -> Result<Json> {
        let present = self.read_object("list", list).await?;
        Ok(team::patch(list, &self.new_name(prefix), &outdated(&present["body"], prefix)))
    }

    async fn read_object(&mut self, kind: &str, name: &str) -> Result<Json> {
        let node = self.choose_node();
        let path = format!("/v1/objects/{kind}/{name}?consistency=linearizable");
        let response = self.send(node, ApiRequest::get(&path)).await;

        response.map(|(object, _)| object).with_context(|| format!("node {node} fails {path}"))
    }

    async fn commit(&mut self, why: &str, changes: Vec<Json>) -> Result<()> {
        // The id of an import must begin with `edition-`.
        let request_id = format!("{why}-{}", self.next_request_id());
        let body = json!({ "request_id": request_id, "why": why, "changes": changes });
        let node = self.settle(Kind::Change, &body, TRIES_MAX).await;

        node.map(drop).with_context(|| format!("no node accepts {body}"))
    }
}
