//! Cost units of the steps of an evaluation. The worst case of a set and the counter of a running
//! evaluation both use them, so that the counter never exceeds the worst case.

/// Cost of visiting a condition, atom or term.
pub(crate) const STEP: u64 = 1;
/// Cost of arithmetic, comparison or conversion of decimals.
pub(crate) const DECIMAL: u64 = 8;
/// Cost of a look-up by hash or binary search, beyond that of its text.
pub(crate) const LOOKUP: u64 = 8;
/// Bytes of text that one unit compares, searches or hashes.
pub(crate) const TEXT_BYTES: u64 = 8;
/// Cost of a pattern, beyond that of its text.
pub(crate) const PATTERN: u64 = 32;
/// Cost of a keyword scan, beyond that of its text.
pub(crate) const SCAN: u64 = 64;
/// Cost of a keyword scan a byte: normalisation, automaton and word boundaries.
pub(crate) const SCAN_PER_BYTE: u64 = 4;
/// Cost of a calendar part of a time: a look-up in the table of a time zone.
pub(crate) const CALENDAR: u64 = 32;
/// Cost of parsing an IP address and writing its network.
pub(crate) const NETWORK: u64 = 64;
/// Cost of a fuzzy name look-up, beyond that of its text and entries.
pub(crate) const NAME: u64 = 512;
/// Cost of a fuzzy name look-up for each entry of the list.
pub(crate) const NAME_PER_ENTRY: u64 = 4;
/// Cost of each dimension of the index, beyond that of its words.
pub(crate) const DIMENSION: u64 = 8;

/// Returns the cost of reading a text once.
pub(crate) const fn text(bytes: u64) -> u64 {
    bytes / TEXT_BYTES + STEP
}

/// Returns the cost of a keyword scan.
pub(crate) const fn scan(bytes: u64) -> u64 {
    SCAN + SCAN_PER_BYTE * bytes
}
