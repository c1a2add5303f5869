//! Detection of a file's separator, and of a title above its header.

use super::format_detection::UTF8_MARK;

/// The separators. Of two that fit equally well, the earlier one is taken.
const SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// Number of lines that are examined.
const LINES_MAX: usize = 100;
/// Maximum number of lines of a title.
const TITLE_LINES_MAX: usize = 20;

/// The separator of a file, and the place of its header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// The byte between two cells.
    pub separator: u8,
    /// Whether a title was skipped.
    pub has_title: bool,
    /// The line at which reading begins, from 1.
    pub line: u32,
    pub(super) start: usize,
    /// Whether the header lacks the cell above the names of the rows, as R's `write.table` writes it.
    pub(super) lacks_corner: bool,
}

/// A line that is not empty. A line break inside quotes does not end it.
struct Line<'a> {
    text: &'a [u8],
    start: usize,
    number: u32,
}

impl Line<'_> {
    /// Returns the number of cells, and the number of those with text.
    fn cells(&self, separator: u8) -> (usize, usize) {
        let mut is_quoted = false;
        let cells = self.text.split(|byte| {
            is_quoted ^= *byte == b'"';
            !is_quoted && *byte == separator
        });
        let is_filled = |cell: &[u8]| !matches!(cell.trim_ascii(), b"" | b"\"\"");
        cells.fold((0, 0), |(all, filled), cell| (all + 1, filled + usize::from(is_filled(cell))))
    }
}

fn lines(head: &[u8], mut start: usize) -> Vec<Line<'_>> {
    let (mut lines, mut number) = (Vec::new(), 1);
    while start < head.len() && lines.len() < LINES_MAX {
        let (rest, mut is_quoted) = (&head[start..], false);
        let end = rest.iter().position(|byte| {
            is_quoted ^= *byte == b'"';
            !is_quoted && matches!(byte, b'\n' | b'\r')
        });
        let text = &rest[..end.unwrap_or(rest.len())];
        if !text.iter().all(|byte| *byte == b' ') {
            lines.push(Line { text, start, number });
        }
        number += text.iter().filter(|byte| **byte == b'\n').count() as u32 + 1;
        start += text.len() + if rest[text.len()..].starts_with(b"\r\n") { 2 } else { 1 };
    }
    lines
}

/// Returns the position of the header for a separator, and the number of lines as wide as it is.
fn find_header(lines: &[Line<'_>], separator: u8, may_have_title: bool) -> Option<(usize, usize)> {
    let cells: Vec<(usize, usize)> = lines.iter().map(|line| line.cells(separator)).collect();
    let count = |width: usize| cells.iter().filter(|(all, _)| *all == width).count();
    let usual = cells.iter().rev().map(|(all, _)| *all).max_by_key(|width| count(*width))?;
    let &(first, first_filled) = cells.first()?;
    // The index of a data frame has no name.
    let is_header = |(line, (all, filled)): (&Line<'_>, &(usize, usize))| {
        *all == usual
            && (filled * 2 > usual
                || (*filled > 0 && filled + 1 == usual && line.text[0] == separator))
    };
    let found = lines.iter().zip(&cells).take(TITLE_LINES_MAX + 1).position(is_header);
    // One word directly above the rest is the name of a single column.
    let is_name = first == 1
        && !lines[0].text.contains(&b' ')
        && lines.get(1).is_some_and(|next| next.number == lines[0].number + 1);
    let is_title = first_filled <= 1 || lines[0].text.starts_with(b"#");
    match found.filter(|at| may_have_title && usual > 1 && *at > 0 && is_title && !is_name) {
        Some(at) if at + 1 < lines.len() => Some((at, count(usual))),
        _ => (first > 1).then(|| (0, count(first))),
    }
}

impl Layout {
    /// Examines the first bytes of a file.
    pub(super) fn detect(head: &[u8], may_have_title: bool) -> Self {
        let start = if head.starts_with(UTF8_MARK) { UTF8_MARK.len() } else { 0 };
        let all = lines(head, start);
        // A spreadsheet program may name the separator in a first line.
        let (separators, lines) = match all.first().map(|line| line.text) {
            Some([b's', b'e', b'p', b'=', separator])
                if SEPARATORS.contains(separator) && all.len() > 1 =>
            {
                (std::slice::from_ref(separator), &all[1..])
            }
            _ => (&SEPARATORS[..], &all[..]),
        };
        let found = separators.iter().rev().filter_map(|separator| {
            find_header(lines, *separator, may_have_title).map(|found| (*separator, found))
        });
        let best = found.max_by_key(|(_, (at, count))| (*count, usize::MAX - at));
        let (separator, at) =
            best.map_or((separators[0], 0), |(separator, (at, _))| (separator, at));
        let (start, line) = lines.get(at).map_or((start, 1), |line| (line.start, line.number));
        // The last line may be cut. R quotes every name, which a stray separator would not explain.
        let whole = lines.get(at..lines.len().saturating_sub(1)).unwrap_or_default();
        let lacks_corner = may_have_title
            && matches!(whole, [header, rows @ ..] if !rows.is_empty()
                && whole.iter().all(|line| line.text.starts_with(b"\""))
                && rows.iter().any(|row| row.text.last() != Some(&separator))
                && rows.iter().all(|row| row.cells(separator).0 == header.cells(separator).0 + 1));
        Self { separator, has_title: at > 0, line, start, lacks_corner }
    }
}
