//! Selection of the models of a stage, by the flow's definition or by the value of a flag.

use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::{EnsembleDefinition, ModelChoice, ModelSelection};

use super::ensembles;

/// Maximum number of members in an ensemble, and of shadow models in a stage.
pub const MEMBERS_MAX: usize = 8;
/// The name for no model.
const NONE: &str = "none";

/// Source of a stage's selection.
#[derive(Debug, Clone)]
pub(crate) enum Choice {
    /// The flow's definition.
    Fixed(Selection),
    /// The value of a flag, by its position among the flow's flags.
    Flag(usize),
}

/// The models of a stage, and the method that combines them.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Selection {
    /// The single model, or the models of the ensemble. If empty, only rules run.
    pub members: Vec<Member>,
    /// The ensemble; `None` for a single model.
    pub ensemble: Option<Arc<EnsembleDefinition>>,
    /// Shadow models.
    pub shadow: Vec<Arc<str>>,
}

/// A model of a selection.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Member {
    pub model: Arc<str>,
    /// Position among the members of the ensemble.
    pub position: usize,
}

impl Selection {
    pub fn single_model(name: &str) -> Self {
        let members = match name {
            NONE => Vec::new(),
            _ => vec![Member { model: name.into(), position: 0 }],
        };
        Self { members, ..Self::default() }
    }

    /// Converts a selection from its written form.
    ///
    /// # Errors
    /// A message for each fault.
    pub fn read(written: &ModelSelection) -> Result<Self, Vec<String>> {
        let mut faults = Vec::new();
        if written.shadow.len() > MEMBERS_MAX {
            faults.push(format!("at most {MEMBERS_MAX} models may run in shadow"));
        }
        let mut selection = match (&written.model, &written.ensemble) {
            (Some(_), Some(_)) => {
                faults.push("name a model or an ensemble, not both".to_owned());
                Self::default()
            }
            (Some(model), None) => Self::single_model(model),
            (None, None) => Self::default(),
            (None, Some(ensemble)) => {
                if !(1..=MEMBERS_MAX).contains(&ensemble.members.len()) {
                    faults.push(format!("an ensemble has 1 to {MEMBERS_MAX} members"));
                }
                faults.extend(ensembles::check(ensemble));
                let members =
                    ensemble.members.iter().enumerate().filter_map(|(position, member)| {
                        Some(Member { model: member.model.as_deref()?.into(), position })
                    });
                Self {
                    members: members.collect(),
                    ensemble: Some(Arc::new(ensemble.clone())),
                    shadow: Vec::new(),
                }
            }
        };
        selection.shadow = written.shadow.iter().map(|name| name.as_str().into()).collect();
        if faults.is_empty() { Ok(selection) } else { Err(faults) }
    }

    /// Converts the value of a flag: a model's name, `"none"`, or a selection as an object.
    ///
    /// # Errors
    /// A message for each fault.
    pub fn from_flag_value(value: &Json) -> Result<Self, Vec<String>> {
        match value {
            Json::String(name) => Ok(Self::single_model(name)),
            Json::Object(_) => serde::Deserialize::deserialize(value)
                .map_err(|error: serde_json::Error| vec![error.to_string()])
                .and_then(|written| Self::read(&written)),
            Json::Null | Json::Bool(_) | Json::Number(_) | Json::Array(_) => {
                Err(vec!["the value is a model's name, \"none\" or an object".to_owned()])
            }
        }
    }
}

impl Choice {
    /// Converts a choice from its written form. `flag` returns the position of a flag's key.
    ///
    /// # Errors
    /// A message for each fault.
    pub fn read(
        written: &ModelChoice,
        flag: impl FnOnce(&str) -> Option<usize>,
    ) -> Result<Self, Vec<String>> {
        match written {
            ModelChoice::Name(name) => Ok(Self::Fixed(Selection::single_model(name))),
            ModelChoice::Choice(selection) => Selection::read(selection).map(Self::Fixed),
            ModelChoice::Flag { flag: key } => {
                flag(key).map(Self::Flag).ok_or_else(|| vec![format!("{key:?} is no flag key")])
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_config::definition::EnsembleMethod;

    use super::*;

    fn check(value: Json, expected: Option<(&[&str], Option<EnsembleMethod>, &[&str])>) {
        let got = Selection::from_flag_value(&value);
        match (&got, expected) {
            (Ok(selection), Some((members, method, shadow))) => {
                let names: Vec<&str> =
                    selection.members.iter().map(|member| member.model.as_ref()).collect();
                assert_eq!(names, members, "{value}");
                assert_eq!(
                    selection.ensemble.as_ref().map(|found| found.method),
                    method,
                    "{value}"
                );
                let names: Vec<&str> = selection.shadow.iter().map(AsRef::as_ref).collect();
                assert_eq!(names, shadow, "{value}");
            }
            (Err(_), None) => {}
            _ => panic!("{value}: {got:?}"),
        }
    }

    #[test]
    fn only_valid_selections_are_accepted_from_a_flag() {
        check(json!("risk"), Some((&["risk"], None, &[])));
        check(json!("none"), Some((&[], None, &[])));
        check(json!({}), Some((&[], None, &[])));
        check(json!({"model": "a", "shadow": ["b"]}), Some((&["a"], None, &["b"])));
        let ensemble =
            json!({"ensemble": {"method": "voting", "members": [{"model": "a", "weight": 2}]}});
        check(ensemble, Some((&["a"], Some(EnsembleMethod::Voting), &[])));
        let negative = |method: &str| json!({"ensemble": {"method": method, "members": [{"model": "a", "weight": -1.0}]}});
        check(negative("stacking"), Some((&["a"], Some(EnsembleMethod::Stacking), &[])));
        check(negative("voting"), None);
        check(
            json!({"model": "a", "ensemble": {"method": "voting", "members": [{"model": "b"}]}}),
            None,
        );
        check(json!({"ensemble": {"method": "voting", "members": []}}), None);
        check(json!({"modle": "a"}), None);
        for other in [json!(null), json!(1), json!(true), json!(["a"])] {
            check(other, None);
        }
    }
}
