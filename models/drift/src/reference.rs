//! The profile that applies to a model version, arranged for counting rows.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::cell::other_spellings;
use verdict_config::kinds::definition::{ProfileSource, ProfileValue};
use verdict_config::model::{ColumnKind, ModelManifest, ModelValue};

use crate::cells::{Census, OUTPUTS, OutputReader, distinct};
use crate::profile::is_valid_baseline;
use crate::signals::{Dependence, PairCounts};
use crate::temporal::is_temporal;
use crate::{Baseline, ColumnProfile, FeatureKind, Profile};

/// The most input columns that live monitoring counts. It takes the most important ones.
const COLUMNS_MAX: usize = 128;
/// The fewest rows of a listed category if the list is incomplete. Rarer ones are listed by luck,
/// and would seem to shrink in every later sample.
const LISTED_ROWS_MIN: u64 = 20;

/// The origin of a reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReferenceSource {
    /// The version has no profile.
    None,
    /// The model folder, from the training or the import.
    Model,
    /// A `profile` object from a data file.
    File,
    /// A `profile` object from live traffic.
    Live,
}

/// A checked profile together with the columns and labels of its model.
#[derive(Debug, Clone)]
pub struct Reference {
    id: u64,
    source: ReferenceSource,
    profile: Profile,
    /// The inputs, then those of [`OUTPUTS`], then the label.
    pub(crate) series: Vec<Series>,
    /// The position in a row of each input of `series`.
    pub(crate) inputs: Vec<usize>,
    pub(crate) column_names: Vec<String>,
    /// The columns that follow time.
    pub(crate) temporal: Vec<String>,
    pub(crate) class_count: usize,
    pub(crate) reader: OutputReader,
    pub(crate) dependence: Dependence,
    pub(crate) notes: Vec<String>,
}

/// A column, an output or the label.
#[derive(Debug, Clone)]
pub(crate) struct Series {
    pub name: String,
    pub kind: ColumnKind,
    pub role: FeatureKind,
    /// The default if the profile lacks the series.
    pub profile: ColumnProfile,
    /// The bin of each listed category. All others share the last bin.
    pub positions: BTreeMap<String, usize>,
    /// The numbers that the profile names, ascending. Every frequent one is among them.
    pub numbers: Vec<f64>,
    /// Whether it is a text of which only the sums of lengths may be kept.
    pub is_hidden: bool,
}

impl Series {
    /// Returns the bin of a listed category, in any of its spellings.
    pub fn position(&self, name: &str) -> Option<usize> {
        let listed = |name: &str| self.positions.get(name).copied();
        listed(name).or_else(|| other_spellings(name).find_map(|other| listed(&other)))
    }

    fn new(
        name: &str,
        kind: ColumnKind,
        role: FeatureKind,
        profile: Option<&ColumnProfile>,
    ) -> Self {
        let mut profile = profile.filter(|it| it.kind() == Some(kind)).cloned().unwrap_or_default();
        if let Some(list) = profile.category.as_mut().filter(|list| list.other > 0) {
            let rare = list.categories.extract_if(.., |category| category.1 < LISTED_ROWS_MIN);
            list.other += rare.map(|category| category.1).sum::<u64>();
        }
        let listed = profile.category.iter().flat_map(|list| &list.categories);
        let positions = listed.map(|category| category.0.clone()).zip(0..).collect();
        let edges = profile.number.iter().flat_map(|bins| bins.edges.iter().copied());
        let steps = profile.distribution.iter().flat_map(|it| it.steps().map(|step| step.0));
        let ends = profile.distribution.iter().flat_map(|it| it.range());
        let numbers = distinct(edges.chain(steps).chain(ends));
        Self { name: name.to_owned(), kind, role, profile, positions, numbers, is_hidden: false }
    }
}

impl Reference {
    /// Takes the version's `profile` object, or else the profile in its manifest.
    ///
    /// An invalid profile counts as absent, and every report has a note about it. Without any
    /// profile, accumulators still collect what [`crate::Accumulator::freeze`] needs.
    #[must_use]
    pub fn of_model(manifest: &ModelManifest, object: Option<&ProfileValue>) -> Self {
        let mut notes = Vec::new();
        let (source, profile) = choose(manifest, object, &mut notes);
        let described = |at: usize| profile.columns.get(&manifest.columns[at].name);
        let mut inputs: Vec<usize> = (0..manifest.columns.len()).collect();
        if inputs.len() > COLUMNS_MAX {
            notes.push(format!(
                "only the {COLUMNS_MAX} most important of {} columns are compared",
                inputs.len()
            ));
            let importance = |at: usize| described(at).and_then(|it| it.importance).unwrap_or(0.0);
            inputs.sort_by(|a, b| importance(*b).total_cmp(&importance(*a)));
            inputs.truncate(COLUMNS_MAX);
        }
        let columns = inputs.iter().map(|at| (&manifest.columns[*at], described(*at)));
        let mut series: Vec<Series> = columns
            .map(|(it, profile)| Series::new(&it.name, it.kind, it.kind.into(), profile))
            .collect();
        for (name, kind) in OUTPUTS {
            series.push(Series::new(name, kind, FeatureKind::Output, profile.outputs.get(name)));
        }
        let categories = profile.labels.iter().map(|(name, rows)| (name.as_str(), *rows)).collect();
        let labels = ColumnProfile::new(
            ColumnKind::Category,
            &Census { categories, ..Census::default() },
            1,
        );
        let labels = (!profile.labels.is_empty()).then_some(&labels);
        series.push(Series::new("label", ColumnKind::Category, FeatureKind::Label, labels));
        let dependence = profile.dependence.clone().unwrap_or_else(|| {
            let splits = profile.splits(&manifest.columns);
            Dependence { counts: PairCounts::new(&splits), splits }
        });
        // Programs that do not read the average precision must get the same id.
        let baseline = profile.baseline.map(|it| Baseline { average_precision: None, ..it });
        let shared = Profile { baseline, ..profile.clone() };
        let identity = serde_json::to_vec(&(&shared, &manifest.columns, &manifest.labels));

        let temporal = manifest.definitions.iter().filter(|(_, text)| is_temporal(text));
        Self {
            id: siphasher::sip::SipHasher13::new().hash(&identity.unwrap_or_default()),
            source,
            profile,
            series,
            inputs,
            column_names: manifest.columns.iter().map(|column| column.name.clone()).collect(),
            temporal: temporal.map(|(name, _)| name.clone()).collect(),
            class_count: manifest.labels.len(),
            reader: OutputReader::new(manifest),
            dependence,
            notes,
        }
    }

