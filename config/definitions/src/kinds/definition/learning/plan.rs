//! The retraining of a model, as a releaser writes it.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    DataPlan, LabelLimits, LearningGates, LearningMethod, MethodOptions, Schedule, ThresholdPlan,
};
use crate::kinds::definition::{RolloutDefinition, TriggerKind, validate_own_name};
use crate::kinds::{FileFormat, FileSpelling, Kind, PartsOf, Properties, Reference};
use crate::settings::Role;
use crate::time::{DurationMs, HOUR_MS};
use crate::{Code, Date, Fault, Faults, ObjectKind};

/// The longest name of a retrained model. Names of versions add `-v` and a number.
const NAME_BYTES_MAX: usize = 52;
/// The most approvers.
const APPROVERS_MAX: usize = 32;
/// The longest name of an approver.
const APPROVER_BYTES_MAX: usize = 256;
/// The most jobs of one model in a day.
pub const JOBS_PER_DAY_MAX: u32 = 48;
/// The largest `rollout` in bytes. Every job has a copy.
const ROLLOUT_BYTES_MAX: usize = 8 << 10;
/// The keys of a rollout that do not describe its challenger.
const ROLLOUT_KEYS: [&str; 10] = [
    "steps",
    "guardrails",
    "without_guardrails",
    "segments",
    "alpha",
    "windows",
    "watch_for",
    "rollback",
    "regions",
    "other_flows",
];

/// The retraining of one model; the file is `learning/NAME.yaml`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LearningDefinition {
    /// The model or alias that is retrained.
    pub learning: String,
    /// A description for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
    /// The flow whose decisions and labels train it.
    pub flow: String,
    /// The triggers that start a job; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub triggers: Option<Vec<TriggerKind>>,
    /// The interval of jobs: `auto` or a duration. Without it only triggers start jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// The method.
    #[serde(default)]
    pub method: LearningMethod,
    /// The options of the method.
    #[serde(default)]
    pub options: MethodOptions,
    /// The rows of the set.
    #[serde(default)]
    pub data: DataPlan,
    /// The limits beyond which labels are suspect.
    #[serde(default)]
    pub labels: LabelLimits,
    /// The limits of jobs.
    #[serde(default)]
    pub budget: LearningBudget,
    /// What a challenger must pass before its rollout.
    #[serde(default)]
    pub gates: LearningGates,
    /// The review share, the costs, and whether thresholds move with the model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub thresholds: Option<ThresholdPlan>,
    /// Whether a person has stopped automatic jobs and promotions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// API keys or people of whom one must approve a challenger. Without any, this object is the approval.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvers: Vec<String>,
    /// The time for which the first validation of a version holds; default 365 days.
    #[serde(default = "valid_for_default")]
    pub valid_for: DurationMs,
    /// Keys of the challenger's rollout, such as `steps` and `guardrails`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub rollout: IndexMap<String, Json>,
}

const fn valid_for_default() -> DurationMs {
    DurationMs(365 * 24 * HOUR_MS)
}

impl LearningDefinition {
    /// Returns the value of a rollout that still lacks its challenger.
    #[must_use]
    pub fn rollout_value(&self, key: &str) -> Json {
        let mut value = json!({ "rollout": key, "flow": self.flow });
        for (name, member) in &self.rollout {
            value[name] = member.clone();
        }
        value
    }

    fn check_rollout(&self) -> Faults {
        let unknown = self.rollout.keys().find(|key| !ROLLOUT_KEYS.contains(&key.as_str()));
        if let Some(key) = unknown {
            let message = format!("remove this key: a job takes only {}", ROLLOUT_KEYS.join(", "));
            return vec![invalid(key, &message)];
        }
        let mut value = self.rollout_value("challenger");
        if value.to_string().len() > ROLLOUT_BYTES_MAX {
            return vec![invalid("", "write at most 8 KiB")];
        }
        value["aliases"] = json!({ "champion": "challenger" });
        match RolloutDefinition::parse("challenger", &value) {
            Ok(rollout) if rollout.steps().first().is_some_and(|step| step.shadow) => Faults::new(),
            Ok(_) => vec![invalid("steps", "begin with a step that has `shadow: true`")],
            Err(faults) => faults,
        }
    }
}

