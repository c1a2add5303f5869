//! The duties and topics of a node, which the program collects from its features.

use std::sync::Arc;

use verdict_supervision::supervisor::{ChildSpec, RestartPolicy, TreeEntry};

use crate::duties::DUTIES;
use crate::duty::{Agent, DutyRow};
use crate::topic::{Incoming, ResponseFuture, TopicInfo, TopicRow};
use crate::topics::TOPICS;
use crate::{Cluster, Feature};

/// What a feature adds to a node.
pub struct Tables<F: Feature> {
    /// Its duties.
    pub duties: &'static [DutyRow<F>],
    /// Its topics.
    pub topics: &'static [TopicRow<F>],
}

/// A feature with its tables, without its type.
trait Registered: Send + Sync {
    fn duties(&self, agent: &Agent) -> Vec<ChildSpec>;
    fn serve<'a>(&'a self, row: usize, of: Incoming<'a>, payload: &'a [u8]) -> ResponseFuture<'a>;
}

impl<F: Feature> Registered for (F, Tables<F>) {
    fn duties(&self, agent: &Agent) -> Vec<ChildSpec> {
        let (feature, tables) = self;
        let agent = agent.with(feature.clone());
        tables.duties.iter().map(|duty| duty.child(&agent)).collect()
    }

    fn serve<'a>(&'a self, row: usize, of: Incoming<'a>, payload: &'a [u8]) -> ResponseFuture<'a> {
        let (feature, tables) = self;
        (tables.topics[row].serve)(of.with(feature), payload)
    }
}

/// A topic, and the feature that handles it.
pub struct RegisteredTopic {
    /// The topic.
    pub info: TopicInfo,
    feature: Arc<dyn Registered>,
    row: usize,
}

impl RegisteredTopic {
    pub(crate) fn serve<'a>(&'a self, of: Incoming<'a>, payload: &'a [u8]) -> ResponseFuture<'a> {
        self.feature.serve(self.row, of, payload)
    }
}

/// The features of a node.
pub struct Registry {
    features: Vec<Arc<dyn Registered>>,
    duty_names: Vec<&'static str>,
    topics: Vec<RegisteredTopic>,
}

impl Registry {
    /// Creates a registry with the cluster's own duties and topics.
    #[must_use]
    pub fn new(cluster: Cluster) -> Self {
        let empty = Self { features: Vec::new(), duty_names: Vec::new(), topics: Vec::new() };
        empty.with(cluster, Tables { duties: DUTIES, topics: TOPICS })
    }

    /// Adds a feature.
    #[must_use]
    pub fn with<F: Feature>(mut self, handle: F, tables: Tables<F>) -> Self {
        self.duty_names.extend(tables.duties.iter().map(|duty| duty.name));
        let topics = tables.topics;
        let feature: Arc<dyn Registered> = Arc::new((handle, tables));
        for (row, topic) in topics.iter().enumerate() {
            let feature = Arc::clone(&feature);
            self.topics.push(RegisteredTopic { info: topic.info, feature, row });
        }
        self.features.push(feature);
        self
    }

    /// Returns the branch of the supervision tree with every duty.
    #[must_use]
    pub fn branch(&self, agent: &Agent) -> ChildSpec {
        let children = self.features.iter().flat_map(|feature| feature.duties(agent)).collect();
        let entry = TreeEntry::new("cluster", "supervisor");
        ChildSpec::branch(entry, RestartPolicy::branch(), children)
    }

    /// Returns the name of every duty, in the order of the branch.
    #[must_use]
    pub fn duty_names(&self) -> &[&'static str] {
        &self.duty_names
    }

    /// Returns every topic.
    #[must_use]
    pub fn topics(&self) -> &[RegisteredTopic] {
        &self.topics
    }
}
