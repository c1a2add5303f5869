//! The windows, features and fields that a model might read.

use serde_json::{Value as Json, json};
use verdict_config::time::DurationMs;

use super::Design;
use super::texts::TextFeature;

/// Bytes of a series without buckets, of a bucket of a count, and of any other bucket.
const SERIES_BYTES: f64 = 200.0;
const BUCKET_BYTES: [f64; 2] = [32.0, 112.0];

/// How much a candidate must show to stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Prior {
    /// It costs no memory, and stays unless it does harm.
    Free,
    /// It helps in most histories, and stays if the evidence is thin.
    Usual,
    /// It stays if it helps.
    Possible,
    /// A model can memorise rows by it, which would hide the worth of others. It is tried after them.
    Doubtful,
    /// Only features read it.
    Part,
}

/// A named window.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Window {
    pub(super) of: &'static str,
    /// `None` for ever.
    pub(super) over: Option<DurationMs>,
    pub(super) delay: Option<DurationMs>,
    /// The fields by which it is read.
    pub key: Vec<usize>,
    /// The fields under which it counts.
    pub source: Vec<usize>,
    pub(super) value: Option<usize>,
    pub(super) counts_frauds: bool,
}

impl Window {
    /// Returns the length and the delay; 0 for `ever`, which begins with the history.
    pub(super) fn reach_ms(&self) -> i64 {
        self.over.iter().chain(&self.delay).map(|it| it.0).sum()
    }
}

/// The source of a candidate's value.
#[derive(Debug, Clone, PartialEq)]
pub enum Formula {
    /// A field.
    Field(usize),
    /// A window.
    Window(Window),
    /// The expression of a feature.
    Feature(String),
}

/// A column that a model might read.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// The name.
    pub name: String,
    /// The text of a principal reason.
    pub description: String,
    /// The source.
    pub formula: Formula,
    /// The windows that it needs, itself included.
    pub windows: Vec<usize>,
    /// The fields that it reads itself.
    pub fields: Vec<usize>,
    /// Whether the flow has it.
    pub is_kept: bool,
    /// Whether a model reads it.
    pub is_input: bool,
    /// The share by which the later loss rises without it.
    pub gain: Option<f64>,
    pub(super) prior: Prior,
    pub(super) of_texts: Option<TextFeature>,
}

impl Candidate {
    /// Returns whether it is the domain of an e-mail address, which identifies nobody.
    #[must_use]
    pub const fn is_domain(&self) -> bool {
        matches!(self.of_texts, Some(TextFeature::Domain(_)))
    }
}

impl Design {
    /// Returns the names of some fields.
    #[must_use]
    pub fn names(&self, fields: &[usize]) -> Vec<&str> {
        fields.iter().map(|field| self.fields[*field].name.as_str()).collect()
    }

    /// Returns whether the value of a field reaches the model, also through a window or a feature.
    #[must_use]
    pub fn is_learnt(&self, field: usize) -> bool {
        self.kept().any(|kept| match &kept.formula {
            Formula::Window(window) => window.value == Some(field),
            Formula::Field(_) | Formula::Feature(_) => {
                kept.fields.contains(&field) && !kept.is_domain()
            }
        })
    }

    /// Returns the parts of a key as a flow has them.
    #[must_use]
    pub fn key_texts(&self, key: &[usize]) -> Vec<&str> {
        let fields = key.iter().map(|position| &self.fields[*position]);
        let texts =
            fields.map(|field| field.computed.as_ref().map_or(&field.name, |key| &key.text));
        texts.map(String::as_str).collect()
    }

    /// Returns a window as a flow has it.
    #[must_use]
    pub fn written(&self, window: &Window) -> Json {
        self.write(window, Self::key_texts)
    }

    /// Returns a window with the parts of its keys as `spell` writes them.
    pub(super) fn write<'d>(
        &'d self,
        window: &Window,
        spell: impl Fn(&'d Self, &[usize]) -> Vec<&'d str>,
    ) -> Json {
        let key = |fields: &[usize]| match spell(self, fields)[..] {
            [name] => json!(name),
            ref names => json!(names),
        };
        let mut written = json!({
            "of": window.of,
            "over": window.over.map_or("ever".to_owned(), |it| it.to_string()),
            "delay": window.delay,
            "key": key(&window.key),
            "source_key": (window.source != window.key).then(|| key(&window.source)),
            "value": window.value.map(|field| &self.fields[field].name),
            "where": window.counts_frauds.then_some("label == 'positive'"),
        });
        written.as_object_mut().into_iter().for_each(|it| it.retain(|_, value| !value.is_null()));
        written
    }

    /// Estimates the memory that a window takes on a node for one active value of its key.
    #[must_use]
    pub fn bytes_of(&self, window: &Window) -> f64 {
        let values: f64 =
            window.source.iter().map(|it| self.fields[*it].distinct.max(1) as f64).product();
        let reach = window.reach_ms();
        let is_counted = |label| !window.counts_frauds || label == Some(true);
        let events = self.rows.iter().filter(|row| is_counted(row.label)).count() as f64;
        let buckets =
            (events / values * reach as f64 / self.span_ms().max(1) as f64).clamp(1.0, 60.0);
        SERIES_BYTES + buckets * BUCKET_BYTES[usize::from(window.of != "count")]
    }

    /// Adds a candidate under a name that nothing else has, unless it exists. Returns its position.
    pub(super) fn add(
        &mut self,
        name: &str,
        description: String,
        formula: Formula,
        prior: Prior,
    ) -> usize {
        if let Some(known) = self.candidates.iter().position(|it| it.formula == formula) {
            self.candidates[known].prior = self.candidates[known].prior.min(prior);
            return known;
        }
        let position = self.candidates.len();
        let (windows, fields) = match &formula {
            Formula::Field(field) => (Vec::new(), vec![*field]),
            Formula::Window(it) => {
                (vec![position], [&it.key, &it.source, it.value.as_slice()].concat())
            }
            Formula::Feature(text) => {
                let words = text.split(|it: char| !it.is_alphanumeric() && !"_.".contains(it));
                let window = |word: &str| {
                    self.candidates
                        .iter()
                        .position(|it| word.strip_prefix("windows.") == Some(&it.name))
                };
                let field = |word: &str| self.fields.iter().position(|it| it.name == word);
                (words.clone().filter_map(window).collect(), words.filter_map(field).collect())
            }
        };
        let name = if matches!(formula, Formula::Field(_)) {
            name.to_owned()
        } else {
            self.free_name(name)
        };
        self.candidates.push(Candidate {
            name,
            description,
            formula,
            windows,
            fields,
            is_kept: false,
            is_input: false,
            gain: None,
            prior,
            of_texts: None,
        });
        position
    }

    fn free_name(&self, wanted: &str) -> String {
        let taken =
            self.candidates.iter().map(|it| &it.name).chain(self.fields.iter().map(|it| &it.name));
        let wanted = format!("{wanted:.60}");
        let numbered = (2..1_000).map(|number| format!("{wanted}_{number}"));
        let mut names = std::iter::once(wanted.clone()).chain(numbered);
        names.find(|name| taken.clone().all(|other| other != name)).unwrap_or_default()
    }
}
