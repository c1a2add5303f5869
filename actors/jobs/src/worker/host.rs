//! The host of a training in a job's process: events to the node, and checkpoints to the disk.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use verdict_training::{Progress, Store, TrainHost};

use super::checkpoints::Checkpoints;
use super::confinement::exit_exhausted;
use crate::error::Resource;
use crate::frames::Message;
use crate::order::{Event, Limits};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// The longest interval between cheap checkpoints.
const CHECKPOINT_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The shortest interval. The first checkpoint is due at once.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// Training runs at least this many times as long as the last checkpoint took to write.
const CHECKPOINT_COST_FACTOR: u32 = 20;
/// Maximum number of different notes of one process.
const NOTES_MAX: usize = 100;
/// Maximum length of a note or the name of a stage, in characters.
const TEXT_CHARS_MAX: usize = 1_000;

pub(super) struct JobHost {
    checkpoints: Checkpoints,
    limits: Limits,
    began: Instant,
    next_progress: Instant,
    next_checkpoint: Instant,
    notes: BTreeSet<String>,
    has_resumed: bool,
    /// Keys of the checkpoints that this process saved. Loading one of them is no resumption.
    saved: BTreeSet<String>,
}

impl JobHost {
    pub fn new(checkpoints: Checkpoints, limits: Limits) -> Self {
        let began = Instant::now();
        Self {
            checkpoints,
            limits,
            began,
            next_progress: began,
            next_checkpoint: began,
            notes: BTreeSet::new(),
            has_resumed: false,
            saved: BTreeSet::new(),
        }
    }
}

fn emit(event: Event) {
    // A write fails only if the node is gone, and another thread then ends the process.
    drop(super::send(&Message::Event(event)));
}

fn shorten(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

impl TrainHost for JobHost {
    fn progress(&mut self, progress: Progress) {
        let now = Instant::now();
        if now >= self.next_progress || progress.step == progress.steps_max {
            self.next_progress = now + PROGRESS_INTERVAL;
            emit(Event::Progress { done: progress.step, total: progress.steps_max });
        }
    }

    fn stage(&mut self, stage: &str) {
        self.next_progress = Instant::now();
        emit(Event::Stage(shorten(stage)));
    }

    fn note(&mut self, note: String) {
        let note = shorten(&note);
        if self.notes.len() < NOTES_MAX && self.notes.insert(note.clone()) {
            emit(Event::Note(note));
            if self.notes.len() == NOTES_MAX {
                emit(Event::Note(format!("the log leaves out all notes after {NOTES_MAX}")));
            }
        }
    }

    fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    fn is_checkpoint_due(&self) -> bool {
        Instant::now() >= self.next_checkpoint
    }

    fn load(&mut self, store: Store, key: &str) -> Option<Vec<u8>> {
        let bytes = self.checkpoints.load(store, key).unwrap_or_else(|error| {
            self.note(format!("the job ignores a checkpoint and repeats its work: {error}"));
            None
        })?;
        if store == Store::Checkpoint && !self.has_resumed && !self.saved.contains(key) {
            self.has_resumed = true;
            emit(Event::Resumed);
        }
        Some(bytes)
    }

    fn save(&mut self, store: Store, key: &str, bytes: &[u8]) {
        let began = Instant::now();
        let (needed, allowed) = (self.checkpoints.bytes_needed(bytes), self.limits.disk_bytes());
        if store == Store::Cache && needed > allowed / 2 {
            let note = "a restart would compute embeddings again: raise `budget.disk_mib`";
            return self.note(note.to_owned());
        }
        if needed > allowed {
            exit_exhausted(Resource::Disk);
        }
        if let Err(error) = self.checkpoints.save(store, key, bytes) {
            self.note(format!("the job goes on without a new checkpoint: {error}"));
        }
        if store == Store::Checkpoint {
            self.saved.insert(key.to_owned());
            // The interval grows with the job, so that a kill costs about a fifth of the work.
            let interval =
                (self.elapsed() / 4).clamp(CHECKPOINT_INTERVAL_MIN, CHECKPOINT_INTERVAL_MAX);
            self.next_checkpoint =
                Instant::now() + interval.max(began.elapsed() * CHECKPOINT_COST_FACTOR);
        }
    }
}
