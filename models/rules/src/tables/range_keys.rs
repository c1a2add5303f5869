//! The keys of a look-up table, read as ranges of IP addresses and of BINs.
//!
//! Two integers can be addresses or BINs, so such a row enters both indexes. The key of a look-up
//! chooses between them. Records replay with these rules, so a change needs a new evaluation version.

use verdict_config::definition::TableDefinition;
use verdict_config::matching::{Subject, canonical, parse_address};

use super::ranges::{KeyRange, LONG_BIN, RangeIndex, SHORT_BIN, address_number};

/// The words by which the names of two columns differ if they hold the ends of a range.
const END_WORDS: [(&str, &str); 6] = [
    ("first", "last"),
    ("start", "end"),
    ("begin", "end"),
    ("from", "to"),
    ("low", "high"),
    ("min", "max"),
];

/// Returns whether the first two columns hold the ends of ranges, such as `ip_from` and `ip_to`.
pub(super) fn has_end_columns(columns: &[String]) -> bool {
    let [first, second, ..] = columns else { return false };
    let first = first.trim().to_lowercase();
    let second = second.trim().to_lowercase();
    END_WORDS
        .iter()
        .any(|(start, end)| first.contains(start) && first.replacen(start, end, 1) == second)
}

/// The rows of a table that are ranges of one kind.
#[derive(Default)]
struct RangeRows {
    ranges: Vec<(KeyRange, u32)>,
    /// The first row that looks like such a range, and is none.
    mistake: Option<u32>,
}

impl RangeRows {
    fn add(&mut self, range: Option<KeyRange>, row: u32, key: &str) {
        match range {
            Some(range) => self.ranges.push((range, row)),
            None if self.mistake.is_none() && is_like_range(key) => self.mistake = Some(row),
            None => {}
        }
    }

    /// Returns the mistake, if most rows are ranges. Other tables only have some keys of that shape.
    fn dead_row(&self, rows: usize) -> Option<u32> {
        self.mistake.filter(|_| 2 * self.ranges.len() >= rows)
    }

    fn index_bins(&self, length: usize) -> RangeIndex {
        let whole = |(range, row): &(KeyRange, u32)| Some((range.whole_bins(length)?, *row));
        RangeIndex::build(self.ranges.iter().filter_map(whole).collect())
    }
}

fn is_like_range(key: &str) -> bool {
    key.starts_with(|letter: char| letter.is_ascii_digit() || letter == ':')
        && key.chars().all(|letter| letter.is_ascii_hexdigit() || ".:/-* ".contains(letter))
}

/// The indexes of a table's ranges.
#[derive(Debug, Default)]
pub(super) struct RangeKeys {
    addresses: RangeIndex,
    short_bins: RangeIndex,
    long_bins: RangeIndex,
    /// Whether the table itself shows that its digits are BINs, and no other ids.
    pub(super) has_bins: bool,
    pub(super) dead_address_row: Option<u32>,
    pub(super) dead_bin_row: Option<u32>,
}

impl RangeKeys {
    pub(super) fn build(table: &TableDefinition) -> Self {
        let has_ends = has_end_columns(&table.columns);
        let key_column = table.columns.first().map_or("", String::as_str);
        let subject = Subject::from_names(&[key_column]);
        let mut has_addresses = subject == Subject::Address;
        let mut has_bins = subject == Subject::Bin;

        let mut addresses = RangeRows::default();
        let mut bins = RangeRows::default();
        for (row, cells) in (0u32..).zip(&table.rows) {
            let first = cells.first().map_or("", |cell| cell.trim());
            let last = cells.get(1).filter(|_| has_ends).map_or("", |cell| cell.trim());

            let range = KeyRange::parse_addresses(first, last);
            has_addresses |= range.is_some() && first.contains(['.', ':']);
            addresses.add(range, row, first);

            if !has_addresses {
                let key = canonical(first);
                let range = KeyRange::parse_bins(&key, &canonical(last));
                has_bins |= range.is_some() && key.contains(['-', '*']);
                bins.add(range, row, first);
            }
        }

        let rows = table.rows.len();
        Self {
            dead_address_row: addresses.dead_row(rows).filter(|_| has_addresses),
            dead_bin_row: bins.dead_row(rows),
            addresses: RangeIndex::build(addresses.ranges),
            short_bins: bins.index_bins(SHORT_BIN),
            long_bins: bins.index_bins(LONG_BIN),
            has_bins,
        }
    }

    pub(super) fn find_address(&self, key: &str) -> Option<u32> {
        self.addresses.find(address_number(parse_address(key)?))
    }

    /// Finds the row of a BIN, or of a card number, which may be masked.
    pub(super) fn find_bin(&self, key: &str) -> Option<u32> {
        let key = canonical(key);
        let digits = key.split(|letter: char| !letter.is_ascii_digit()).next()?;
        match digits.get(..LONG_BIN) {
            Some(bin) => self.long_bins.find(bin.parse().ok()?),
            None => self.short_bins.find(digits.get(..SHORT_BIN)?.parse().ok()?),
        }
    }
}