    /// Hides the values of some input columns, such as sensitive ones. Only the lengths of a hidden
    /// text are compared, and nothing of another column. Callers pass each of their cells through
    /// [`Self::mask`]. Rows then seem to repeat more often, so duplicates are not checked.
    #[must_use]
    pub fn with_hidden_columns(mut self, names: &[&str]) -> Self {
        let is_named = |name: &String| names.contains(&name.as_str());
        if !self.column_names.iter().any(is_named) {
            return self;
        }
        self.profile.duplicate_share = None;

        let mut texts = Vec::new();
        for series in &mut self.series {
            if series.role == FeatureKind::Text && is_named(&series.name) {
                series.is_hidden = true;
                series.profile.words = None;
                texts.push(series.name.clone());
            }
        }
        if !texts.is_empty() {
            let list = texts.join(", ");
            self.id ^=
                siphasher::sip::SipHasher13::new().hash(format!("lengths:{list}").as_bytes());
            self.notes.push(format!("only lengths are compared, because sensitive: {list}"));
        }

        let mut others = self.column_names.clone();
        others.retain(|name| is_named(name) && !texts.contains(name));
        if !others.is_empty() {
            self.inputs.retain(|at| !others.contains(&self.column_names[*at]));
            self.series.retain(|series| !series.role.is_input() || !others.contains(&series.name));
            let list = others.join(", ");
            self.id ^= siphasher::sip::SipHasher13::new().hash(list.as_bytes());
            self.notes.push(format!("not compared, because excluded from monitoring: {list}"));
        }
        self
    }

    /// Returns what may be counted of a hidden column's cell: asterisks for a text, or else nothing.
    #[must_use]
    pub fn mask(&self, position: usize, cell: &ModelValue) -> ModelValue {
        match cell {
            ModelValue::Text(text) if self.inputs.contains(&position) => {
                ModelValue::Text("*".repeat(text.chars().count()))
            }
            _ => ModelValue::Missing,
        }
    }

    /// Returns a hash of the profile, the columns and the labels. It is equal on all nodes.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// Returns the origin.
    #[must_use]
    pub const fn source(&self) -> ReferenceSource {
        self.source
    }

    /// Returns the profile, which is empty without a source.
    #[must_use]
    pub const fn profile(&self) -> &Profile {
        &self.profile
    }

    /// Returns the expected performance: that of the profile, or else of the validation rows.
    #[must_use]
    pub const fn baseline(&self) -> Option<Baseline> {
        self.profile.baseline
    }
}

fn choose(
    manifest: &ModelManifest,
    object: Option<&ProfileValue>,
    notes: &mut Vec<String>,
) -> (ReferenceSource, Profile) {
    let mut read = |place: &str, json| {
        Profile::from_json(json).map_err(|error| notes.push(format!("{place}: {error}"))).ok()
    };
    let own = manifest.reference_profile.as_ref().and_then(|json| read("the model folder", json));
    let set = object.and_then(|it| Some((it.source, read("the profile object", &it.profile)?)));
    let (source, mut profile) = match (set, &own) {
        (Some((ProfileSource::File, profile)), _) => (ReferenceSource::File, profile),
        (Some((ProfileSource::Live, profile)), _) => (ReferenceSource::Live, profile),
        (None, Some(profile)) => (ReferenceSource::Model, profile.clone()),
        (None, None) => (ReferenceSource::None, Profile::default()),
    };
    let own = own.unwrap_or_default();
    for (name, column) in &mut profile.columns {
        column.importance = column.importance.or_else(|| own.columns.get(name)?.importance);
    }
    if profile.labels.is_empty() {
        profile.labels = own.labels;
    }
    let metric = |name: &str| manifest.metrics.get(name).copied();
    let validation = metric("n").map(|rows| Baseline {
        rows: rows as u64,
        accuracy: metric("accuracy"),
        macro_f1: metric("macro_f1"),
        auc: metric("auc"),
        average_precision: metric("average_precision"),
        brier: metric("brier"),
    });
    profile.baseline =
        profile.baseline.or(own.baseline).or(validation.filter(|it| is_valid_baseline(*it)));
    if source == ReferenceSource::None {
        notes.push("the version has no reference profile: set one with `verdict drift profile`, or freeze a live window".to_owned());
    } else if profile.duplicate_share.is_none() {
        notes.push("the profile has only bins, so KS is a lower bound, and ranges, words and pairs are not compared: `verdict drift profile` makes a full one".to_owned());
    }
    (source, profile)
}
