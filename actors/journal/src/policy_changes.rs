//! Reads and changes of the policy of an open journal.

use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_disk::state_files::RETENTION;

use super::core::JournalCore;
use super::head::push_head;
use super::policy::{Policy, Retention};
use super::shortening::Moment;
use super::{Journal, JournalError, JournalRole};

impl JournalCore {
    pub fn retention(&self) -> Arc<Retention> {
        self.retention.current.load_full()
    }

    /// Changes the state, also if the disk then refuses it. The next change writes it again.
    pub fn update_retention(
        &self,
        change: impl FnOnce(&mut Retention),
    ) -> Result<(), JournalError> {
        let mut stored = self.retention.stored.lock();
        let mut next = Retention::clone(&self.retention());
        change(&mut next);
        let mut bytes = Vec::new();
        push_head(&mut bytes, &next).map_err(JournalError::Failed)?;
        push_head(&mut bytes, &next.policy.unit_fields).map_err(JournalError::Failed)?;
        push_head(&mut bytes, &next.policy.field_marks).map_err(JournalError::Failed)?;
        push_head(&mut bytes, &next.policy.shortenings).map_err(JournalError::Failed)?;
        self.retention.current.store(Arc::new(next));
        if *stored != bytes && self.role != JournalRole::Copy {
            RETENTION.write(&self.folder, &bytes)?;
            *stored = bytes;
            self.note_change();
        }
        Ok(())
    }
}

impl Journal {
    /// Returns the policy, with the flows that have left the catalogue and still have records.
    #[must_use]
    pub fn policy(&self) -> Policy {
        self.core().retention().policy.clone()
    }

    /// Returns the days for which a flow's records stay. The empty name gives the longest time.
    #[must_use]
    pub fn keep_days(&self, flow: &str) -> u32 {
        self.core().retention().policy.keep_days(flow, self.core().options.days_max)
    }

    /// Returns the days for which the records of a flow without `keep_days` stay.
    #[must_use]
    pub fn default_keep_days(&self) -> u32 {
        self.core().options.days_max
    }

    /// Applies the policy now, in the background, and not at the next periodic check.
    pub fn wake_maintenance(&self) {
        self.core().maintenance.wake();
    }

    /// Returns when and why old records could not be compacted or removed, unless that has succeeded since.
    #[must_use]
    pub fn maintenance_error(&self) -> Option<(TimestampMs, JournalError)> {
        self.core().maintenance.error.lock().clone()
    }

    /// Sets the policy. A shorter retention applies at the first call after seven days. Blocking if the
    /// policy has changed.
    ///
    /// # Errors
    /// The disk fails. The policy applies nevertheless.
    pub fn set_policy(&self, mut policy: Policy) -> Result<(), JournalError> {
        let (core, served) = (self.core(), policy.flows.keys().cloned().collect());
        let known = core.retention();
        for (name, flow) in &known.policy.flows {
            policy.flows.entry(name.clone()).or_insert_with(|| flow.clone());
        }

        let moment = Moment {
            default_days: core.options.days_max,
            now_ms: core.now().0,
            may_expire: (core.may_expire)(),
        };
        policy.delay_shortenings(&known.policy, &moment);

        // A rollback of `unit` must not bring erased records back.
        policy.keep_unit_fields(&known.policy.unit_fields);
        policy.keep_field_marks(&known.policy);
        if known.has_policy && known.policy == policy && known.served == served {
            return Ok(());
        }

        let stored = core.update_retention(|retention| {
            // The note of an erasure may have added one meanwhile.
            policy.keep_unit_fields(&retention.policy.unit_fields);
            retention.policy = policy;
            retention.served = served;
            retention.has_policy = true;
        });
        core.maintenance.wake();
        stored
    }
}
