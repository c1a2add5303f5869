//! A catalogue that takes verbs and verdicts for the rollout `r` as a leader does.

use serde_json::{Value as Json, json};
use verdict_config::definition::{ROLLOUT_AUTHOR, RolloutAction, RolloutState, Transition};
use verdict_config::{ObjectType, TimestampMs};
use verdict_consensus::experiments::{Intent, PlanTime};
use verdict_consensus::rollouts::{self, RolloutChange};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeSet, Command, DefinitionValidator, Propose, apply,
};

use crate::experiments::support::{draft, flow_and_metric};

pub const HOUR_MS: i64 = 3_600_000;

/// The revision, or the text of the rejection.
pub type Sent = Result<u64, String>;

#[derive(Clone, Default)]
pub struct Leader {
    pub catalogue: Catalogue,
    pub now: TimestampMs,
}

#[track_caller]
pub fn assert_refused(sent: Sent, words: &str) {
    assert!(sent.as_ref().is_err_and(|text| text.contains(words)), "{words}: {sent:?}");
}

pub fn with(mut value: Json, members: Json) -> Json {
    value.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    value
}

/// Returns a put of the object `KIND/NAME`, or its deletion for null.
pub fn put(object: &str, value: &Json) -> Change {
    let (kind, name) = object.split_once('/').unwrap();
    match value {
        Json::Null => Change::delete(kind.parse().unwrap(), name),
        value => Change::put(kind.parse().unwrap(), name, value.to_string()),
    }
}

pub fn model(content: u8) -> Json {
    let example = serde_json::from_str(ObjectType::Model.properties().example.1).unwrap();
    with(example, json!({ "content_hash": format!("{content:064}") }))
}

/// Returns a rollout of the model `new` by 5 and 50 percent, with further members.
pub fn rollout(members: Json) -> Json {
    let plain = json!({ "rollout": "r", "flow": "pay", "aliases": { "risk": "new" },
        "steps": [{ "share": 5 }, { "share": 50 }] });
    with(plain, members)
}

impl Leader {
    pub fn new() -> Self {
        let shared = flow_and_metric();
        let stage = json!({ "model": "risk", "points_per_logit": 100, "points_max": 500 });
        let flow = with(shared[0]["body"].clone(), json!({ "models": { "risk": stage } }));
        let flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false },
            "defaultVariant": "on", "targeting": { "if": [{ "var": "beta" }, "on", null] } });
        let mut leader = Self::default();
        for (object, value) in [
            ("model/old", model(1)),
            ("model/new", model(2)),
            ("model/safe", model(3)),
            ("alias/risk", json!({ "model": "old", "owner": "fraud" })),
            ("flow/pay", flow),
            ("flag/f", flag),
            ("metric/converted", shared[1]["body"].clone()),
            ("experiment/e", with(draft("e"), json!({ "state": "running", "allocation": 1 }))),
        ] {
            leader.put("ann", object, &value).unwrap();
        }
        leader
    }

    /// Puts a rollout as `ann`, and lets the controller take this many steps after the validation.
    pub fn after_steps(steps: usize, members: Json) -> Self {
        let mut leader = Self::new();
        leader.put("ann", "rollout/r", &rollout(members)).unwrap();
        leader.begin();
        (0..steps).for_each(|_| assert_eq!(leader.judge(RolloutAction::Advance).err(), None));
        leader
    }

    /// Brings a rollout that waits to the phase `validated`.
    pub fn begin(&mut self) {
        let first = rollouts::begin(&self.catalogue, "r", self.now).unwrap();
        self.apply(ROLLOUT_AUTHOR, rollouts::plan(&self.catalogue, "r", first).unwrap()).unwrap();
        self.judge(RolloutAction::Advance).unwrap();
        self.judge(RolloutAction::Advance).unwrap();
    }

    pub fn value(&self, object: &str) -> Json {
        let found = self.catalogue.objects().find(|found| found.id.to_string() == object);
        found.map_or(Json::Null, |found| found.json().unwrap())
    }

    pub fn state(&self) -> RolloutState {
        rollouts::read(&self.catalogue, "r").unwrap().state.unwrap()
    }

    /// Returns the phase, the share in percent, the catalogue's model and the overlay's model.
    pub fn summary(&self) -> String {
        let state = self.state();
        let share = state.traffic.map_or(0, |traffic| traffic.share.positions() / 1_000);
        let overlay = rollouts::overlay(&self.catalogue, "r").and_then(|mut all| all.pop()?.body);
        let overlay = overlay.map_or(Json::Null, |text| serde_json::from_slice(&text).unwrap());
        let name = |alias: Json| alias["model"].as_str().unwrap_or("-").to_owned();
        format!("{} {share} {} {}", state.phase, name(self.value("alias/risk")), name(overlay))
    }

    pub fn put(&mut self, author: &str, object: &str, value: &Json) -> Sent {
        self.request(author, &Intent::Changes(self.set(vec![put(object, value)])))
    }

    pub fn verb(&mut self, author: &str, action: RolloutAction) -> Sent {
        self.verb_with(author, action, json!({}))
    }

    /// Sends a verb with further members of its transition.
    pub fn verb_with(&mut self, author: &str, action: RolloutAction, members: Json) -> Sent {
        let plain = json!({ "action": action, "reason": "w", "by": author, "at": self.now });
        let change = RolloutChange {
            request_id: self.set(Vec::new()).request_id,
            key: "r".to_owned(),
            expected_revision: None,
            transition: serde_json::from_value(with(plain, members)).unwrap(),
        };
        self.request(author, &Intent::Rollout(Box::new(change)))
    }

    pub fn judge(&mut self, action: RolloutAction) -> Sent {
        self.verb(ROLLOUT_AUTHOR, action)
    }

    /// Returns the controller's changes for a verdict.
    pub fn plan(&self, action: RolloutAction) -> Vec<Change> {
        let definition = rollouts::read(&self.catalogue, "r").unwrap().definition;
        let next = self.state().after(&definition, Transition::automatic(action, "w", self.now));
        rollouts::plan(&self.catalogue, "r", next.unwrap()).unwrap()
    }

    /// Sends a request twice, so that every test also shows that a later retry changes nothing.
    fn request(&mut self, author: &str, intent: &Intent) -> Sent {
        let mut send = || {
            self.now.0 += 1;
            let set = intent.plan(&self.catalogue, PlanTime::Now(self.now));
            self.commit(author, set.map_err(|rejected| rejected.to_string())?)
        };
        let revision = send()?;
        assert_eq!(send(), Ok(revision), "the retry of {intent:?}");
        Ok(revision)
    }

    pub fn set(&self, changes: Vec<Change>) -> ChangeSet {
        ChangeSet::new(format!("after-{}", self.catalogue.revision()), "w", changes)
    }

    /// Applies changes without a plan, as a hostile node could forward them.
    pub fn apply(&mut self, author: &str, changes: Vec<Change>) -> Sent {
        self.commit(author, self.set(changes))
    }

    pub fn commit(&mut self, author: &str, change_set: ChangeSet) -> Sent {
        let propose = Propose { change_set, author: Author::named(author), at: self.now };
        let done = apply(&self.catalogue, &Command::Propose(propose), 1, &DefinitionValidator);
        let done = done.map_err(|rejected| rejected.to_string())?;
        self.catalogue = done.catalogue;
        Ok(done.applied.revision)
    }
}
