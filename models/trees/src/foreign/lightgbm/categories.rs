//! Assignment of the category names that LightGBM's Python package appends to a model.
//!
//! `pandas_categorical` has a list for each column of the pandas type `category`, in their order, but
//! does not name the columns. They need not be those that the trees split by category: an ordered
//! column is split as a number, and `categorical_feature` can name a column of integers. Only the
//! codes that training saw in a column show which lists can belong to it.

use std::collections::BTreeSet;

use crate::error::TreeError;
use crate::foreign::{ForeignModel, Name, encode_categories, json};

/// Maximum number of pairs of a list and a column that the search for a rival tries.
const PAIRS_MAX: usize = 1 << 24;

/// Values of a column in training, from `feature_infos`.
#[derive(Clone, Copy)]
enum Seen {
    /// Training found the column useless.
    Nothing,
    /// Categories up to this code.
    Codes(f64),
    /// Numbers from the first to the second.
    Range(f64, f64),
}

impl Seen {
    fn read(info: &str) -> Self {
        let numbers = info.trim_matches(['[', ']']).split(':');
        let mut numbers = numbers.map(|word| word.parse().unwrap_or(f64::NAN));
        let mut next = || numbers.next().unwrap_or(f64::NAN);
        match info {
            "none" => Self::Nothing,
            _ if info.starts_with('[') => Self::Range(next(), next()),
            _ => Self::Codes(numbers.fold(0.0, f64::max)),
        }
    }

    /// Returns whether the values can be positions in a list.
    fn fits(self, list: &[Name]) -> bool {
        let is_code = |code: f64| code.fract() == 0.0 && (0.0..list.len() as f64).contains(&code);
        match self {
            Self::Nothing => true,
            Self::Codes(last) => is_code(last),
            Self::Range(first, last) => is_code(first) && is_code(last),
        }
    }

    /// Returns whether the values are numbers that span the positions in a list.
    fn spans(self, list: &[Name]) -> bool {
        matches!(self, Self::Range(first, last) if first == 0.0 && last + 1.0 == list.len() as f64)
    }
}

/// Sets the encodings of the columns, or reports that the user must supply the names.
pub fn read<'a>(
    infos: impl Iterator<Item = &'a str>,
    footer: &str,
    model: &mut ForeignModel,
) -> Result<(), TreeError> {
    let find_line = |prefix: &str| footer.lines().rev().find_map(|line| line.strip_prefix(prefix));
    let features = model.names.len();
    let mut seen: Vec<Seen> = infos.take(features).map(Seen::read).collect();
    seen.resize(features, Seen::Nothing);
    let coded = (0..features).filter(|column| matches!(seen[*column], Seen::Codes(_)));
    // Only the parameter shows a column of categories that training found useless.
    let declared = find_line("[categorical_feature: ").unwrap_or_default().split([',', ']']);
    let declared = declared.filter_map(|word| word.parse().ok()).filter(|index| *index < features);
    let mut coded: BTreeSet<usize> = coded.chain(declared).collect();
    let lists: Option<Vec<Vec<Name>>> =
        json::parse(find_line("pandas_categorical:").unwrap_or("null").as_bytes())
            .map_err(|error| error.at("`pandas_categorical`"))?;
    let lists = lists.unwrap_or_default();
    let earliest = place(lists.iter(), 0..features, &seen);
    let mut latest = place(lists.iter().rev(), (0..features).rev(), &seen);
    latest.reverse();
    let is_usual = lists.len() == coded.len()
        && coded.iter().zip(&lists).all(|(column, list)| seen[*column].fits(list));
    let owners = if is_usual {
        model.has_guessed_categories = has_rival(&lists, [&earliest, &latest], &seen);
        coded.iter().copied().collect()
    } else if earliest.len() == lists.len() && earliest == latest {
        earliest
    } else {
        model.lost_categories = lists.len();
        Vec::new()
    };
    for (column, names) in owners.into_iter().zip(lists) {
        model.inputs.columns[column] = encode_categories(names);
        coded.remove(&column);
    }
    model.unnamed_codes = coded.into_iter().collect();
    Ok(())
}

/// Gives each list the next column that fits, as long as there is one.
fn place<'a>(
    lists: impl Iterator<Item = &'a Vec<Name>>,
    mut columns: impl Iterator<Item = usize>,
    seen: &[Seen],
) -> Vec<usize> {
    lists.map_while(|list| columns.find(|column| seen[*column].fits(list))).collect()
}

/// Returns whether a list could belong to a column that is split as a number, without any sign in
/// use. A misplaced list of texts gives one: the column of numbers refuses its texts.
fn has_rival(lists: &[Vec<Name>], [earliest, latest]: [&[usize]; 2], seen: &[Seen]) -> bool {
    let changes_numbers = |list: &[Name]| {
        list.iter().all(|name| name.number.is_some())
            && list.iter().zip(0..).any(|(name, code)| name.number != Some(f64::from(code)))
    };
    let places = lists.iter().zip(earliest.iter().zip(latest));
    lists.len().saturating_mul(seen.len()) > PAIRS_MAX
        || places
            .filter(|(list, _)| changes_numbers(list))
            .any(|(list, (first, last))| (*first..=*last).any(|column| seen[column].spans(list)))
}
