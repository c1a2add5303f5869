//! Members of an ensemble, and their probabilities for rows that they have not learnt from.

use verdict_config::model::{ColumnKind, ModelManifest};
use verdict_engines::model::ensemble::Member;
use verdict_engines::{Dataset, Model, NeuralError};

use super::{EnsembleMember, Fold, Plan};
use crate::trainers::head::{HeadOptions, advance};
use crate::trainers::{
    Network, ScopedHost, Store, TrainHost, TrainOptions, planned_manifest, train_with,
};

/// Number of rows that a member scores between two reports of progress.
const SCORED_AT_ONCE: usize = 128;

/// A network with the columns that it reads.
pub struct Learner {
    columns: Vec<usize>,
    options: Box<TrainOptions>,
}

/// A checked member.
pub enum Source {
    /// A network to train.
    New(Learner),
    /// A model that learnt from other data, so its own probabilities are honest.
    Existing(Member),
    /// A model that learnt from this data. Copies of its network that are trained out of fold give
    /// the probabilities, because its own would reward memorising.
    Copied(Member, Learner),
}

/// A member with its probabilities, row-major in the labels of the ensemble.
pub struct Scored {
    pub member: Member,
    /// For the rows of all folds, in their order.
    pub out_of_fold: Vec<f32>,
    pub validation: Vec<f32>,
}

/// Returns whether a network reads a kind of column.
fn reads(network: Network, kind: ColumnKind) -> bool {
    match network {
        Network::TabularMlp | Network::Scorecard => kind != ColumnKind::Text,
        Network::NgramMlp => kind == ColumnKind::Text,
        _ => true,
    }
}

impl Learner {
    /// Checks that the network can be trained on the columns.
    fn new(columns: Vec<usize>, options: TrainOptions, dataset: &Dataset) -> Result<Self, String> {
        let learner = Self { columns, options: Box::new(options) };
        match planned_manifest(&learner.project(dataset.clone()), &learner.options) {
            Ok(_) => Ok(learner),
            Err(NeuralError::Training { detail }) => Err(detail),
            Err(error) => Err(error.to_string()),
        }
    }

    fn project(&self, mut dataset: Dataset) -> Dataset {
        dataset.columns = self.columns.iter().map(|at| dataset.columns[*at].clone()).collect();
        for row in &mut dataset.rows {
            *row = self.columns.iter().filter_map(|at| row.get(*at).cloned()).collect();
        }
        dataset
    }

    fn train(
        &self,
        plan: &Plan<'_>,
        rows: &[usize],
        refit: bool,
        host: &mut dyn TrainHost,
    ) -> Result<Member, NeuralError> {
        let options = TrainOptions { refit, ..TrainOptions::clone(&self.options) };
        let trained = train_with(&self.project(plan.dataset.subset(rows)), &options, host)?;
        Member::new(trained.model, &plan.manifest).map_err(NeuralError::training)
    }

    /// Returns the probabilities of a fold's scored rows, from a checkpoint if there is one.
    fn score_fold(
        &self,
        plan: &Plan<'_>,
        fold: &Fold,
        host: &mut dyn TrainHost,
    ) -> Result<Vec<f32>, NeuralError> {
        const KEY: &str = "probabilities";
        let length = 4 * fold.scored.len() * plan.manifest.labels.len();
        if let Some(bytes) = host.load(Store::Checkpoint, KEY).filter(|bytes| bytes.len() == length)
        {
            return Ok(bytes
                .as_chunks()
                .0
                .iter()
                .map(|bytes| f32::from_le_bytes(*bytes))
                .collect());
        }
        let member = self.train(plan, &fold.learnt, false, host)?;
        let scores = score(&member, plan.dataset, &fold.scored, host)?;
        let bytes: Vec<u8> = scores.iter().flat_map(|score| score.to_le_bytes()).collect();
        host.save(Store::Checkpoint, KEY, &bytes);
        Ok(scores)
    }
}

fn score(
    member: &Member,
    dataset: &Dataset,
    rows: &[usize],
    host: &mut dyn TrainHost,
) -> Result<Vec<f32>, NeuralError> {
    host.stage("scoring");
    let mut scores = Vec::new();
    for (number, chunk) in rows.chunks(SCORED_AT_ONCE).enumerate() {
        advance(host, number * SCORED_AT_ONCE, rows.len())?;
        let cells: Vec<_> = chunk.iter().map(|row| member.project(&dataset.rows[*row])).collect();
        for output in member.model.predict(&cells).map_err(|error| error.renumbered(chunk))? {
            scores.extend(member.align(&output.scores).into_iter().map(|score| score as f32));
        }
    }
    Ok(scores)
}

