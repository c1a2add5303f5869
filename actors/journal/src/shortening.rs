//! The seven days between a shorter retention and its first deletion.
//!
//! A typo in a flow or in the settings must not destroy records before anybody notices. The file
//! `retention` has the delays, so they outlast a restart, and go to copies and backups.

use verdict_config::time::DAY_MS;

use super::policy::{EarlierDays, Policy, Shortenings};

const DELAY_MS: i64 = 7 * DAY_MS;

/// The state of the journal at which a new policy arrives.
pub(super) struct Moment {
    pub default_days: u32,
    pub now_ms: i64,
    /// Whether the clock is trusted. A jump must not end a delay.
    pub may_expire: bool,
}

impl Shortenings {
    /// Returns the days that still apply to a flow, or 0.
    pub(super) fn days_of(&self, flow: &str) -> u32 {
        self.days.get(flow).map_or(0, |earlier| earlier.days)
    }

    pub(super) fn longest_days(&self) -> u32 {
        self.days.values().map(|earlier| earlier.days).max().unwrap_or(0)
    }
}

impl Moment {
    const fn has_reached(&self, until_ms: i64) -> bool {
        self.may_expire && self.now_ms >= until_ms
    }
}

impl Policy {
    /// Delays whatever this policy would delete sooner than the known one. It must have all known flows.
    pub(super) fn delay_shortenings(&mut self, known: &Self, moment: &Moment) {
        if !self.is_current {
            return self.keep_retention_of(known);
        }

        self.shortenings = Shortenings { default_days: moment.default_days, ..Default::default() };
        for flow in known.flows.keys().map(String::as_str).chain([""]) {
            self.delay_days(flow, known, moment);
            self.delay_end_of_hold(flow, known, moment);
        }
    }

    /// A node that catches up serves older revisions on its way. They must not start or end a delay.
    fn keep_retention_of(&mut self, known: &Self) {
        self.shortenings.clone_from(&known.shortenings);
        for (name, flow) in &mut self.flows {
            let Some(earlier) = known.flows.get(name) else { continue };
            flow.keep_days = earlier.keep_days;
            self.holds.extend(known.holds.get(&Self::flow_hold(name)).copied());
        }
    }

    fn delay_days(&mut self, flow: &str, known: &Self, moment: &Moment) {
        let own_days = |policy: &Self| policy.flows.get(flow).and_then(|flow| flow.keep_days);
        let known_default = match known.shortenings.default_days {
            0 => moment.default_days,
            days => days,
        };
        let before = own_days(known).unwrap_or(known_default);
        let wanted = own_days(self).unwrap_or(moment.default_days);

        let mut delay = known.shortenings.days.get(flow).copied();
        if wanted < before {
            let days = before.max(known.shortenings.days_of(flow));
            delay = Some(EarlierDays { days, until_ms: moment.now_ms.saturating_add(DELAY_MS) });
            tracing::warn!(
                flow,
                before,
                wanted,
                "a shorter retention deletes records in seven days"
            );
        }

        let delay =
            delay.filter(|delay| delay.days > wanted && !moment.has_reached(delay.until_ms));
        self.shortenings.days.extend(delay.map(|delay| (flow.to_owned(), delay)));
    }

    fn delay_end_of_hold(&mut self, flow: &str, known: &Self, moment: &Moment) {
        let hold = Self::flow_hold(flow);
        if !known.holds.contains(&hold) || self.holds.contains(&hold) {
            return;
        }

        let until_ms = known.shortenings.holds.get(flow).copied();
        let until_ms = until_ms.unwrap_or(moment.now_ms.saturating_add(DELAY_MS));
        if !moment.has_reached(until_ms) {
            self.holds.insert(hold);
            self.shortenings.holds.insert(flow.to_owned(), until_ms);
        }
    }
}
