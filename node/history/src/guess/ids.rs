//! The column with the id of a decision, and the column by which an outcome names it.

use std::collections::HashSet;

use verdict_config::{Code, Fault};
use verdict_tables::Row;

use super::Sample;
use crate::ID_COLUMNS;
use crate::column::{Column, key_of};
use crate::description::Description;
use crate::names::{has_ending, has_word, is_named};

const ID_NAMES: &str =
    "id requestid transactionid txid txnid paymentid chargeid orderid pspreference";
/// Endings of the columns by which another file names a payment.
const REFERENCE_ENDINGS: &str = "requestid transactionid txid txnid paymentid chargeid orderid \
    transaction payment charge order";
/// Both files may have these, but they name no payment.
const OTHER_WORDS: &str = "customer user card email device ip amount total gross price";
/// Fewer repeated ids may be corrections that empty a cell.
const ORDERS_MIN: usize = 5;
/// The columns of each file that may be compared.
const COLUMNS_MAX: usize = 64;

impl Sample<'_> {
    fn is_unique(&self, name: &str) -> bool {
        HashSet::<&str>::from_iter(self.cells(name)).len() * 20 >= self.rows.len() * 19
    }

    pub(super) fn find_id(&self, unit: Option<&str>) -> Option<String> {
        let mut names = self.names();
        names.retain(|name| Some(*name) != unit);

        let is_id = |name: &&str| {
            // Shops call the number of an order its name.
            (is_named(name, ID_NAMES) && self.is_unique(name))
                || ((is_named(name, ID_NAMES) || is_named(name, "name order"))
                    && self.has_line_items(name))
        };
        let usual = ID_COLUMNS.into_iter().find(|name| names.contains(name));
        usual.or_else(|| names.iter().copied().find(is_id)).map(str::to_owned)
    }

    /// Returns whether rows repeat the id of the row before with fewer cells, as the items of an order do.
    pub(super) fn has_line_items(&self, id: &str) -> bool {
        let Some(id) = Column::find(self.table, id) else { return false };
        let filled = |row: &Row| row.cells.iter().filter(|cell| !cell.is_empty()).count();

        let orders =
            self.rows.chunk_by(|one, next| id.text(one).is_some() && id.text(one) == id.text(next));
        let repeated: Vec<&[Row]> = orders.filter(|rows| rows.len() > 1).collect();
        let with_items = repeated.iter().filter(|rows| filled(&rows[1]) < filled(&rows[0])).count();
        with_items >= ORDERS_MIN && with_items * 10 >= repeated.len() * 9
    }

    /// Returns the columns that might have ids of payments.
    fn id_columns(&self) -> Vec<&str> {
        let times = self.time_columns();
        let mut names = self.names();
        names.retain(|name| !times.contains(name) && !has_word(name, OTHER_WORDS));
        names.truncate(COLUMNS_MAX);
        names
    }
}

/// A column of the outcomes that may name a column of the decisions.
struct Link {
    reference: String,
    /// The values that no decision has shown yet.
    unseen: HashSet<u128>,
    matches: usize,
    /// How well the names fit. Running numbers match by chance, so matches alone do not decide.
    weight: usize,
}

fn links_to(
    id: &str,
    references: &[&str],
    decisions: &Sample<'_>,
    outcomes: &Sample<'_>,
) -> Vec<Link> {
    let link = |reference: &&str| {
        let is_foreign = decisions.table.find_name(&[*reference]).is_none();
        let weight = if is_foreign && has_ending(reference, REFERENCE_ENDINGS) {
            4
        } else if reference.eq_ignore_ascii_case(id) {
            3
        } else if references.len() > 1
            && outcomes.are_most(reference, &|cell| cell.parse::<u32>().is_ok())
        {
            return None;
        } else {
            2
        };

        let unseen = outcomes.cells(reference).into_iter().map(key_of).collect();
        Some(Link { reference: (*reference).to_owned(), unseen, matches: 0, weight })
    };
    references.iter().filter_map(link).collect()
}

/// Sets the ids of both files to the pair of columns whose values match best.
pub(super) fn join(
    description: &mut Description,
    decisions: &mut Sample<'_>,
    outcomes: &Sample<'_>,
) -> Result<(), Fault> {
    let usual = description.decisions.id.clone().or_else(|| decisions.find_id(None));
    let mut ids = Vec::from_iter(usual.as_deref());
    if description.decisions.id.is_none() {
        let others = decisions.id_columns().into_iter();
        ids.extend(
            others.filter(|name| Some(*name) != usual.as_deref() && decisions.is_unique(name)),
        );
    }

    let mut references = Vec::from_iter(description.outcomes.id.as_deref());
    if references.is_empty() {
        references = outcomes.id_columns();
        references.extend(usual.as_deref().filter(|name| !references.contains(name)));
    }

    let mut candidates = Vec::new();
    for id in ids {
        let column = Column::require(decisions.table, id, "the ids")?;
        candidates.push((column, links_to(id, &references, decisions, outcomes)));
    }

    while let Some(row) = decisions.table.read().transpose()? {
        for (column, links) in &mut candidates {
            let Some(key) = column.value(&row).map(key_of) else { continue };
            links.iter_mut().for_each(|link| link.matches += usize::from(link.unseen.remove(&key)));
        }
    }
    decisions.table.rewind()?;

    // Among equal pairs the first wins, and the usual id counts twice.
    let mut best = 0;
    description.decisions.id.clone_from(&usual);
    for (column, links) in candidates {
        for link in links {
            let score = link.matches
                * link.weight
                * if usual.as_ref() == Some(&column.name) { 2 } else { 1 };
            if score > best {
                best = score;
                description.decisions.id = Some(column.name.clone());
                description.outcomes.id = Some(link.reference);
            }
        }
    }
    if best > 0 || outcomes.rows.is_empty() {
        return Ok(());
    }

    let message = format!(
        "no outcome has the id of a row of {}: check that the files cover the same period, or name the \
         two columns with --id and --outcomes-id",
        decisions.table.name()
    );
    Err(Fault::new(Code::InvalidValue, "", message).at(outcomes.table.name(), 1, 1))
}
