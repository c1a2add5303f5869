//! One-for-one supervision over ractor: restart windows, exponential back-off, escalation.
//!
//! ```text
//!            root                 never gives up: it retries its children after the longest delay
//!   ┌─────────┼─────────┐
//! branch    branch    service     a branch escalates by failing: its supervisor then
//!   │         │                   restarts it with all its children
//! workers   workers               workers restart at once, and after up to 20 ms in a storm
//! ```
//!
//! When a child fails (a panic or an error of its handler), the supervisor stores the text, counts
//! the failure and restarts that child alone. If failures exceed the window's limit, the child's
//! [`RestartPolicy`] defines what follows. Queues are never in a mailbox but shared with the
//! handles. So queued work survives a worker's failure, and only the current job is lost.
//!
//! **The supervisor knows nothing of its children's work**, and no actor has a global name, so one
//! process can run several runtimes.

mod duty_health;
mod restart;
mod supervised_loop;
mod tree;

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use ractor::{
    Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent,
};

pub use duty_health::{DutyError, DutyHealth, DutyProblem, DutyStatus};
pub use restart::{ExhaustedPolicy, RestartDecision, RestartPolicy, RestartWindow};
pub use supervised_loop::LoopResult;
pub use tree::{Gauge, NodeState, TreeEntry, TreeNode};

type Started = Pin<Box<dyn Future<Output = Result<ActorCell, ActorProcessingErr>> + Send>>;

/// Function that starts a child below a supervisor. It can be called repeatedly.
type StartChild = Arc<dyn Fn(ActorCell) -> Started + Send + Sync>;

/// Specification of a supervisor's child.
#[derive(Clone)]
pub struct ChildSpec {
    entry: Arc<TreeEntry>,
    policy: RestartPolicy,
    start: StartChild,
}

impl std::fmt::Debug for ChildSpec {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "ChildSpec({})", self.entry.name())
    }
}

impl ChildSpec {
    /// Creates a child. `make` builds its actor for every start.
    pub fn new<A, F>(entry: Arc<TreeEntry>, policy: RestartPolicy, make: F) -> Self
    where
        A: Actor,
        F: Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    {
        let start: StartChild = Arc::new(move |supervisor| {
            let (actor, arguments) = make();
            Box::pin(async move {
                let started = A::spawn_linked(None, actor, arguments, supervisor).await;
                let (child, _) = started.map_err(|error| error.to_string())?;
                Ok(child.get_cell())
            })
        });
        Self { entry, policy, start }
    }

    /// Creates a child that supervises `children`.
    #[must_use]
    pub fn branch(entry: Arc<TreeEntry>, policy: RestartPolicy, children: Vec<Self>) -> Self {
        let below = Arc::clone(&entry);
        Self::new::<Supervisor, _>(entry, policy, move || {
            (Supervisor { entry: Arc::clone(&below) }, children.clone())
        })
    }
}

/// Supervising actor. It handles the restarts of its children, never their work.
#[derive(Debug)]
pub struct Supervisor {
    entry: Arc<TreeEntry>,
}

/// Messages of a supervisor, from itself or from the code that started the root.
#[derive(Debug)]
pub enum SupervisorMessage {
    /// A back-off has passed: start the child at this position.
    Start(usize),
    /// Start another child and supervise it like the others. The reply comes when it runs or has
    /// failed to start. Only for the root, because a branch restarts with its original children.
    Add(Box<ChildSpec>, RpcReplyPort<Result<(), String>>),
}

/// State of a supervisor.
pub struct SupervisorState {
    children: Vec<ChildSpec>,
    windows: Vec<RestartWindow>,
    running: HashMap<ActorId, usize>,
    started_at: Instant,
}

impl Supervisor {
    /// Starts the root of a tree and all its children.
    ///
    /// # Errors
    /// The error text of the first child that fails to start.
    pub async fn start_root(
        entry: Arc<TreeEntry>,
        children: Vec<ChildSpec>,
    ) -> Result<ActorRef<SupervisorMessage>, String> {
        let root = Self { entry };
        let started = Self::spawn(None, root, children).await;
        started.map(|(actor, _)| actor).map_err(|error| error.to_string())
    }

