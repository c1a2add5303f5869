//! The usual windows and features of a key: its pace, its amounts and its share of positive labels.

use verdict_config::TimestampMs;
use verdict_config::definition::NAMED_WINDOWS_MAX;
use verdict_config::time::{DAY_MS, DurationMs, HOUR_MS};
use verdict_history_files::Survey;

use super::Outline;
use crate::yaml::scalar;

/// The lengths from which the longest window is chosen.
const LENGTHS_MS: [i64; 8] =
    [30 * DAY_MS, 14 * DAY_MS, 7 * DAY_MS, 3 * DAY_MS, DAY_MS, 6 * HOUR_MS, HOUR_MS, 60_000];

/// Returns how far windows may reach back, so that a good part of the file is warm and mature.
pub(super) fn longest_reach(survey: &Survey, since: Option<TimestampMs>, mature_ms: i64) -> i64 {
    let Some([first, last]) = survey.span else { return 30 * DAY_MS + mature_ms };
    // The first row is seldom at midnight, and `--since` usually is.
    if let Some(warming) = since.map(|since| since.0 - first.0).filter(|ms| *ms >= DAY_MS) {
        return warming + HOUR_MS;
    }
    let newest = survey.newest_outcome.map_or(last, |newest| newest.max(last));
    let mature = newest.0 - mature_ms - first.0;
    let of_all = (last.0 - first.0) / 3 * 2;
    if mature > 0 { of_all.min(mature / 4 * 3) } else { of_all }
}

/// Returns at most three ascending lengths that fit.
fn lengths(reach_ms: i64) -> Vec<DurationMs> {
    let longest = LENGTHS_MS.into_iter().find(|length| *length <= reach_ms);
    let shorter = [7 * DAY_MS, DAY_MS, HOUR_MS].into_iter().filter(|it| Some(*it) < longest);
    let mut all: Vec<DurationMs> =
        longest.into_iter().chain(shorter).take(3).map(DurationMs).collect();
    all.reverse();
    all
}

/// A window or a feature.
pub(super) struct Definition {
    pub name: String,
    /// The key that it is about; empty for the time of the decision.
    pub key: String,
    /// The keys of a window, or the expression of a feature.
    pub text: String,
    /// The text of a principal reason.
    pub description: String,
}

/// The windows and features of a new flow.
#[derive(Default)]
pub(super) struct Definitions {
    pub windows: Vec<Definition>,
    pub features: Vec<Definition>,
    /// The unit's count over the shortest length.
    pub pace: Option<String>,
    /// The unit's amount over its mean, and that mean.
    pub ratio: Option<(String, String)>,
}

/// Writer of one key's definitions, the most useful first.
struct KeyWriter<'a> {
    all: &'a mut Definitions,
    outline: &'a Outline,
    key: &'a str,
    windows_left: usize,
}

impl Definitions {
    pub(super) fn new(outline: &Outline) -> Self {
        let mut all = Self::default();
        for key in &outline.keys {
            let windows_left = NAMED_WINDOWS_MAX / outline.keys.len();
            KeyWriter { all: &mut all, outline, key, windows_left }.write();
        }
        let mut writer = KeyWriter { all: &mut all, outline, key: "", windows_left: 0 };
        writer.add_feature("hour", "as_of.getHours()".to_owned(), "Hour of the day in UTC");
        writer.add_feature("weekday", "as_of.getDayOfWeek()".to_owned(), "Day of the week");
        all
    }
}

