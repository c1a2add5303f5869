//! The choice of the alerts that get the label `page`, which wakes a person.
//!
//! One cause often raises several alerts, and planned work raises some for a short time. So an alert
//! pages only after a delay, and only while no alert with the same cause does.

use std::time::{Duration, Instant};

use verdict_config::TimestampMs;
use verdict_config::settings::AlertSeverity;

use crate::alert::Alert;
use crate::state::{AlertState, FiringAlert};

/// A name of alerts that can page.
#[derive(Debug)]
pub struct PageRule {
    /// The name of the alerts.
    pub name: &'static str,
    /// The one thing that the paged person does.
    pub action: &'static str,
    delay: Delay,
    /// Whether the alert says that a node is away or unfit.
    is_outage: bool,
}

/// The time for which an alert fires before it pages.
#[derive(Debug, Clone, Copy)]
enum Delay {
    Seconds(u64),
    /// A multiple of `alerts.voter_down_ms`.
    VoterDown(u32),
}

/// All alerts that can page. Of those that are due together, the first one pages.
pub static PAGE_RULES: [PageRule; 9] = [
    PageRule {
        name: "cluster_split",
        action: "Stop the nodes of the wrong cluster.",
        delay: Delay::Seconds(30),
        is_outage: true,
    },
    PageRule {
        name: "node_out_of_service",
        action: "Fix what the summary names, on the node's machine.",
        delay: Delay::Seconds(30),
        is_outage: true,
    },
    PageRule {
        name: "node_marks_decisions",
        action: "Fix the disk or the clock that the summary names.",
        // Nodes accept a jump that all their clocks share after a minute.
        delay: Delay::Seconds(120),
        is_outage: true,
    },
    PageRule {
        name: "voter_down",
        action: "Start the node, with an empty volume if its own is lost.",
        // By default, the restart of a machine may take five minutes in all.
        delay: Delay::VoterDown(4),
        is_outage: true,
    },
    PageRule {
        name: "valkey_failing",
        action: "Bring Valkey back, empty if need be.",
        // A failover of Valkey takes less.
        delay: Delay::Seconds(120),
        is_outage: false,
    },
    PageRule {
        name: "rollout_harm_continues",
        action: "Abort the rollout with `verdict admin rollout abort`.",
        // The controller retries a failed rollback.
        delay: Delay::Seconds(10),
        is_outage: false,
    },
    PageRule {
        name: "records_lost",
        action: "Run `verdict admin losses`, and recover or accept the loss.",
        delay: Delay::Seconds(0),
        is_outage: false,
    },
    PageRule {
        name: "cases_full",
        action: "Stop the flood, and run `verdict cases close` for the queue.",
        delay: Delay::Seconds(0),
        is_outage: false,
    },
    PageRule {
        name: "backup_old",
        action: "Run `verdict backup`, and fix the store or the member that it names.",
        // A cluster that was off for days needs time for its next backup.
        delay: Delay::Seconds(3_600),
        is_outage: false,
    },
];

impl PageRule {
    /// Returns the rule of an alert, or `None` if the alert never pages.
    #[must_use]
    pub fn of(alert: &Alert) -> Option<&'static Self> {
        PAGE_RULES.iter().find(|rule| rule.covers(alert))
    }

    fn covers(&self, alert: &Alert) -> bool {
        // A loss that is only possible can wait for the morning.
        let is_uncertain = alert.name == "records_lost" && alert.severity < AlertSeverity::Critical;
        self.name == alert.name && !is_uncertain
    }
}

/// Returns whether the cause of an alert that pages also raises another alert.
fn explains(page: &Alert, other: &Alert) -> bool {
    let is_outage = |alert: &Alert| PageRule::of(alert).is_some_and(|rule| rule.is_outage);
    let covers_node = page.subject == other.subject || page.name == "cluster_split";
    // A backup needs every member.
    let follows_outage = other.name == "backup_old" || (is_outage(other) && covers_node);

    page.name == other.name || (is_outage(page) && follows_outage)
}

/// An alert whose delay runs.
#[derive(Debug)]
struct Waiting {
    firing: FiringAlert,
    seen_at: Instant,
}

/// The delays that run on one node. They use the monotonic clock, so a sleep or a step of the wall
/// clock pages nobody.
#[derive(Debug)]
pub struct Pager {
    voter_down: Duration,
    waiting: Vec<Waiting>,
}

impl Pager {
    /// Creates a pager for the setting `alerts.voter_down_ms`.
    #[must_use]
    pub const fn new(voter_down: Duration) -> Self {
        Self { voter_down, waiting: Vec::new() }
    }

    /// Gives the label to each alert that is due, and queues a notification with the time `at`. An
    /// alert keeps the label until it ends, so that its end reaches the same targets.
    pub fn label(
        &mut self,
        state: &mut AlertState,
        is_silenced: &dyn Fn(&Alert) -> bool,
        now: Instant,
        at: TimestampMs,
    ) {
        let earlier = std::mem::take(&mut self.waiting);

        for rule in &PAGE_RULES {
            for position in 0..state.firing.len() {
                let firing = &state.firing[position];
                if firing.page || !rule.covers(&firing.alert) || is_silenced(&firing.alert) {
                    continue;
                }

                // The delay begins again after the other page, because alerts of one cause end
                // some seconds apart.
                let mut pages = state.firing.iter().filter(|other| other.page);
                if pages
                    .any(|page| !is_silenced(&page.alert) && explains(&page.alert, &firing.alert))
                {
                    continue;
                }

                let known = earlier.iter().find(|waiting| {
                    waiting.firing.since == firing.since
                        && waiting.firing.alert.is_same(&firing.alert)
                });
                let seen_at = known.map_or(now, |waiting| waiting.seen_at);
                self.waiting.push(Waiting { firing: firing.clone(), seen_at });

                if now.saturating_duration_since(seen_at) >= self.delay_of(rule) {
                    state.page(position, at);
                }
            }
        }
    }

    fn delay_of(&self, rule: &PageRule) -> Duration {
        match rule.delay {
            Delay::Seconds(seconds) => Duration::from_secs(seconds),
            Delay::VoterDown(factor) => self.voter_down.saturating_mul(factor),
        }
    }
}
