//! Faults of the store: it is slow, refuses, is away, or damages an object.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;
use tokio::time::Instant;

use super::FaultRunner;
use crate::chaos::backups;
use crate::chaos::cluster::POLL_INTERVAL;
use crate::chaos::history::Record;
use crate::chaos::schedule::Step;
use crate::chaos::services::StoreMode;

impl FaultRunner {
    /// Lets the store fail during a backup. The backup may fail too, but no later one.
    pub(super) async fn fail_store(&self, step: Step, mode: StoreMode) -> Result<()> {
        self.record_fault(step, &[]);
        let set_mode = |mode| self.shared.services.state.lock().mode = mode;
        let failing = async {
            tokio::time::sleep(Duration::from_millis(step.choice % 600)).await;
            set_mode(mode);
            tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
            set_mode(StoreMode::Healthy);
        };
        let (made, ()) = tokio::join!(backups::make(&self.shared), failing);
        if made.is_err() {
            backups::make_after_repair(&self.shared).await?;
        }
        Ok(())
    }

    /// Damages or deletes an object of a new backup. A check of the backup must report or repair it.
    /// The operator then brings the object back.
    pub(super) async fn damage_store(&self, step: Step) -> Result<()> {
        self.record_fault(step, &[]);
        let backup = backups::make_after_repair(&self.shared).await?;
        let state = &self.shared.services.state;
        let object = self.choose_object(&backup.id, step.choice / 2)?;
        let whole = state.lock().objects.remove(&object).context("the object")?;
        if step.choice.is_multiple_of(2) {
            let mut bytes = whole.to_vec();
            bytes[whole.len() / 2] ^= 1;
            state.lock().objects.insert(object.clone(), bytes.into());
        }
        let request = json!({ "verify": true, "backup": backup.id });
        let until = Instant::now() + backups::JOB_TIMEOUT;
        let job = loop {
            // A scheduled job may run.
            let job = backups::run_job(self.cluster(), &request).await;
            if job.is_ok() || Instant::now() >= until {
                break job;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let found = state.lock().objects.insert(object.clone(), whole.clone());
        let job = job?;
        let mut checks = job["checks"].as_array().into_iter().flatten();
        let has_fault = job["error"].is_string() || checks.any(|check| check["fault"].is_string());
        let is_reported = has_fault || found == Some(whole);
        self.shared.recorder.add(Record::DamagedInStore { object, is_reported });
        Ok(())
    }

    /// Returns an object that a backup's manifest names. Erasures rewrite the keys, so it is no key.
    fn choose_object(&self, backup: &str, choice: u64) -> Result<String> {
        let objects = self.shared.services.state.lock().objects.clone();
        let manifest = objects.get(&format!("backups/{backup}/manifest.json"));
        let manifest = String::from_utf8_lossy(manifest.context("a manifest")?);
        let mut names: Vec<&str> =
            manifest.split('"').filter(|it| !it.starts_with("keys/")).collect();
        names.retain(|name| objects.get(*name).is_some_and(|bytes| !bytes.is_empty()));
        let name = names.get(usize::try_from(choice)? % names.len().max(1));
        Ok((*name.context("an object of the backup")?).to_owned())
    }
}
