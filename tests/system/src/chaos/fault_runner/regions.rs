//! Faults of whole regions, and a node that joins a region and leaves it.

use std::time::Duration;

use anyhow::{Context, Result};
use verdict_harness::topology::Place;

use super::{FaultRunner, Roles};
use crate::chaos::regions::wait_exchanged;
use crate::chaos::schedule::{Fault, Step};

impl FaultRunner {
    fn region_of(&self, node: u64) -> Result<&'static str> {
        Ok(self.cluster().place(node).context("a node's place")?.region)
    }

    /// Returns the members of a node's region.
    fn region_with(&self, node: u64) -> Result<Vec<u64>> {
        Ok(self.cluster().ids_in(self.region_of(node)?))
    }

    /// Cuts off the leader's region, or another one.
    pub(super) fn cut_region(&self, step: Step, roles: &Roles) -> Result<()> {
        let mut region = self.region_with(roles.leader)?;
        if step.fault == Fault::CutRegion {
            let others: Vec<_> = roles.others.iter().filter(|id| !region.contains(id)).collect();
            region = self.region_with(*others[usize::try_from(step.choice)? % others.len()])?;
        }
        self.cluster().cut_off(&region);
        self.record_fault(step, &region);
        Ok(())
    }

    pub(super) fn kill_region(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        self.region_with(roles.follower)?.into_iter().for_each(|id| self.cluster().kill(id));
        Ok(())
    }

    /// Lets a learner join, which takes over homes, and retires it once it gets no more payments.
    pub(super) async fn churn(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let place = Place::learner(self.region_of(roles.follower)?, "c");
        let id = self.cluster().join_at(roles.leader, place).await?;
        tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
        self.shared.knowledge.leaving.write().await.insert(id);
        // The first exchange shows the node its doubles, and the second one takes them out.
        wait_exchanged(self.cluster()).await?;
        wait_exchanged(self.cluster()).await?;
        self.cluster().change_member(id, "drain").await?;
        self.cluster().remove_node(id);
        Ok(())
    }
}
