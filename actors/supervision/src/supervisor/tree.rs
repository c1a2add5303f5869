//! Observable state of the supervision tree: names, states, restarts, last panics and queues.
//!
//! Entries are shared memory that actors write. Listing the tree sends no message, and works while
//! an actor hangs.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use serde::Serialize;

use super::duty_health::{DutyHealth, DutyStatus};
use crate::cpu_time::CpuMeter;

/// State of a member of the tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// Not yet running.
    Starting,
    /// Running.
    Running,
    /// Failed and waiting for its restart.
    BackingOff,
    /// Ended on purpose.
    Stopped,
}

impl NodeState {
    const fn from_number(number: u8) -> Self {
        match number {
            1 => Self::Running,
            2 => Self::BackingOff,
            3 => Self::Stopped,
            _ => Self::Starting,
        }
    }

    const fn number(self) -> u8 {
        match self {
            Self::Starting => 0,
            Self::Running => 1,
            Self::BackingOff => 2,
            Self::Stopped => 3,
        }
    }
}

/// Snapshot of a member of the supervision tree and all members below it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TreeNode {
    /// Its name, unique among its siblings.
    pub name: String,
    /// One of `supervisor`, `worker`, `compute`, `service`, `duty`.
    pub kind: &'static str,
    /// Its state.
    pub state: NodeState,
    /// Restarts since the process started.
    pub restarts: u64,
    /// Text of its last panic or failure.
    pub last_panic: Option<String>,
    /// Jobs in its queue, if it has one.
    pub queue_depth: Option<u64>,
    /// Maximum jobs in its queue.
    pub queue_limit: Option<u64>,
    /// Its health, if it is a duty.
    pub duty: Option<DutyStatus>,
    /// Members below it, in order of start.
    pub children: Vec<TreeNode>,
}

impl TreeNode {
    /// Returns the number of restarts of this member and all below it.
    #[must_use]
    pub fn restarts_total(&self) -> u64 {
        self.restarts + self.children.iter().map(Self::restarts_total).sum::<u64>()
    }

    /// Returns whether this member and all below it run.
    #[must_use]
    pub fn all_running(&self) -> bool {
        self.state == NodeState::Running && self.children.iter().all(Self::all_running)
    }

    /// Returns the paths of restarted members below this one, with their restarts. Workers are left
    /// out: one bad request restarts them, which says nothing about the node.
    #[must_use]
    pub fn restarted(&self) -> Vec<(String, u64)> {
        let mut found = Vec::new();
        for child in &self.children {
            if child.restarts > 0 && !matches!(child.kind, "worker" | "compute") {
                found.push((child.name.clone(), child.restarts));
            }
            let below = child.restarted().into_iter();
            found
                .extend(below.map(|(path, restarts)| (format!("{}/{path}", child.name), restarts)));
        }
        found
    }

    /// Returns the tree as indented text, one member per line.
    #[must_use]
    pub fn draw(&self) -> String {
        let mut text = String::new();
        self.draw_into(&mut text, "", "");
        text
    }

    fn draw_into(&self, text: &mut String, lead: &str, below: &str) {
        use std::fmt::Write as _;
        let queue = match (self.queue_depth, self.queue_limit) {
            (Some(depth), Some(limit)) => format!(", queue {depth}/{limit}"),
            _ => String::new(),
        };
        let state = format!("{:?}", self.state).to_lowercase();
        let restarts = self.restarts;
        let _ = writeln!(
            text,
            "{lead}{} ({}) {state}, restarts {restarts}{queue}",
            self.name, self.kind
        );
        for (position, child) in self.children.iter().enumerate() {
            let last = position + 1 == self.children.len();
            let (branch, trunk) = if last { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            child.draw_into(text, &format!("{below}{branch}"), &format!("{below}{trunk}"));
        }
    }
}

/// Depth and limit of a queue, readable without a lock on the hot path.
pub trait Gauge: Send + Sync {
    /// Returns the number of waiting jobs, and its maximum.
    fn depth_and_limit(&self) -> (u64, u64);
}

impl<F: Fn() -> (u64, u64) + Send + Sync> Gauge for F {
    fn depth_and_limit(&self) -> (u64, u64) {
        self()
    }
}

/// Shared entry of a member.
pub struct TreeEntry {
    name: String,
    kind: &'static str,
    state: AtomicU8,
    restarts: AtomicU64,
    last_panic: Mutex<Option<String>>,
    gauge: Option<Arc<dyn Gauge>>,
    duty: OnceLock<Arc<Mutex<DutyHealth>>>,
    children: Mutex<Vec<Arc<TreeEntry>>>,
}

impl std::fmt::Debug for TreeEntry {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "TreeEntry({})", self.name)
    }
}

