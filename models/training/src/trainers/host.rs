//! The surroundings of a training: display, clock and storage.
//!
//! The crate has no IO and no clock, so the caller lends them through [`TrainHost`].

use std::time::Duration;

use super::Progress;

/// Kind of stored bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Store {
    /// State of one training. The host returns it only to a run with the same data and options.
    Checkpoint,
    /// Results that any training may reuse. The key must cover everything that they depend on.
    Cache,
}

/// Services that a training gets from its caller. The defaults do nothing.
pub trait TrainHost {
    /// Receives the progress within the current stage.
    fn progress(&mut self, _: Progress) {}

    /// Begins a stage, such as `embedding texts`. Steps count from 0 again.
    fn stage(&mut self, _: &str) {}

    /// Receives a warning for the user, as a sentence without a full stop.
    fn note(&mut self, _: String) {}

    /// Returns the time since the training began.
    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns whether the trainer must end now with [`verdict_engines::NeuralError::Interrupted`]. Trainers
    /// ask at every step, and save a checkpoint first if they can.
    fn should_stop(&self) -> bool {
        false
    }

    /// Returns whether a checkpoint is worth its cost now. Trainers with a large state ask before
    /// they serialise it.
    fn is_checkpoint_due(&self) -> bool {
        true
    }

    /// Returns the bytes that were last saved under a key, complete and unchanged.
    fn load(&mut self, _: Store, _key: &str) -> Option<Vec<u8>> {
        None
    }

    /// Saves bytes under a key, which is any text. The host reports failures; training goes on.
    fn save(&mut self, _: Store, _key: &str, _: &[u8]) {}
}

/// Host that only passes on the progress.
pub(super) struct ProgressHost<'a>(pub &'a mut dyn FnMut(Progress));

impl TrainHost for ProgressHost<'_> {
    fn progress(&mut self, progress: Progress) {
        (self.0)(progress);
    }

    fn is_checkpoint_due(&self) -> bool {
        false
    }
}

/// Host of a training inside another one, such as a member or a fold. It keeps their checkpoints
/// apart, and puts its name before stages.
pub struct ScopedHost<'a> {
    host: &'a mut dyn TrainHost,
    name: String,
}

impl<'a> ScopedHost<'a> {
    /// Begins a stage with a name that is unique within the outer training.
    pub fn new(host: &'a mut dyn TrainHost, name: &str) -> Self {
        host.stage(name);
        Self { host, name: name.to_owned() }
    }

    fn scope_key(&self, store: Store, key: &str) -> String {
        match store {
            Store::Checkpoint => format!("{}/{key}", self.name),
            Store::Cache => key.to_owned(),
        }
    }
}

impl TrainHost for ScopedHost<'_> {
    fn progress(&mut self, progress: Progress) {
        self.host.progress(progress);
    }

    fn stage(&mut self, stage: &str) {
        self.host.stage(&format!("{}: {stage}", self.name));
    }

    fn note(&mut self, note: String) {
        self.host.note(note);
    }

    fn elapsed(&self) -> Duration {
        self.host.elapsed()
    }

    fn should_stop(&self) -> bool {
        self.host.should_stop()
    }

    fn is_checkpoint_due(&self) -> bool {
        self.host.is_checkpoint_due()
    }

    fn load(&mut self, store: Store, key: &str) -> Option<Vec<u8>> {
        let key = self.scope_key(store, key);
        self.host.load(store, &key)
    }

    fn save(&mut self, store: Store, key: &str, bytes: &[u8]) {
        let key = self.scope_key(store, key);
        self.host.save(store, &key, bytes);
    }
}
