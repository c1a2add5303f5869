//! The judgement of a challenger that changes the champion's confident classes.
//!
//! Only a changed class can be a new error. So the loss of accuracy is the share of changed classes
//! times the champion's lead among them, and a few dozen reviews measure that lead.

mod small_samples;

use std::collections::BTreeSet;
use std::fmt;

use crate::evidence::{ClassChanges, Counts, Difference, Evidence, RightSide};
use crate::guardrails::{Scope, merge};
use crate::rollout::Rollout;

/// The share of the confident classes that may change unchecked, and so the largest accepted loss.
const LOSS_MAX: f64 = 0.02;
/// The largest estimated loss, after all gains, with which a complete sample passes.
const NET_LOSS_MAX: f64 = 0.01;
/// The differences that go to reviewers, and as many again for small samples. Some stay unclear.
const CASES_MAX: usize = 80;
/// The fewest labels that can decide, and the labels that always do.
const LABELS_MIN: usize = 10;
const LABELS_ENOUGH: usize = 50;
/// The standard errors that a result needs before it has enough labels. Each new label is a look.
const EARLY_ERRORS: f64 = 2.5;
/// The share of the sample from which chosen labels count like reviews.
const COVERAGE_MIN: f64 = 0.9;

/// What the changed classes mean for a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClassVerdict {
    /// Labels show that the challenger is not worse.
    Passed,
    /// More differences or labels must come.
    Open,
    /// Labels show that the challenger is worse.
    Harm,
}

/// The labels of differences.
#[derive(Debug, Clone, Copy, Default)]
struct Score {
    labels: usize,
    /// Those that confirm the champion.
    lost: usize,
    /// Those that confirm the challenger, in a class that the champion has or lacks.
    gained_known: usize,
    gained_new: usize,
}

impl Score {
    fn of<'a>(differences: impl Iterator<Item = &'a Difference>) -> Self {
        let mut score = Self::default();
        for difference in differences {
            score.labels += usize::from(difference.right.is_some());
            match difference.right {
                Some(RightSide::Champion) => score.lost += 1,
                Some(RightSide::Challenger) if difference.is_new_class => score.gained_new += 1,
                Some(RightSide::Challenger) => score.gained_known += 1,
                Some(RightSide::Neither) | None => {}
            }
        }
        score
    }

    /// Returns the champion's lead per label, plus some standard errors. A new class makes up for
    /// nothing here, because it must not cost the old ones.
    fn lead(&self, errors: f64) -> f64 {
        // One more label for each side keeps the error of a one-sided result above 0.
        let labels = self.labels as f64 + 2.0;
        let mean = (self.lost as f64 - self.gained_known as f64) / labels;
        let square = (self.lost + self.gained_known + 2) as f64 / labels;
        mean + errors * ((square - mean * mean) / labels).sqrt()
    }

    fn net_lead(&self) -> f64 {
        let gained = self.gained_known + self.gained_new;
        (self.lost as f64 - gained as f64) / self.labels.max(1) as f64
    }

    /// Judges a challenger that changes this share of the confident classes.
    fn judge(&self, share: f64) -> ClassVerdict {
        if self.labels < LABELS_MIN {
            return ClassVerdict::Open;
        }
        if self.labels >= LABELS_ENOUGH {
            let is_worse =
                share * self.lead(-1.0) > LOSS_MAX || share * self.net_lead() > NET_LOSS_MAX;
            return if is_worse { ClassVerdict::Harm } else { ClassVerdict::Passed };
        }

        if share * self.lead(-EARLY_ERRORS) > LOSS_MAX {
            ClassVerdict::Harm
        } else if share * self.lead(EARLY_ERRORS) <= LOSS_MAX {
            ClassVerdict::Passed
        } else {
            ClassVerdict::Open
        }
    }
}

impl fmt::Display for Score {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { labels, lost, gained_known, gained_new } = *self;
        if labels == 0 {
            return Ok(());
        }