    async fn start_child(
        &self,
        myself: &ActorRef<SupervisorMessage>,
        position: usize,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let Some(child) = state.children.get(position) else { return Ok(()) };
        let entry = Arc::clone(&child.entry);
        let cell = (child.start)(myself.get_cell()).await?;
        state.running.insert(cell.get_id(), position);
        entry.set_state(NodeState::Running);
        Ok(())
    }

    /// Records a failure of the child at `position`, and restarts the child or escalates.
    fn child_failed(
        &self,
        myself: &ActorRef<SupervisorMessage>,
        position: usize,
        state: &mut SupervisorState,
        text: &str,
    ) -> Result<(), ActorProcessingErr> {
        let (Some(child), Some(window)) =
            (state.children.get(position), state.windows.get_mut(position))
        else {
            return Ok(());
        };
        child.entry.record_failure(text);
        child.entry.record_restart();
        child.entry.set_state(NodeState::BackingOff);
        let labels = [
            ("supervisor", self.entry.name().to_owned()),
            ("child", child.entry.name().to_owned()),
        ];
        metrics::counter!("verdict_restarts_total", &labels).increment(1);
        match window.record(&child.policy, state.started_at.elapsed()) {
            RestartDecision::Restart(delay) => {
                tracing::warn!(
                    supervisor = self.entry.name(),
                    child = child.entry.name(),
                    panic = text,
                    delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
                    "a part of the node failed and is restarted"
                );
                if delay.is_zero() {
                    myself.cast(SupervisorMessage::Start(position))?;
                } else {
                    drop(myself.send_after(delay, move || SupervisorMessage::Start(position)));
                }
                Ok(())
            }
            RestartDecision::Escalate => {
                tracing::error!(
                    supervisor = self.entry.name(),
                    child = child.entry.name(),
                    panic = text,
                    "a part of the node fails too often: the parts beside it are restarted \
                         as well; report these lines"
                );
                Err(format!("{} fails too often: {text}", child.entry.name()).into())
            }
        }
    }
}

impl Actor for Supervisor {
    type Msg = SupervisorMessage;
    type State = SupervisorState;
    type Arguments = Vec<ChildSpec>;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        children: Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        for child in &children {
            child.entry.set_state(NodeState::Starting);
            self.entry.add_child(&child.entry);
        }
        let mut state = SupervisorState {
            windows: children.iter().map(|_| RestartWindow::default()).collect(),
            running: HashMap::with_capacity(children.len()),
            started_at: Instant::now(),
            children,
        };
        for position in 0..state.children.len() {
            self.start_child(&myself, position, &mut state).await?;
        }
        self.entry.set_state(NodeState::Running);
        Ok(state)
    }

    async fn post_stop(
        &self,
        _: ActorRef<Self::Msg>,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        for child in &state.children {
            child.entry.set_state(NodeState::Stopped);
        }
        self.entry.set_state(NodeState::Stopped);
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        message: Self::Msg,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SupervisorMessage::Start(position) => {
                // A failed start counts as one more failure, with the same window and back-off.
                if let Err(error) = self.start_child(&myself, position, state).await {
                    self.child_failed(&myself, position, state, &error.to_string())?;
                }
                Ok(())
            }
            SupervisorMessage::Add(child, reply) => {
                child.entry.set_state(NodeState::Starting);
                self.entry.add_child(&child.entry);
                let position = state.children.len();
                state.children.push(*child);
                state.windows.push(RestartWindow::default());
                let started = self.start_child(&myself, position, state).await;
                let started = started.map_err(|error| error.to_string());
                let failure = started.as_ref().err().cloned();
                // The caller may have given up.
                drop(reply.send(started));
                match failure {
                    Some(text) => self.child_failed(&myself, position, state, &text),
                    None => Ok(()),
                }
            }
        }
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Self::Msg>,
        event: SupervisionEvent,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let Some(id) = event.actor_id() else { return Ok(()) };
        let text = match &event {
            SupervisionEvent::ActorFailed(_, error) => error.to_string(),
            SupervisionEvent::ActorTerminated(_, _, reason) => {
                reason.clone().unwrap_or_else(|| "ended without a reason".to_owned())
            }
            _ => return Ok(()),
        };
        match state.running.remove(&id) {
            Some(position) => self.child_failed(&myself, position, state, &text),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
