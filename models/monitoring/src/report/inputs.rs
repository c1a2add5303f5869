//! The texts of the alerts about a model's inputs. They name columns and problems, but no values and
//! no figures: an alert leaves the cluster, and each new text would be a write to the log.

use verdict_drift::{Finding, LONG_ROWS, Problem, SHORT_ROWS};

use super::ModelHealth;

/// The most problems, and the most columns, that an alert names.
const NAMED_MAX: usize = 8;
/// The length from which a text takes no further problem, because an alert would cut it.
const EXTENDED_BYTES_MAX: usize = 600;
/// The phrase for the problems that an alert does not name.
const MORE: &str = "and more";

/// The condition of one alert about inputs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputCondition {
    /// Name of the alert.
    pub name: &'static str,
    /// A phrase for each named problem.
    problems: Vec<String>,
    /// A phrase for the other columns that drift.
    drift: Option<String>,
    is_lingering: bool,
    /// See [`ModelHealth::rows`].
    rows: Option<u64>,
}

impl InputCondition {
    /// Returns the alert's text, or `None` if it does not fire. `known` is the text that fires
    /// now. It stays until another problem begins.
    #[must_use]
    pub fn summary(&self, known: Option<&str>) -> Option<String> {
        let phrases: Vec<&str> =
            self.problems.iter().chain(&self.drift).map(String::as_str).collect();
        let Some(known) = known else { return (!phrases.is_empty()).then(|| phrases.join("; ")) };

        // The earlier problems stay in the text, so that two of them cannot take turns.
        let mut new: Vec<&str> = self.problems.iter().map(String::as_str).collect();
        new.retain(|problem| *problem != MORE && !known.contains(problem));
        let is_full = known.len() >= EXTENDED_BYTES_MAX || known.split("; ").count() >= NAMED_MAX;
        if !new.is_empty() && !is_full {
            let earlier = known.replace("; earlier: ", "; ");
            return Some(format!("{}; earlier: {earlier}", new.join("; ")));
        }
        let goes_on = self.is_lingering || !phrases.is_empty() || self.lacks_rows_for(known);
        goes_on.then(|| known.to_owned())
    }

    /// Returns whether a new version has too few rows to show that an alert's problem has ended.
    fn lacks_rows_for(&self, summary: &str) -> bool {
        let names_new_texts = summary.contains(Problem::NewTexts.describe());
        let rows_min = if names_new_texts { LONG_ROWS } else { SHORT_ROWS };
        self.rows.is_some_and(|rows| rows < rows_min)
    }
}

const fn is_new_texts(finding: &Finding) -> bool {
    matches!(finding.problem, Problem::NewTexts)
}

fn phrases(findings: &[&Finding]) -> Vec<String> {
    let phrase = |finding: &&Finding| match finding.column.as_str() {
        "" => finding.problem.describe().to_owned(),
        column => format!("{column}: {}", finding.problem.describe()),
    };
    let more = (findings.len() > NAMED_MAX).then(|| MORE.to_owned());
    findings.iter().take(NAMED_MAX).map(phrase).chain(more).collect()
}

impl ModelHealth {
    /// Returns the conditions of the alerts `drift` and `data_quality`.
    #[must_use]
    pub fn input_conditions(&self) -> [InputCondition; 2] {
        let (new_texts, broken): (Vec<&Finding>, Vec<&Finding>) =
            self.quality.iter().partition(|finding| is_new_texts(finding));

        let mut drifted: Vec<&str> = self.drifted.iter().map(String::as_str).collect();
        drifted.retain(|name| new_texts.iter().all(|finding| finding.column != *name));
        let more = if drifted.len() > NAMED_MAX { " and more" } else { "" };
        drifted.truncate(NAMED_MAX);

        let drift = InputCondition {
            name: "drift",
            problems: phrases(&new_texts),
            drift: (!drifted.is_empty())
                .then(|| format!("inputs drift: {}{more}", drifted.join(", "))),
            is_lingering: !self.lingering.drifted.is_empty(),
            rows: self.rows,
        };
        let quality = InputCondition {
            name: "data_quality",
            problems: phrases(&broken),
            drift: None,
            is_lingering: !self.lingering.findings.iter().all(is_new_texts),
            rows: self.rows,
        };
        [drift, quality]
    }
}

#[cfg(test)]
mod tests {
    use verdict_drift::InputProblems;

    use super::*;

    fn finding(column: &str, problem: Problem) -> Finding {
        let message = "a value".to_owned();
        let column = column.to_owned();
        Finding { column, problem, share: 1.0, serious: true, message, examples: Vec::new() }
    }

    fn summaries(health: &ModelHealth, known: Option<&str>) -> [Option<String>; 2] {
        health.input_conditions().map(|condition| condition.summary(known))
    }

    #[test]
    fn an_alert_says_what_changed() {
        let health = ModelHealth {
            drifted: vec!["note".into(), "amount".into()],
            quality: vec![finding("name", Problem::Empty), finding("note", Problem::NewTexts)],
            ..ModelHealth::default()
        };

        assert_eq!(
            summaries(&health, None).map(Option::unwrap),
            ["note: there are new kinds of text; inputs drift: amount", "name: texts are empty"]
        );
    }

    #[test]
    fn a_text_stays_while_its_problem_lingers_until_another_begins() {
        let known = Some("name: texts are empty");
        let findings = vec![finding("name", Problem::Empty)];
        let lingering = InputProblems { findings, drifted: Vec::new() };
        let mut health = ModelHealth { lingering, ..ModelHealth::default() };
        assert_eq!(summaries(&health, None), [None, None]);
        assert_eq!(summaries(&health, known), [None, known.map(str::to_owned)]);

        health.quality.push(finding("note", Problem::Shorter));
        let [_, quality] = summaries(&health, known);
        let both = "note: texts are shorter, as if truncated; earlier: name: texts are empty";
        assert_eq!(quality.as_deref(), Some(both));

        assert_eq!(summaries(&ModelHealth::default(), known), [None, None]);
    }

    #[test]
    fn columns_that_break_in_turn_give_one_list_that_stops_growing() {
        let mut health = ModelHealth::default();
        let mut text: Option<String> = None;
        for column in 0..2 * NAMED_MAX {
            health.quality.push(finding(&format!("c{column}"), Problem::Empty));
            [_, text] = summaries(&health, text.as_deref());
        }

        let text = text.unwrap();
        assert_eq!(text.matches("earlier").count(), 1, "{text}");
        assert_eq!(text.split("; ").count(), NAMED_MAX, "{text}");
    }
}
