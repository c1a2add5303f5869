//! Progress of long work with the time left: a bar on a terminal, and lines in a log.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use crate::output::Output;

/// Time before the first line. Short work prints none.
const FIRST_LINE: Duration = Duration::from_secs(2);
/// Maximum interval between lines. The interval doubles up to it.
const LINE_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Display of progress on standard error.
pub struct Meter {
    output: Output,
    bar: ProgressBar,
    stage: String,
    /// The first update with the current number of steps. A resumed run does not start at step 0.
    origin: Option<(Instant, u64)>,
    last_update: Instant,
    last_line: Instant,
    line_interval: Duration,
}

impl Meter {
    /// Starts to show the progress of a stage.
    pub fn new(output: &Output, stage: &'static str) -> Self {
        let bar = output.progress(1, stage);
        if let Ok(style) = ProgressStyle::with_template("{bar:16} {wide_msg}") {
            bar.set_style(style.progress_chars("━╸─"));
        }
        Self {
            output: output.clone(),
            bar,
            stage: stage.to_owned(),
            origin: None,
            last_update: Instant::now(),
            last_line: Instant::now(),
            line_interval: FIRST_LINE,
        }
    }

    /// Goes on to another stage.
    pub fn begin(&mut self, stage: &str) {
        // A stage may name a file or a label.
        self.stage = stage.replace(char::is_control, " ");
        self.origin = None;
        self.bar.set_position(0);
        self.bar.set_message(self.stage.clone());
    }

    /// Shows that `step` of at most `steps` steps are done. `detail` ends the line.
    pub fn update(&mut self, step: u64, steps: u64, detail: &str) {
        if self.bar.length() != Some(steps) || step < self.bar.position() {
            self.origin = None;
            self.bar.set_length(steps);
        }
        self.last_update = Instant::now();
        self.bar.set_position(step);
        let (began, first) = *self.origin.get_or_insert((Instant::now(), step));
        if step <= first {
            return;
        }
        let pace = began.elapsed().as_secs_f64() / (step - first) as f64;
        let left = describe_seconds((pace * steps.saturating_sub(step) as f64).ceil() as u64);
        let percent = step.saturating_mul(100) / steps.max(step);
        let line = format!("{}: {percent} %, up to {left} left{detail}", self.stage);
        if !self.bar.is_hidden() {
            self.bar.set_message(line);
        } else if self.last_line.elapsed() >= self.line_interval {
            self.output.note(line);
            self.last_line = Instant::now();
            self.line_interval = (2 * self.line_interval).min(LINE_INTERVAL_MAX);
        }
    }

    /// Leaves the time since the last update out of the pace. An early checkpoint can take as long
    /// as a hundred steps.
    pub fn skip_pause(&mut self) {
        if let Some((began, _)) = &mut self.origin {
            *began += self.last_update.elapsed();
        }
        self.last_update = Instant::now();
    }

    /// Prints a warning above the bar.
    pub fn warn(&self, text: &str) {
        self.bar.suspend(|| self.output.warn(text));
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn describe_seconds(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{} h {} min", seconds / 3_600, seconds / 60 % 60),
    }
}
