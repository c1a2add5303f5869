//! The names of the fields that stand for a table's columns.

use std::collections::HashSet;

/// Names that mean something else in rules or in the conditions of windows.
const RESERVED: &str =
    "as_of scores classification windows features label outcome exact true false null in";

/// Returns a name that rules can read: `Card Number` gives `card_number`, and `Сумма` gives `summa`.
#[must_use]
pub fn field_name(column: &str) -> String {
    let latin = any_ascii::any_ascii(column).replace('\'', "").to_ascii_lowercase();
    let words = latin.split(|it: char| !it.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let name: String = words.collect::<Vec<_>>().join("_").chars().take(56).collect();
    match name.chars().next() {
        Some(first) if first.is_ascii_digit() => format!("n_{name}"),
        Some(_) => name,
        None => "column_1".to_owned(),
    }
}

/// Returns the field of each column. A name that rules can read stays, and the order of the columns
/// changes nothing.
#[must_use]
pub fn field_names(columns: &[&str]) -> Vec<String> {
    let fits = |name: &str| {
        name.len() <= 64
            && name.starts_with(|it: char| !it.is_ascii_digit())
            && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
            && RESERVED.split(' ').all(|word| word != name)
    };
    let mut names: Vec<String> = columns.iter().map(|name| (*name).to_owned()).collect();
    let mut taken: HashSet<String> = names.iter().cloned().collect();
    let mut unfit: Vec<&mut String> = names.iter_mut().filter(|name| !fits(name)).collect();
    unfit.sort();
    for name in unfit {
        let plain = field_name(name);
        let numbered = (2..=columns.len() + 2).map(|number| format!("{plain}_{number}"));
        let mut choices = std::iter::once(plain.clone()).chain(numbered);
        *name = choices.find(|it| fits(it) && taken.insert(it.clone())).unwrap_or_default();
    }
    names
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_column_gets_its_own_name() {
        let columns = ["Fee (%)", "Fee ($)", "Сумма", "cardId", "3ds", "in"];
        assert_eq!(
            super::field_names(&columns),
            ["fee_2", "fee", "summa", "cardId", "n_3ds", "in_2"]
        );
    }
}
