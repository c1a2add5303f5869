//! The table itself: one row for each kind, and for each group of names with its own meaning.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::definition::{
    AUTHORITY_NAME, AUTOMATION_ACCOUNT_NAME, AUTOMATION_FREEZE_NAME, AliasDefinition,
    AutomationAccount, AutomationFreeze, AutomationPolicy, ChangeDraft, ClusterAuthority,
    ClusterPolicy, EXPERIMENT_POLICY_NAME, ExperimentDefinition, ExperimentPolicy,
    FLAG_FILE_PREFIX, FlagFileValue, FlagValue, FlowDefinition, GuardDefinition, HoldDefinition,
    JOIN_TOKEN_PREFIX, JoinTokenValue, KeyDefinition, LabelDefinition, LearningDefinition,
    LearningJob, Lineage, ListDefinition, MEMBERSHIP_AUDIT_PREFIX, MemberLocation, MemberValue,
    MembershipAudit, MetricDefinition, MonitorDefinition, NODE_PREFIX, POLICY_NAME,
    PendingRotation, ProfileValue, Quarantine, QueueDefinition, ROTATION_NAME, RolloutDefinition,
    RolloutState, RolloutUndo, RuleSetDefinition, SNOOZE_LIST_PREFIX, SNOOZE_PREFIX, SegmentValue,
    SettingValue, SilenceDefinition, SnoozeDefinition, SourceValue, SuiteDefinition,
    TIME_RESET_NAME, TableDefinition, TestResultValue, TimeReset, TriggerDefinition,
    VALIDATION_POLICY_NAME, ValidationEntry, ValidationPolicy,
};
use super::{Kind, NamePattern, PartsOf, Properties, Reference, validate_text};
use crate::model::ModelObject;
use crate::{Code, Fault, Faults};