impl TreeEntry {
    /// Creates an entry in the state `Starting`.
    #[must_use]
    pub fn new(name: impl Into<String>, kind: &'static str) -> Arc<Self> {
        Self::with_gauge(name, kind, None)
    }

    /// Creates an entry for a member with a queue.
    #[must_use]
    pub fn with_gauge(
        name: impl Into<String>,
        kind: &'static str,
        gauge: Option<Arc<dyn Gauge>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            name: name.into(),
            kind,
            state: AtomicU8::new(0),
            restarts: AtomicU64::new(0),
            last_panic: Mutex::new(None),
            gauge,
            duty: OnceLock::new(),
            children: Mutex::new(Vec::new()),
        })
    }

    /// Returns the member's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the meter of a duty or a service. Workers run decisions, which no meter may slow down.
    pub(super) fn cpu_meter(&self) -> Option<CpuMeter> {
        matches!(self.kind, "duty" | "service").then(|| CpuMeter::named(&self.name))
    }

    /// Adds a member below this one. A restarted branch adds its children again, and they replace
    /// those with the same name.
    pub fn add_child(&self, child: &Arc<Self>) {
        let mut children = self.children.lock();
        match children.iter_mut().find(|known| known.name == child.name) {
            Some(known) => *known = Arc::clone(child),
            None => children.push(Arc::clone(child)),
        }
    }

    /// Sets the member's state.
    pub fn set_state(&self, state: NodeState) {
        self.state.store(state.number(), Ordering::Relaxed);
    }

    /// Stores the text of the last failure.
    pub fn record_failure(&self, text: &str) {
        *self.last_panic.lock() = Some(text.chars().take(512).collect());
    }

    /// Makes the member a duty, and returns its health. The health outlasts restarts.
    #[must_use]
    pub fn track_duty(&self) -> Arc<Mutex<DutyHealth>> {
        Arc::clone(self.duty.get_or_init(Arc::default))
    }

    /// Visits the name and the health of each duty in this part of the tree.
    pub fn for_each_duty(&self, visit: &mut dyn FnMut(&str, &mut DutyHealth)) {
        if let Some(health) = self.duty.get() {
            visit(&self.name, &mut health.lock());
        }

        for child in self.children.lock().iter() {
            child.for_each_duty(visit);
        }
    }

    /// Counts a restart.
    pub fn record_restart(&self) {
        self.restarts.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns a snapshot of the member and all below it.
    #[must_use]
    pub fn snapshot(&self) -> TreeNode {
        let gauge = self.gauge.as_ref().map(|gauge| gauge.depth_and_limit());
        let children = self.children.lock().clone();
        TreeNode {
            name: self.name.clone(),
            kind: self.kind,
            state: NodeState::from_number(self.state.load(Ordering::Relaxed)),
            restarts: self.restarts.load(Ordering::Relaxed),
            last_panic: self.last_panic.lock().clone(),
            duty: self.duty.get().map(|health| health.lock().status().clone()),
            queue_depth: gauge.map(|(depth, _)| depth),
            queue_limit: gauge.map(|(_, limit)| limit),
            children: children.iter().map(|child| child.snapshot()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_is_drawn_with_its_branches() {
        let root = TreeEntry::new("root", "supervisor");
        let pool = TreeEntry::new("rules", "supervisor");
        let worker = TreeEntry::new("worker-0", "worker");
        root.add_child(&pool);
        root.add_child(&TreeEntry::new("publisher", "service"));
        pool.add_child(&worker);
        worker.record_failure("boom");
        worker.record_restart();
        for entry in [&root, &pool, &worker] {
            entry.set_state(NodeState::Running);
        }
        let tree = root.snapshot();
        assert_eq!(tree.restarts_total(), 1);
        assert_eq!(tree.children[0].children[0].last_panic.as_deref(), Some("boom"));
        assert!(!tree.all_running(), "the publisher is starting");
        assert_eq!(tree.restarted(), [], "a worker restarted");
        let duty = TreeEntry::new("duty", "duty");
        duty.record_restart();
        let cluster = TreeEntry::new("cluster", "supervisor");
        cluster.add_child(&duty);
        let above = TreeEntry::new("root", "supervisor");
        above.add_child(&cluster);
        assert_eq!(above.snapshot().restarted(), [("cluster/duty".to_owned(), 1)]);
        let expected = "root (supervisor) running, restarts 0\n\
                        ├─ rules (supervisor) running, restarts 0\n\
                        │  └─ worker-0 (worker) running, restarts 1\n\
                        └─ publisher (service) starting, restarts 0\n";
        assert_eq!(tree.draw(), expected);
    }
}
