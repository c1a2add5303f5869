//! A catalogue that takes requests as a leader does.

use serde_json::{Value as Json, json};
use verdict_compiler::{CompilingValidator, LastCompiled};
use verdict_config::definition::ExperimentState;
use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::experiments::{Intent, PlanTime, StateChange};
use verdict_consensus::permissions::{Scope, check_release};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeRejected, ChangeSet, Command, DefinitionValidator,
    NoValidation, Propose, Validator, apply, plan_rollback,
};
use verdict_rules::RuleLimits;

use crate::experiments::support::flow_and_metric;

/// The revision, or the code of the first fault with its path in the value.
pub type Sent = Result<u64, (Code, String)>;

#[derive(Clone)]
pub struct Leader {
    pub catalogue: Catalogue,
    pub role: Role,
    /// The flows and regions to which the sender's key is limited.
    pub flows: Option<Vec<String>>,
    pub regions: Option<Vec<String>>,
    /// Whether the catalogue must compile.
    pub compiles: bool,
}

pub fn refused(code: Code, path: &str) -> Sent {
    Err((code, path.to_owned()))
}

/// Returns a put of the object `KIND/NAME`.
pub fn put(object: &str, value: &Json) -> Change {
    let (kind, name) = object.split_once('/').unwrap();
    Change::put(kind.parse().unwrap(), name, value.to_string())
}

pub fn experiment(value: &Json) -> Change {
    put(&format!("experiment/{}", value["experiment"].as_str().unwrap()), value)
}

pub fn with(mut value: Json, members: Json) -> Json {
    value.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    value
}

pub fn flag(members: Json) -> Json {
    with(
        json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "off" }),
        members,
    )
}

pub fn flag_draft(key: &str) -> Json {
    json!({ "experiment": key, "metrics": ["converted"], "arms": [
        { "name": "control", "weight": 50, "variant": "off" },
        { "name": "strict", "weight": 50, "variant": "on" },
    ]})
}

fn describe(rejected: ChangeRejected) -> (Code, String) {
    eprintln!("{rejected}");
    let ChangeRejected::Invalid(faults) = &rejected else {
        return (rejected.code(), String::new());
    };
    let path = faults[0].path.rsplit(".body").next().unwrap().trim_start_matches('.');
    (faults[0].code, path.to_owned())
}

impl Leader {
    /// Stores the shared flow and metric and further objects without any check, as an older program
    /// could have.
    pub fn with(mut changes: Vec<Change>) -> Self {
        let shared = flow_and_metric();
        changes.extend([
            put("flow/pay", &shared[0]["body"]),
            put("metric/converted", &shared[1]["body"]),
        ]);
        let catalogue = Catalogue::default();
        let mut leader =
            Self { catalogue, role: Role::Releaser, flows: None, regions: None, compiles: true };
        leader.apply_with(ChangeSet::new("first", "w", changes), &NoValidation).unwrap();
        leader
    }

    pub fn running(value: &Json) -> Self {
        let mut leader = Self::with(vec![experiment(value)]);
        leader.verb("e", ExperimentState::Running).unwrap();
        leader
    }

    pub fn as_role(&self, role: Role) -> Self {
        Self { role, ..self.clone() }
    }

    /// Returns the value of the object `KIND/NAME`, or `null`.
    pub fn value(&self, object: &str) -> Json {
        let found = self.catalogue.objects().find(|found| found.id.to_string() == object);
        found.map_or(Json::Null, |found| found.json().unwrap())
    }

    pub fn experiment(&self, key: &str) -> Json {
        self.value(&format!("experiment/{key}"))
    }

    pub fn send(&mut self, changes: Vec<Change>) -> Sent {
        self.request(&Intent::Changes(ChangeSet::new(self.request_id(), "w", changes)))
    }

    pub fn edit(&mut self, key: &str, members: Json) -> Sent {
        self.send(vec![experiment(&with(self.experiment(key), members))])
    }

    pub fn step(&self, key: &str, state: ExperimentState) -> StateChange {
        let arm = (state == ExperimentState::Shipped).then(|| "strict".to_owned());
        StateChange {
            request_id: self.request_id(),
            why: "w".into(),
            key: key.into(),
            state,
            arm,
            everyone: false,
        }
    }

    pub fn verb(&mut self, key: &str, state: ExperimentState) -> Sent {
        self.request(&Intent::State(self.step(key, state)))
    }

    /// Sends a request twice, so that every test also shows that a later retry changes nothing.
    pub fn request(&mut self, intent: &Intent) -> Sent {
        let revision = self.request_once(intent)?;
        assert_eq!(self.request_once(intent), Ok(revision), "the retry of {intent:?}");
        Ok(revision)
    }

    fn request_once(&mut self, intent: &Intent) -> Sent {
        let set = intent.plan(&self.catalogue, PlanTime::Now(self.now())).map_err(describe)?;
        check_release(self.role, &set, &self.catalogue)
            .map_err(|_| (Code::Forbidden, String::new()))?;
        let scope = Scope { flows: self.flows.as_deref(), regions: self.regions.as_deref() };
        scope.covers(&set, &self.catalogue).map_err(|outside| (Code::OutOfScope, outside.what))?;
        self.apply(set)
    }

    pub fn roll_back(&mut self, revision: u64) -> Sent {
        self.apply(
            plan_rollback(&self.catalogue, self.request_id(), "w", revision, &[])
                .map_err(describe)?,
        )
    }

    pub fn apply(&mut self, set: ChangeSet) -> Sent {
        let compiling = CompilingValidator::new(RuleLimits::default(), LastCompiled::default());
        self.apply_with(set, if self.compiles { &compiling } else { &DefinitionValidator })
    }

    fn apply_with(&mut self, change_set: ChangeSet, validator: &dyn Validator) -> Sent {
        let command =
            Command::Propose(Propose { change_set, author: Author::named("ann"), at: self.now() });
        let done = apply(&self.catalogue, &command, 1, validator).map_err(describe)?;
        self.catalogue = done.catalogue;
        Ok(done.applied.revision)
    }

    fn now(&self) -> TimestampMs {
        TimestampMs(self.catalogue.at().0 + 1_000)
    }

    fn request_id(&self) -> String {
        format!("after-{}", self.catalogue.revision())
    }
}
