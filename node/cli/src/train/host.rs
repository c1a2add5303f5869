//! Host of a training on the command line: progress, signals, checkpoints and the cache.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};
use verdict_training::{Progress, Store, TrainHost};

use super::checkpoints::{Checkpoints, TrainingIdentity};
use super::store::FileStore;
use crate::meter::Meter;
use crate::output::Output;
use crate::{EXIT_FAILED, Failure, data};

/// Minimum time between checkpoints.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Training runs this many times as long as the last checkpoint took to write, before the next.
const CHECKPOINT_COST_FACTOR: u32 = 30;

/// Arguments that do not affect the model.
#[derive(Debug, Args)]
#[command(next_help_heading = "Interruption and cache")]
pub(super) struct HostArgs {
    /// Continue after Ctrl-C or a kill. Data and all other options must be the same.
    #[arg(long)]
    resume: bool,
    /// Place of the hidden folder with checkpoints; default: beside --out.
    #[arg(long, value_name = "DIR")]
    checkpoint_dir: Option<PathBuf>,
    /// Folder for embeddings that later trainings reuse; default: ~/.cache/verdict.
    #[arg(long, value_name = "DIR")]
    cache_dir: Option<PathBuf>,
    /// Maximum size of the cache in megabytes; 0 turns it off.
    #[arg(long, value_name = "N", default_value_t = 2_000)]
    cache_mb: u32,
}

impl HostArgs {
    fn cache_folder(&self) -> Option<PathBuf> {
        let variable =
            |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
        self.cache_dir.clone().or_else(|| Some(base?.join("verdict"))).filter(|_| self.cache_mb > 0)
    }
}

pub(super) struct CommandHost {
    meter: Meter,
    began: Instant,
    is_stopping: Arc<AtomicBool>,
    checkpoints: Checkpoints,
    next_checkpoint: Instant,
    cache: Option<FileStore>,
    cache_bytes_max: u64,
    notes: Vec<String>,
}

impl CommandHost {
    /// Prepares a training into the model folder `out`.
    pub fn open(
        arguments: &HostArgs,
        out: &Path,
        identity: TrainingIdentity,
        output: &Output,
    ) -> Result<Self, Failure> {
        let is_stopping = watch_signals().map_err(anyhow::Error::from)?;
        let mut checkpoints =
            Checkpoints::open(out, arguments.checkpoint_dir.as_deref(), identity)?;
        let folder = checkpoints.folder().display().to_string();
        if arguments.resume && checkpoints.resume()? {
            output.note(format!("Resuming from the checkpoint in {folder}."));
        } else if arguments.resume {
            output.warn(format!("{folder} has no usable checkpoint: the training starts anew."));
        } else if checkpoints.has_earlier() {
            output.warn(format!(
                "without --resume, this training replaces the checkpoint in {folder}."
            ));
        }
        Ok(Self {
            meter: Meter::new(output, "training"),
            began: Instant::now(),
            is_stopping,
            checkpoints,
            next_checkpoint: Instant::now() + CHECKPOINT_INTERVAL_MIN,
            cache: arguments.cache_folder().map(|folder| FileStore { folder }),
            cache_bytes_max: u64::from(arguments.cache_mb) * 1_000_000,
            notes: Vec::new(),
        })
    }

    /// Removes the checkpoints once the model is written, and returns the training's notes.
    pub fn finish(mut self) -> Vec<String> {
        if let Err(error) = self.checkpoints.clear() {
            self.note(data::unwritable(self.checkpoints.folder(), &error));
        }
        self.notes
    }

    fn save_checkpoint(&mut self, key: &str, bytes: &[u8]) {
        // A user who forgot --resume and presses Ctrl-C at once keeps the earlier work.
        if self.should_stop() && self.checkpoints.has_earlier() {
            return;
        }
        let began = Instant::now();
        if let Err(error) = self.checkpoints.save(key, bytes) {
            let reason = data::unwritable(self.checkpoints.folder(), &error);
            self.note(format!("the training goes on without a new checkpoint, because {reason}"));
        }
        let interval = (began.elapsed() * CHECKPOINT_COST_FACTOR).max(CHECKPOINT_INTERVAL_MIN);
        self.next_checkpoint = Instant::now() + interval;
        self.meter.skip_pause();
    }

    fn save_in_cache(&mut self, key: &str, bytes: &[u8]) {
        let Some(cache) = &self.cache else { return };
        if bytes.len() as u64 >= self.cache_bytes_max {
            return self.note("a result is larger than the cache: raise --cache-mb".to_owned());
        }
        if let Err(error) =
            cache.write(key, bytes).and_then(|()| cache.shrink(self.cache_bytes_max))
        {
            let reason = data::unwritable(&cache.folder, &error);
            self.note(format!("the training goes on without caching, because {reason}"));
        }
    }
}

impl TrainHost for CommandHost {
    fn progress(&mut self, progress: Progress) {
        let mut detail = String::new();
        if progress.epoch > 0 {
            let phase = if progress.refit { "refit" } else { "epoch" };
            detail = format!(", {phase} {}, loss {:.4}", progress.epoch, progress.loss);
        }
        detail.extend(progress.validation_accuracy.map(|share| format!(", validation {share:.4}")));
        self.meter.update(progress.step, progress.steps_max, &detail);
    }

    fn stage(&mut self, stage: &str) {
        self.meter.begin(stage);
    }

    fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.meter.warn(&format!("{note}."));
            self.notes.push(note);
        }
    }

    fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    fn should_stop(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    fn is_checkpoint_due(&self) -> bool {
        Instant::now() >= self.next_checkpoint
    }

    fn load(&mut self, store: Store, key: &str) -> Option<Vec<u8>> {
        let (entry, kind) = match store {
            Store::Checkpoint => (self.checkpoints.load(key), "a checkpoint"),
            Store::Cache => (self.cache.as_ref()?.read(key), "an entry of the cache"),
        };
        entry.unwrap_or_else(|_| {
            self.note(format!("{kind} is corrupted or unreadable, so its work is repeated"));
            None
        })
    }

    fn save(&mut self, store: Store, key: &str, bytes: &[u8]) {
        match store {
            Store::Checkpoint => self.save_checkpoint(key, bytes),
            Store::Cache => self.save_in_cache(key, bytes),
        }
    }
}

/// Returns a flag that the first SIGINT or SIGTERM sets. A later Ctrl-C ends the process.
fn watch_signals() -> io::Result<Arc<AtomicBool>> {
    /// Tools such as `timeout` send one signal twice: to the process and to its group.
    const ECHO: Duration = Duration::from_millis(200);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let listen = |kind| runtime.block_on(async { signal(kind) });
    let (mut interrupt, mut terminate) =
        (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    let is_stopping = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&is_stopping);
    let watch = async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        flag.store(true, Ordering::Relaxed);
        crate::output::write_err("\nStopping after this step. Press Ctrl-C again to stop at once.");
        let first = Instant::now();
        while interrupt.recv().await.is_some() {
            if first.elapsed() > ECHO {
                std::process::exit(EXIT_FAILED.into());
            }
        }
    };
    std::thread::Builder::new()
        .name("signals".to_owned())
        .spawn(move || runtime.block_on(watch))?;
    Ok(is_stopping)
}