fn is_approver(name: &str) -> bool {
    (1..=APPROVER_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

fn invalid(path: &str, message: &str) -> Fault {
    Fault::new(Code::LearningInvalid, path, message)
}

impl Kind for LearningDefinition {
    // The cluster starts rollouts for the object, so no key with limits may write it.
    const PROPERTIES: Properties = Properties {
        title: "Learning",
        first_text: Some("learning: $NAME\nflow: $FLOW\n"),
        role: Role::Releaser,
        refers_to: &[ObjectKind::Flow, ObjectKind::Model, ObjectKind::Alias],
        creation_order: 9,
        file: Some(FileSpelling { folder: "learning", format: FileFormat::Yaml }),
        example: ("risk", r#"{"learning":"risk","flow":"payment","method":"warm_start"}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut faults = Faults::from_iter(validate_own_name(name, &self.learning, "learning"));
        let are_keys = self.approvers.len() <= APPROVERS_MAX
            && self.approvers.iter().all(|name| is_approver(name));
        let requirements = [
            ("learning", name.len() <= NAME_BYTES_MAX, "use an alias of at most 52 characters"),
            ("approvers", are_keys, "list at most 32 API keys or people"),
            ("valid_for", self.valid_for.0 >= 1_000, "write at least \"1s\""),
        ];
        let unmet = requirements.into_iter().filter(|(_, holds, _)| !holds);
        faults.extend(unmet.map(|(path, _, advice)| invalid(path, advice)));
        for (path, found) in [
            ("budget", self.budget.faults()),
            ("rollout", self.check_rollout()),
            ("options", self.options.faults()),
            ("data", self.data.faults()),
            ("labels", self.labels.faults()),
            ("gates", self.gates.faults()),
            ("thresholds", self.thresholds.unwrap_or_default().faults()),
        ] {
            faults.extend(found.into_iter().map(|fault| fault.under(path)));
        }
        faults
    }

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        vec![
            Reference::to_model(&self.learning, "learning"),
            Reference::new(&[ObjectKind::Flow], &self.flow, "flow"),
        ]
    }
}

/// The limits of the jobs of one model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LearningBudget {
    /// Jobs in a day of UTC, 0 to 48; default 4.
    pub jobs_per_day: u32,
    /// Promotions in a day of UTC, 0 to 48; default 1.
    pub promotions_per_day: u32,
    /// Duration of a job's work on one node, 1 second to 7 days; default 1 hour.
    pub time: DurationMs,
    /// Memory of a job's process in MiB; default 2,048.
    pub memory_mib: u64,
    /// Size of a job's set and checkpoints in MiB; default 1,024.
    pub disk_mib: u64,
    /// Threads that compute, 1 to 64; default 1.
    pub threads: u32,
}

impl Default for LearningBudget {
    fn default() -> Self {
        Self {
            jobs_per_day: 4,
            promotions_per_day: 1,
            time: DurationMs(HOUR_MS),
            memory_mib: 2_048,
            disk_mib: 1_024,
            threads: 1,
        }
    }
}

impl LearningBudget {
    fn faults(&self) -> Faults {
        let is_size = |mib| (1..=1 << 20).contains(&mib);
        let requirements = [
            ("jobs_per_day", self.jobs_per_day <= JOBS_PER_DAY_MAX, "write 0 to 48"),
            ("promotions_per_day", self.promotions_per_day <= JOBS_PER_DAY_MAX, "write 0 to 48"),
            ("time", (1_000..=168 * HOUR_MS).contains(&self.time.0), "write \"1s\" to \"7d\""),
            ("memory_mib", is_size(self.memory_mib), "write 1 to 1048576"),
            ("disk_mib", is_size(self.disk_mib), "write 1 to 1048576"),
            ("threads", (1..=64).contains(&self.threads), "write 1 to 64"),
        ];
        let unmet = requirements.into_iter().filter(|(_, holds, _)| !holds);
        unmet.map(|(path, _, advice)| invalid(path, advice)).collect()
    }
}
