//! The rows of the US Consolidated Screening List, which joins lists of Commerce, State and OFAC.

use super::csv_files::Cells;
use super::entries::{Part, Reading, date, find_number_part};
use super::numbers::has_digit;

/// The words that the State Department appends to names.
const SUCCESSORS: &str = " and any successor";

fn is_country_code(text: &str) -> bool {
    text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_uppercase())
}

pub fn read_row(cell: Cells<'_>, reading: &mut Reading) {
    let name = cell("name").split(SUCCESSORS).next().unwrap_or_default().trim_end_matches(',');
    if name.strip_prefix("Address ").is_some_and(|number| number.parse::<u32>().is_ok()) {
        reading.ignore("entries that are only an address", name);
        return;
    }

    // OFAC's number joins the rows of one party in several lists. Older files have no `_id`.
    let ids = [cell("entity_number"), cell("_id"), name];
    let id = ids.into_iter().find(|id| !id.is_empty()).unwrap_or_default();
    reading.add(id, Part::Name, name);
    for alias in cell("alt_names").split(';') {
        reading.add(id, Part::Alias, alias.trim().trim_start_matches("and "));
    }
    for (part, column) in [
        (Part::Type, "type"),
        (Part::Programme, "source"),
        (Part::Programme, "programs"),
        (Part::Born, "dates_of_birth"),
        (Part::Country, "citizenships"),
        (Part::Country, "nationalities"),
        (Part::Country, "vessel_flag"),
    ] {
        reading.add(id, part, cell(column));
    }

    for address in cell("addresses").split(';').filter(|address| !address.is_empty()) {
        let last = address.rsplit(',').next().unwrap_or_default().trim();
        if is_country_code(last) {
            reading.add(id, Part::Country, last);
        }
        reading.skip("addresses");
    }
    for document in cell("ids").split(';').filter(|document| !document.is_empty()) {
        read_document(id, document, reading);
    }
}

/// Reads a text such as "CH, X0123456, Passport". It may also have dates, and its label first.
fn read_document(id: &str, text: &str, reading: &mut Reading) {
    let parts = text.split(", ").map(str::trim).filter(|part| !is_country_code(part));
    let mut parts: Vec<&str> = parts.collect();
    let is_label = |part: &&str| !has_digit(part) && find_number_part(part).is_some();
    if parts.first().is_some_and(is_label) && !parts.last().is_some_and(is_label) {
        parts.reverse();
    }
    let label = parts.pop().unwrap_or_default();

    let is_date = |part: &str| part.len() <= "01 Jan 2000".len() && date(part).is_some();
    if !parts.iter().all(|part| is_date(part)) {
        parts.retain(|part| !is_date(part));
    }
    reading.add_labelled(id, label, &parts.join(", "));
}
