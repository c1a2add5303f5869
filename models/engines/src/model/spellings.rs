//! Categories in the spelling that a model has learnt, wherever a row comes from.

use std::borrow::Cow;

use verdict_config::cell::other_spellings;
use verdict_config::model::{ColumnKind, ModelRow, ModelValue};

use super::Model;

impl Model {
    /// Returns whether the model has learnt a category of a column, or `None` if it cannot tell.
    pub(super) fn knows(&self, column: usize, category: &str) -> Option<bool> {
        let is_category = self.manifest.columns.get(column)?.kind == ColumnKind::Category;
        is_category.then(|| self.engine.knows(&self.manifest, column, category))?
    }

    /// Returns the categories of a row that the model has not learnt in this spelling.
    fn unlearnt<'a>(&self, row: &'a ModelRow) -> impl Iterator<Item = (usize, &'a str)> {
        let texts = row
            .iter()
            .enumerate()
            .filter_map(|(column, cell)| Some((column, crate::features::text(cell)?)));
        texts.filter(|(column, text)| self.knows(*column, text) == Some(false))
    }

    fn learnt_spelling(&self, column: usize, text: &str) -> Option<ModelValue> {
        if text.trim().is_empty() {
            return Some(ModelValue::Missing);
        }
        let learnt = other_spellings(text).find(|other| self.knows(column, other) == Some(true));
        learnt.map(|other| ModelValue::Text(other.into_owned()))
    }

    /// Returns the row with `true` for `True`, `3` for `3.0` and the like, as the model has learnt them.
    pub(super) fn respell<'a>(&self, row: &'a ModelRow) -> Cow<'a, ModelRow> {
        let mut respelt = Cow::Borrowed(row);
        for (column, text) in self.unlearnt(row) {
            if let Some(learnt) = self.learnt_spelling(column, text) {
                respelt.to_mut()[column] = learnt;
            }
        }
        respelt
    }

    /// Returns the columns and categories of a row that the model has not learnt in any spelling.
    pub fn unknown_categories<'a>(
        &self,
        row: &'a ModelRow,
    ) -> impl Iterator<Item = (usize, &'a str)> {
        self.unlearnt(row).filter(|(column, text)| self.learnt_spelling(*column, text).is_none())
    }
}