kinds! {
    /// A feature flag in flagd's format.
    Flag = "flag": FlagValue {},
    /// A named condition that flags share (including flagd's `$evaluators`).
    Segment = "segment": SegmentValue {},
    /// A list of values with optional expiry.
    List = "list": ListDefinition {
        /// Units for which rules of a flow have no effect: `snooze.FLOW`.
        SnoozeList(NamePattern::Prefix(SNOOZE_LIST_PREFIX)): ListDefinition,
    },
    /// A table of text cells: decision table or crosswalk.
    Table = "table": TableDefinition {},
    /// A set of rules for one flow.
    RuleSet = "rule_set": RuleSetDefinition {},
    /// A decision pipeline.
    Flow = "flow": FlowDefinition {},
    /// The manifest of one model version.
    Model = "model": ModelObject {},
    /// A name that points to a model version.
    Alias = "alias": AliasDefinition {},
    /// An experiment.
    Experiment = "experiment": ExperimentDefinition {},
    /// A rollout.
    Rollout = "rollout": RolloutDefinition {},
    /// An API or operator key.
    Key = "key": KeyDefinition {},
    /// Attributes of a member.
    Member = "member": MemberValue {
        /// The location of a node: `node-N`.
        MemberLocation(NamePattern::Numbered(NODE_PREFIX)): MemberLocation,
        /// The policy by which the cluster maintains itself: `cluster`.
        ClusterPolicy(NamePattern::Exact(POLICY_NAME)): ClusterPolicy,
        /// The trusted certificate authorities: `authority`.
        ClusterAuthority(NamePattern::Exact(AUTHORITY_NAME)): ClusterAuthority,
        /// The pending rotation of the certificate authority: `rotation`.
        PendingRotation(NamePattern::Exact(ROTATION_NAME)): PendingRotation,
        /// The last reset of the log's time: `time`.
        TimeReset(NamePattern::Exact(TIME_RESET_NAME)): TimeReset,
        /// The membership audit of a node: `standing-N`.
        MembershipAudit(NamePattern::Prefix(MEMBERSHIP_AUDIT_PREFIX)): MembershipAudit,
        /// A token with which a node joins: `join-ID`.
        JoinToken(NamePattern::Prefix(JOIN_TOKEN_PREFIX)): JoinTokenValue,
    },
    /// A cluster-wide setting.
    Setting = "setting": SettingValue {
        /// A rule without effect for one unit: `snooze-ID`.
        Snooze(NamePattern::Prefix(SNOOZE_PREFIX)): SnoozeDefinition,
        /// What a flag file holds beside its flags: `flag-file.NAME`.
        FlagFile(NamePattern::Prefix(FLAG_FILE_PREFIX)): FlagFileValue,
        /// Limits and global holdouts of experiments: `experiments`.
        ExperimentPolicy(NamePattern::Exact(EXPERIMENT_POLICY_NAME)): ExperimentPolicy,
    },
    /// One number for each unit, from its outcomes or its decisions.
    Metric = "metric": MetricDefinition {},
    /// A definition of what became of a decision.
    Label = "label": LabelDefinition {},
    /// The progress of a rollout.
    RolloutState = "rollout_state": RolloutState {},
    /// The objects that a promotion replaced.
    RolloutUndo = "rollout_undo": RolloutUndo {},
    /// The reference profile of a model version.
    Profile = "profile": ProfileValue {},
    /// The tests of a model.
    Suite = "suite": SuiteDefinition {},
    /// The result of a suite for a model version.
    TestResult = "test_result": TestResultValue {},
    /// What the nodes watch in the flow of the same name.
    Monitor = "monitor": MonitorDefinition {},
    /// The conditions under which a model needs retraining.
    Trigger = "trigger": TriggerDefinition {},
    /// Alerts that are not sent until a time.
    Silence = "silence": SilenceDefinition {},
    /// The freeze, the budget and the account of automatic actions.
    Automation = "automation": AutomationPolicy {
        /// The stop of all automatic actions: `freeze`.
        AutomationFreeze(NamePattern::Exact(AUTOMATION_FREEZE_NAME)): AutomationFreeze,
        /// The account of all rollouts: `account`.
        AutomationAccount(NamePattern::Exact(AUTOMATION_ACCOUNT_NAME)): AutomationAccount,
    },
    /// The retraining of a model.
    Learning = "learning": LearningDefinition {},
    /// The progress of a learning job.
    LearningJob = "learning_job": LearningJob {},
    /// Labels that no training set may use.
    Quarantine = "quarantine": Quarantine {},
    /// The origin of a model version.
    Lineage = "lineage": Lineage {},
    /// The validation of a model version.
    Validation = "validation": ValidationEntry {
        /// The versions that no change may bring into use: `policy`.
        ValidationPolicy(NamePattern::Exact(VALIDATION_POLICY_NAME)): ValidationPolicy,
    },
    /// An order to keep all records of a unit.
    Hold = "hold": HoldDefinition {},
    /// The YAML of another object, with its comments and layout.
    Source = "source": SourceValue {},
    /// The rules by which people review decisions.
    Queue = "queue": QueueDefinition {},
    /// The objects that need the approval of a second person.
    Guard = "guard": GuardDefinition {},
    /// A named change set that is not published, or the record of its publication.
    ChangeDraft = "draft": ChangeDraft {},
    /// A kind for tests, to show what a new one takes: this row and one file.
    #[cfg(test)]
    Dummy = "dummy": super::definition::DummyDefinition {},
}

// The types of groups. A group may also share the type of its kind, which has a parser already.
text_parsers!(
    MemberLocation,
    ClusterPolicy,
    ClusterAuthority,
    PendingRotation,
    TimeReset,
    MembershipAudit,
    JoinTokenValue,
    SnoozeDefinition,
    FlagFileValue,
    ExperimentPolicy,
    AutomationFreeze,
    AutomationAccount,
    ValidationPolicy
);

// For edits that keep the fields that this program does not know.
text_parsers!(Json, serde_json::Map<String, Json>);

impl fmt::Display for ObjectKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl FromStr for ObjectKind {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text).ok_or_else(|| {
            let known = Self::ALL.map(Self::as_str).join(", ");
            Fault::new(
                Code::InvalidValue,
                "kind",
                format!("{text:?} is no kind; kinds are {known}"),
            )
        })
    }
}