/// Returns the options that train a model of the same network, or `None` if there are none.
fn options_of_copy(model: &Model, seed: u64) -> Option<TrainOptions> {
    let network =
        Network::from_name(&model.manifest().network).filter(|n| *n != Network::Layers)?;
    let head = HeadOptions {
        fine_tune: false,
        from_titles: false,
        titles: None,
        encoder: model.head().map(|head| head.encoder.clone()),
        neighbours: model.has_neighbours(),
        levels: model.levels().into_iter().map(|level| level.level).collect(),
        outlier_label: model.outlier_label().map(str::to_owned),
        in_scope_share: None,
    };
    Some(TrainOptions { network: Some(network), seed, head, ..TrainOptions::default() })
}

impl Source {
    /// Checks the member at a position. The error is a sentence about the member.
    pub fn new(
        position: usize,
        dataset: &Dataset,
        options: &TrainOptions,
        manifest: &ModelManifest,
    ) -> Result<Self, String> {
        // Another seed gives each member other weights, and a validation part of its own.
        let seed =
            verdict_stats::random::SeededRandom::new(options.seed, position as u64).bits() >> 32;
        let model = match &options.ensemble.members[position] {
            EnsembleMember::Network(
                Network::IsolationForest | Network::Ensemble | Network::Auto,
            ) => {
                return Err("it is no single classifier: name another network".to_owned());
            }
            EnsembleMember::Network(network) => {
                let is_read = |at: &usize| reads(*network, dataset.columns[*at].kind);
                let columns = (0..dataset.columns.len()).filter(is_read).collect();
                let name = network.as_str().to_owned();
                let options =
                    TrainOptions { name, seed, calibration: None, ..options.for_network(*network) };
                return Learner::new(columns, options, dataset).map(Self::New);
            }
            EnsembleMember::Model(model) => model,
        };
        let member = Member::new(Model::clone(model), manifest)?;
        let own = model.manifest();
        if own.labels.iter().filter(|label| dataset.label_names.contains(label)).nth(1).is_none() {
            return Err(format!(
                "its labels ({}) are not those of the data ({}): check --label",
                own.labels[..own.labels.len().min(5)].join(", "),
                dataset.label_names[..dataset.label_names.len().min(5)].join(", "),
            ));
        }
        if dataset.sha256.is_none() || own.training_data_sha256 != dataset.sha256 {
            return Ok(Self::Existing(member));
        }
        let options = options_of_copy(model, seed).ok_or(
            "it was trained on this file, so its weight would reward memorising: give other rows \
             with --data",
        )?;
        let learner = Learner::new(member.columns.clone(), options, dataset)?;
        Ok(Self::Copied(member, learner))
    }

    /// Returns the positions of the columns that the member reads.
    pub fn columns(&self) -> &[usize] {
        match self {
            Self::New(learner) => &learner.columns,
            Self::Existing(member) | Self::Copied(member, _) => &member.columns,
        }
    }

    /// Computes the member's probabilities, and trains it if it is new.
    pub fn score(&self, plan: &Plan<'_>, host: &mut dyn TrainHost) -> Result<Scored, NeuralError> {
        let mut score_fold = |name: &str, fold: &Fold| {
            let host = &mut ScopedHost::new(host, name);
            match self {
                Self::Existing(member) => score(member, plan.dataset, &fold.scored, host),
                Self::New(learner) | Self::Copied(_, learner) => {
                    learner.score_fold(plan, fold, host)
                }
            }
        };
        let mut out_of_fold = Vec::new();
        for (number, fold) in (1..).zip(&plan.folds) {
            out_of_fold
                .extend(score_fold(&format!("fold {number} of {}", plan.folds.len()), fold)?);
        }
        let (validation, member) = match self {
            Self::Existing(member) | Self::Copied(member, _) => {
                (score_fold("validation", &plan.validation)?, member.clone())
            }
            Self::New(learner) if plan.options.refit => {
                let all: Vec<usize> = (0..plan.dataset.rows.len()).collect();
                (
                    score_fold("validation", &plan.validation)?,
                    learner.train(plan, &all, true, &mut ScopedHost::new(host, "final"))?,
                )
            }
            Self::New(learner) => {
                let host = &mut ScopedHost::new(host, "final");
                let member = learner.train(plan, &plan.validation.learnt, false, host)?;
                (score(&member, plan.dataset, &plan.validation.scored, host)?, member)
            }
        };
        Ok(Scored { member, out_of_fold, validation })
    }
}