impl KeyWriter<'_> {
    /// Returns a definition under a name that nothing else has.
    fn define(&self, suffix: &str, text: String, description: &str) -> Definition {
        let prefix: String = self.key.chars().take(36).collect();
        let wanted =
            if prefix.is_empty() { suffix.to_owned() } else { format!("{prefix}_{suffix}") };
        let defined = self.all.windows.iter().chain(&self.all.features).map(|it| &it.name);
        let taken = defined.chain(self.outline.fields.iter().map(|(name, _)| name));
        let mut name = wanted.clone();
        for number in 2.. {
            if taken.clone().all(|other| *other != name) {
                break;
            }
            name = format!("{wanted}_{number}");
        }
        Definition { name, key: self.key.to_owned(), text, description: description.to_owned() }
    }

    /// Adds a window if the key has one left, and returns its name.
    fn add_window(&mut self, suffix: &str, keys: &str, description: &str) -> Option<String> {
        self.windows_left = self.windows_left.checked_sub(1)?;
        let window = self.define(suffix, format!("{keys}, key: {}", scalar(self.key)), description);
        let name = window.name.clone();
        self.all.windows.push(window);
        Some(name)
    }

    fn add_feature(&mut self, suffix: &str, expression: String, description: &str) -> String {
        let feature = self.define(suffix, expression, description);
        let name = feature.name.clone();
        self.all.features.push(feature);
        name
    }

    fn write(&mut self) {
        let Outline { reach_ms, mature_after, .. } = *self.outline;
        let plain = lengths(reach_ms.max(60_000));
        let (Some(&shortest), Some((&longest, shorter))) = (plain.first(), plain.split_last())
        else {
            return;
        };
        let delay = DurationMs((mature_after.0 + 999) / 1_000 * 1_000);
        // A delay is at most 90 days, and at most a hundred lengths.
        let mut delayed = lengths(reach_ms - delay.0);
        delayed.retain(|length| (1..=(90 * DAY_MS).min(100 * length.0)).contains(&delay.0));
        // The middle length comes first, so that a key with few windows has that.
        let first = delayed.len() / 2;
        delayed.rotate_left(first);

        let pace = self.add_count(shortest);
        let usual = self.add_usual_amount(longest);
        if self.all.pace.is_none() {
            (self.all.pace, self.all.ratio) = (pace, usual.clone());
        }
        match delayed.first() {
            Some(length) => drop(self.add_rate(*length, delay)),
            None => drop(self.add_positives(longest, "")),
        }
        for length in plain.iter().skip(1) {
            self.add_count(*length);
        }
        if let Some(longest) = delayed.iter().max_by_key(|it| it.0) {
            self.add_last_label(*longest, delay);
        }
        if let Some((_, mean)) = &usual {
            self.add_amounts(mean, longest, shorter);
        }
        for length in delayed.iter().skip(1) {
            self.add_rate(*length, delay);
        }
        let description = format!("Seconds since the last decision of this {}", self.key);
        self.add_window("since_last", &format!("of: since_last, over: {longest}"), &description);
    }

    fn add_count(&mut self, over: DurationMs) -> Option<String> {
        let description = format!("Decisions of this {} in {over}", self.key);
        self.add_window(&format!("count_{over}"), &format!("of: count, over: {over}"), &description)
    }

    fn add_amount(&mut self, of: &str, word: &str, over: DurationMs) -> Option<String> {
        let amount = self.outline.amount.as_ref()?;
        let keys = format!("of: {of}, over: {over}, value: {}", scalar(amount));
        self.add_window(
            &format!("{of}_{over}"),
            &keys,
            &format!("{word} {amount} of this {} in {over}", self.key),
        )
    }

    /// Adds the long mean and the amount's ratio to it, and returns the ratio and the mean.
    fn add_usual_amount(&mut self, over: DurationMs) -> Option<(String, String)> {
        let (amount, mean) =
            (self.outline.amount.as_ref()?, self.add_amount("mean", "Mean", over)?);
        let description = format!("The {amount} against the mean of this {}", self.key);
        let ratio = format!("double({amount}) / double(windows.{mean})");
        Some((self.add_feature("amount_ratio", ratio, &description), mean))
    }

    fn add_amounts(
        &mut self,
        mean: &str,
        longest: DurationMs,
        shorter: &[DurationMs],
    ) -> Option<String> {
        let (amount, key) = (self.outline.amount.as_ref()?, self.key);
        let means = shorter.iter().map(|over| ("mean", "Mean", *over));
        for (of, word, over) in means.chain(shorter.last().map(|over| ("max", "Largest", *over))) {
            let short = self.add_amount(of, word, over)?;
            let ratio = format!("double(windows.{short}) / double(windows.{mean})");
            let description = format!("{word} {amount} in {over} against the mean of this {key}");
            self.add_feature(&format!("{of}_ratio_{over}"), ratio, &description);
        }
        let spread = self.add_amount("stddev", "Spread of the", longest)?;
        let score = format!("(double({amount}) - double(windows.{mean})) / windows.{spread}");
        Some(self.add_feature(
            "amount_z",
            score,
            &format!("How unusual the {amount} is for this {key}"),
        ))
    }

    fn add_positives(&mut self, over: DurationMs, delay: &str) -> Option<String> {
        let keys = format!("of: count, over: {over}{delay}, where: 'label == \"positive\"'");
        self.add_window(
            &format!("frauds_{over}"),
            &keys,
            &format!("Known frauds of this {} in {over}", self.key),
        )
    }

    fn add_rate(&mut self, over: DurationMs, delay: DurationMs) -> Option<String> {
        let (key, delay) = (self.key, format!(", delay: {delay}"));
        let frauds = self.add_positives(over, &delay)?;
        let description = format!("Decisions of this {key} with a known label in {over}");
        let known = self.add_window(
            &format!("known_{over}"),
            &format!("of: count, over: {over}{delay}"),
            &description,
        )?;
        let rate = format!("double(windows.{frauds}) / double(windows.{known})");
        Some(self.add_feature(
            &format!("fraud_rate_{over}"),
            rate,
            &format!("Share of frauds of this {key} in {over}"),
        ))
    }

    fn add_last_label(&mut self, over: DurationMs, delay: DurationMs) -> Option<String> {
        let (key, keys) = (self.key, format!("of: since_last, over: {over}, delay: {delay}"));
        let description = format!("Seconds since the last known fraud of this {key}");
        let fraud = self.add_window(
            "since_fraud",
            &format!("{keys}, where: 'label == \"positive\"'"),
            &description,
        )?;
        let known = self.add_window(
            "since_known",
            &keys,
            &format!("Age of the newest known label of this {key}"),
        )?;
        let description = format!("Seconds for which this {key} has been good since a fraud");
        Some(self.add_feature(
            "good_for",
            format!("windows.{fraud} - windows.{known}"),
            &description,
        ))
    }
}
