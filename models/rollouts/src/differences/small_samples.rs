//! The judgement of changes that the sample of all differences would miss: a class that the
//! challenger loses, and its declines where the champion abstains.
//!
//! A case without a label counts for neither side, so labels that people choose cannot tip a result.

use super::{ClassVerdict, Differences, LOSS_MAX, Score};
use crate::evidence::{ClassChanges, ClassCounts, Counts, SMALL_SAMPLE};

/// The labels that must confirm the champion before a class is lost. Fewer may be reviewers' errors.
const LOST_MIN: usize = 3;
/// Fewer doubtful answers than that hold a step until they are rarer than this share of all
/// confident answers. Otherwise a scheme with many rare classes would always have one open.
const DOUBTFUL_SHARE_MIN: f64 = 0.001;

/// Judges each class of which the challenger changes most confident answers.
pub(super) fn find_lost_classes(classes: &ClassChanges) -> Vec<Differences> {
    let confident = classes.confident.total().count;
    let suspected = classes.by_class.iter().filter(|(_, class)| class.changed.count > class.kept);
    suspected.map(|(name, class)| judge_class(name, class, confident)).collect()
}

/// A class is lost if the challenger changes more of the champion's right answers than it keeps.
fn judge_class(name: &str, class: &ClassCounts, confident: i64) -> Differences {
    let cases = class.changed.sample();
    let score = Score::of(cases.iter());
    let cleared = score.labels - score.lost;
    let doubtful = cases.len() - cleared;

    let answers_per_case = class.changed.count as f64 / cases.len().max(1) as f64;
    let outnumber_kept = |count: usize| count as f64 * answers_per_case > class.kept as f64;
    let is_rare = doubtful < LOST_MIN && (doubtful as f64) < DOUBTFUL_SHARE_MIN * confident as f64;

    let verdict = if score.lost >= LOST_MIN && outnumber_kept(score.lost) {
        ClassVerdict::Harm
    } else if is_rare || cleared >= 2 * doubtful || !outnumber_kept(doubtful) {
        ClassVerdict::Passed
    } else {
        ClassVerdict::Open
    };

    let changed = class.changed.count;
    let all = changed.saturating_add(class.kept);
    let change = format!("changes {changed} of the champion's {all} confident answers `{name}`");
    Differences { verdict, change, score, cases }
}

/// Judges the classes by which the challenger declines many requests that the champion is unsure of.
/// The default guardrail of declines leaves those of a new class to this check.
pub(super) fn find_new_declines(counts: &Counts) -> Option<Differences> {
    let declined = &counts.classes.declined;
    let cases = declined.sample();
    let [_, share] = counts.rates([0, declined.count]);
    // One busy unit gives one case, however often it is declined.
    if share <= LOSS_MAX || cases.len() < LOST_MIN {
        return None;
    }

    let score = Score::of(cases.iter());
    let right = score.gained_known + score.gained_new;
    let verdict = if score.labels - right >= SMALL_SAMPLE / 2 {
        ClassVerdict::Harm
    } else if right >= SMALL_SAMPLE / 2 {
        ClassVerdict::Passed
    } else {
        ClassVerdict::Open
    };

    let change = format!("declines {} requests on which the champion abstains", declined.count);
    Some(Differences { verdict, change, score, cases })
}