        let gained = gained_known + gained_new;
        write!(
            formatter,
            "; of {labels} checked, the champion is right in {lost} and the challenger in {gained}"
        )?;
        if gained_new > 0 {
            write!(formatter, " ({gained_new} by a new class)")?;
        }
        Ok(())
    }
}

/// Changes of classes that could do harm, with their labels.
pub(crate) struct Differences {
    pub verdict: ClassVerdict,
    /// What the challenger does, as a phrase with numbers.
    change: String,
    score: Score,
    /// The differences for reviewers, oldest first.
    cases: Vec<Difference>,
}

impl Differences {
    /// Returns each change that needs labels: first that of all classes, then the smaller ones.
    pub(crate) fn find(counts: &Counts) -> Vec<Self> {
        let mut found = Vec::from_iter(Self::of_all_classes(counts));
        found.extend(small_samples::find_new_declines(counts));
        found.extend(small_samples::find_lost_classes(&counts.classes));
        found
    }

    /// Returns `None` if the challenger changes too few classes to harm the accuracy.
    fn of_all_classes(counts: &Counts) -> Option<Self> {
        let mut sample = counts.classes.sample();
        let share = changed_share(&counts.classes, sample.len());
        if share <= LOSS_MAX {
            return None;
        }

        let all = Score::of(sample.iter());
        // Later differences have reviews only if their class is suspected.
        sample.truncate(CASES_MAX);
        let unbiased = Score::of(sample.iter().filter(|difference| difference.is_unbiased));
        let of_cases = Score::of(sample.iter());

        // People correct the champion's errors. Such labels can prove harm, but never rule it out.
        let score = if of_cases.labels as f64 >= COVERAGE_MIN * sample.len() as f64 {
            of_cases
        } else if all.judge(share) == ClassVerdict::Harm {
            all
        } else {
            unbiased
        };

        // A sample that cannot decide yet is not worth the reviewers' time.
        if sample.len() < LABELS_MIN {
            sample.clear();
        }
        let total = counts.classes.confident.total();
        let change =
            format!("changes {} of the champion's {} confident classes", total.sum, total.count);
        Some(Self { verdict: score.judge(share), change, score, cases: sample })
    }

    /// Returns the decisions whose reviews an open verdict still needs.
    fn unreviewed(&self) -> impl Iterator<Item = u128> {
        let cases = self.cases.iter().filter(|_| self.verdict == ClassVerdict::Open);
        cases.filter(|difference| !difference.is_unbiased).map(|difference| difference.decision)
    }

    /// Describes what an open verdict waits for.
    pub(crate) fn describe_wait(&self, queue: Option<&str>) -> String {
        match queue {
            _ if self.unreviewed().next().is_none() => {
                format!("{self}: the step needs more decisions")
            }
            Some(queue) => format!(
                "{self}: resolve the sampled cases in the queue {queue}, with the right class as `code`"
            ),
            None => format!(
                "{self}: the flow has no queue, so give it one, or check the challenger and `force` the step"
            ),
        }
    }
}

/// Returns the share of the confident classes that change. A few busy units cannot raise it.
fn changed_share(classes: &ClassChanges, changed_groups: usize) -> f64 {
    let total = classes.confident.total();
    let of_decisions = total.sum as f64 / total.count.max(1) as f64;
    let of_groups = changed_groups as f64 / classes.confident.iter().count().max(1) as f64;
    of_decisions.min(of_groups)
}

impl fmt::Display for Differences {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the challenger {}{}", self.change, self.score)
    }
}

/// Returns the decisions that reviewers must classify before the rollout can go on.
#[must_use]
pub fn wanted_reviews(rollout: &Rollout, evidence: &Evidence) -> Vec<u128> {
    if !rollout.state.phase.advances_traffic() {
        return Vec::new();
    }

    let differences = Differences::find(&merge(rollout, evidence, &Scope::All));
    let mut wanted = BTreeSet::new();
    for decision in differences.iter().flat_map(Differences::unreviewed) {
        if wanted.len() < 2 * CASES_MAX {
            wanted.insert(decision);
        }
    }
    wanted.into_iter().collect()
}
