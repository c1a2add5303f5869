//! The windows and features of models that learnt from sums over mixed currencies.
//!
//! Such a model must not get converted amounts. The flow gains a copy of each column that it reads,
//! named with [`MIXED_SUFFIX`]. The copies count in the old series, and go with the last such model.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde_json::json;
use verdict_config::definition::{FeatureDefinition, FlowDefinition, WindowDefinition};
use verdict_rules::syntax::{Node, NodeKind, parse_expression_within};
use verdict_rules::{
    FEATURE_PREFIX, Feature, MIXED_SUFFIX, WINDOW_PREFIX, WindowRead, canonical_window,
};

use super::Compiler;
use crate::dependencies::{FlowDependencies, ModelInterface};
use crate::flow::columns::{self, ColumnSource, Definitions, FlowColumn};

/// Returns the flow with the copies that its models need; `None` if they need none.
pub(super) fn extend_for_models(
    definition: &FlowDefinition,
    dependencies: &FlowDependencies<'_>,
) -> Option<FlowDefinition> {
    let mut models = dependencies.models.values();
    let may_mix =
        definition.currency_field().is_some() || definition.other_counted_flows().next().is_some();
    if !may_mix || models.all(|model| model.definitions.is_empty()) {
        return None;
    }

    let mut compiler = Compiler::new(definition, dependencies);
    if !(compiler.named_windows() && compiler.features()) {
        return None;
    }
    compiler.models();

    let mut windows = BTreeSet::new();
    let mut features = BTreeSet::new();
    for column in compiler.mixed_columns() {
        windows.extend(columns::windows_of(column.source, &compiler.features));
        if let ColumnSource::Feature(position) = column.source {
            features.insert(position);
            features.extend(&compiler.features.features.get(position)?.reads.features);
        }
    }
    if windows.is_empty() {
        return None;
    }
    compiler.with_copies(&windows, &features)
}

impl Compiler<'_> {
    fn definitions(&self) -> Definitions<'_> {
        Definitions { set: &self.features }
    }

    /// Returns the columns that a model has learnt with mixed currencies. A column may repeat.
    fn mixed_columns(&self) -> impl Iterator<Item = &FlowColumn> {
        let learnt = self.models.values().flat_map(|model| &model.interface.definitions);
        learnt.filter_map(|(name, learnt)| {
            let column = columns::find(&self.columns, name)?;
            self.definitions().was_mixed(column, learnt).then_some(column)
        })
    }

    /// Returns the columns as a model reads them: each one that it has learnt mixed comes from its copy.
    pub(super) fn learnt_columns<'c>(
        &self,
        model: &ModelInterface,
        all: &'c [FlowColumn],
    ) -> Cow<'c, [FlowColumn]> {
        let mut sources = Cow::Borrowed(all);
        for (name, learnt) in &model.definitions {
            let Some(column) = columns::find(all, name) else { continue };
            let Some(copy) = self.definitions().mixed_copy(all, column, learnt) else { continue };

            let same = sources.to_mut().iter_mut().find(|source| source.name == column.name);
            same.into_iter().for_each(|source| source.source = copy.source);
        }
        sources
    }

    fn with_copies(
        &self,
        windows: &BTreeSet<usize>,
        features: &BTreeSet<usize>,
    ) -> Option<FlowDefinition> {
        let mut flow = self.definition.clone();

        let windows = windows.iter().filter_map(|position| self.features.windows.get(*position));
        for read in windows.filter(|read| read.money.is_some()) {
            flow.windows.insert(copy_name(read), self.copy_window(read)?);
        }

        let features = features.iter().filter_map(|position| self.features.features.get(*position));
        for feature in features.filter(|feature| self.reads_money(feature)) {
            let text = self.definition.features.get(&*feature.name)?.expression();
            let mut node = parse_expression_within(text, &self.dependencies.limits).ok()?;
            self.read_copies(&mut node);

            let copy = FeatureDefinition::Expression(node.to_string());
            flow.features.insert(format!("{}{MIXED_SUFFIX}", feature.name), copy);
        }
        Some(flow)
    }

    fn copy_window(&self, read: &WindowRead) -> Option<WindowDefinition> {
        let field = |slot| Some(self.schema.field(slot)?.0);
        let mut copy = match read.text.strip_prefix(WINDOW_PREFIX) {
            Some(name) => json!(self.definition.windows.get(name)?),
            None => json!({
                "of": read.function.as_str().trim_start_matches("window_"),
                "over": format!("{}ms", read.window_ms),
                "key": field(read.key_field)?,
                "value": field(read.value_field?)?,
            }),
        };

        // No rule reads the copy, and no new model may learn from it.
        let fields = copy.as_object_mut()?;
        fields.remove("exact");
        fields.insert("learn".to_owned(), false.into());
        serde_json::from_value(copy).ok()
    }

    fn reads_money(&self, feature: &Feature) -> bool {
        let windows = feature.reads.windows.iter();
        windows
            .filter_map(|position| self.features.windows.get(*position))
            .any(|read| read.money.is_some())
    }

    /// Replaces each window and feature over money in an expression by its copy.
    fn read_copies(&self, node: &mut Node) {
        if let Some(name) = self.copy_of(node) {
            node.kind = NodeKind::Name(name.into());
            return;
        }

        let parts: Vec<&mut Node> = match &mut node.kind {
            NodeKind::Bool(_) | NodeKind::Number(_) | NodeKind::Text(_) | NodeKind::Name(_) => {
                return;
            }
            NodeKind::Not(inner) | NodeKind::Negate(inner) => vec![&mut **inner],
            NodeKind::Binary(_, left, right) => vec![&mut **left, &mut **right],
            NodeKind::If(condition, then, otherwise) => {
                vec![&mut **condition, &mut **then, &mut **otherwise]
            }
            NodeKind::List(parts)
            | NodeKind::And(parts)
            | NodeKind::Or(parts)
            | NodeKind::Call(_, parts) => parts.iter_mut().collect(),
        };
        parts.into_iter().for_each(|part| self.read_copies(part));
    }

    /// Returns the name by which an expression reads the copy of a node, if it has one.
    fn copy_of(&self, node: &Node) -> Option<String> {
        let text = match &node.kind {
            NodeKind::Name(name) => name.to_string(),
            NodeKind::Call(..) => canonical_window(&node.to_string(), &self.dependencies.limits),
            _ => return None,
        };

        if let Some(name) = text.strip_prefix(FEATURE_PREFIX) {
            let feature = self.features.features.iter().find(|feature| *feature.name == *name)?;
            return self.reads_money(feature).then(|| format!("{text}{MIXED_SUFFIX}"));
        }
        let read = self.features.windows.iter().find(|read| read.text == text)?;
        read.money.is_some().then(|| format!("{WINDOW_PREFIX}{}", copy_name(read)))
    }
}

/// Returns the name of a window's copy. That of a call consists of the words of the call.
fn copy_name(read: &WindowRead) -> String {
    let text = read.text.strip_prefix(WINDOW_PREFIX).unwrap_or(&read.text);
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    format!("{}{MIXED_SUFFIX}", words.join("_"))
}
