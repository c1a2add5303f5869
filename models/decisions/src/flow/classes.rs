//! The classes that a flow's models can give, and the rules that depend on them.

use std::collections::BTreeSet;

use verdict_config::flags::FlagSet;

use super::{CompiledFlow, Selection};
use crate::stage::Stage;

/// The fact by which rules read the class.
const CLASS_FACT: &str = "classification.label";
/// The most classes that a message names.
const NAMED_MAX: usize = 5;

/// One model or ensemble that can classify.
#[derive(PartialEq, Eq)]
struct Classifier<'a> {
    models: Vec<&'a str>,
    /// Its labels, and their codes at each level of the hierarchy.
    classes: BTreeSet<&'a str>,
}

impl CompiledFlow {
    fn classifiers(&self, flags: &FlagSet) -> Vec<Classifier<'_>> {
        let choices = self.choices_of(Stage::Classify);
        let selections = choices.flat_map(|choice| self.selections(choice, flags));
        let all = selections.map(|selection| self.describe_classifier(&selection));
        all.filter(|classifier| !classifier.models.is_empty()).collect()
    }

    fn describe_classifier(&self, selection: &Selection) -> Classifier<'_> {
        let mut classifier = Classifier { models: Vec::new(), classes: BTreeSet::new() };
        for model in selection.members.iter().filter_map(|member| self.models.get(&*member.model)) {
            classifier.models.push(&model.interface.name);
            for label in &model.interface.labels {
                classifier.classes.extend(self.codes_of_class(label));
            }
        }
        classifier
    }

    /// Returns a class, and the coarser codes that contain it.
    fn codes_of_class<'a>(&'a self, class: &'a str) -> impl Iterator<Item = &'a str> {
        let levels = self.classify.iter().flat_map(|stage| &stage.hierarchy.levels);
        levels.filter_map(move |level| level.code(class)).chain([class])
    }

    /// Returns whether two classes are equal, or one contains the other in the flow's hierarchy.
    #[must_use]
    pub fn classes_agree(&self, first: &str, second: &str) -> bool {
        self.codes_of_class(first).any(|code| code == second)
            || self.codes_of_class(second).any(|code| code == first)
    }

    /// Returns whether models classify in the flow, and none of them has a class.
    #[must_use]
    pub fn lacks_class(&self, class: &str, flags: &FlagSet) -> bool {
        let all = self.classifiers(flags);
        !all.is_empty() && all.iter().all(|classifier| !classifier.classes.contains(class))
    }

    /// Describes each new classifier that lacks a class which a rule reads, and which a classifier of
    /// the flow `before` has. That rule would stop hitting, without any error.
    #[must_use]
    pub fn find_missing_classes(
        &self,
        flags: &FlagSet,
        before: &Self,
        flags_before: &FlagSet,
    ) -> Vec<String> {
        let known = before.classifiers(flags_before);
        let is_read = |class: &&str| {
            let mut sets = self.sets.iter().chain(&self.segments);
            sets.any(|set| set.compiled.depends_on_text(CLASS_FACT, class))
        };
        let classes = known.iter().flat_map(|classifier| classifier.classes.iter().copied());
        let read: BTreeSet<&str> = classes.filter(is_read).collect();

        let mut messages = Vec::new();
        for new in self.classifiers(flags).iter().filter(|new| !known.contains(new)) {
            let missing: Vec<&str> = read.difference(&new.classes).copied().collect();
            if !missing.is_empty() {
                messages.push(describe_missing(new, &missing));
            }
        }
        messages
    }
}

fn describe_missing(classifier: &Classifier<'_>, missing: &[&str]) -> String {
    let present: Vec<&str> = classifier.classes.iter().copied().collect();
    format!(
        "the model {} lacks classes that rules read: {}. It has {}. Give the model the former \
         names, or change the rules in the same change",
        classifier.models.join(" + "),
        list_classes(missing),
        list_classes(&present)
    )
}

fn list_classes(classes: &[&str]) -> String {
    let mut named: Vec<String> =
        classes.iter().take(NAMED_MAX).map(|class| format!("{class:?}")).collect();
    if classes.len() > NAMED_MAX {
        named.push(format!("and {} more", classes.len() - NAMED_MAX));
    }
    named.join(", ")
}
