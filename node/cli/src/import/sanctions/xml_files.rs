//! The XML files of the UN, the EU and OFAC.

use std::collections::HashSet;

use roxmltree::{Document, Node};
use verdict_config::{Date, TimestampMs};

use super::entries::{Part, Reading, UNKNOWN_FORMAT, date, eu_id};

/// The deepest nesting of a file. The parser takes stack for each level.
const DEPTH_MAX: i32 = 32;

/// The elements and attributes that the readers below use. All others are counted as unread.
const READ_FIELDS: &str = "REFERENCE_NUMBER FIRST_NAME SECOND_NAME THIRD_NAME FOURTH_NAME UN_LIST_TYPE \
    NAME_ORIGINAL_SCRIPT QUALITY ALIAS_NAME DATE_OF_BIRTH NUMBER TYPE_OF_DATE DATE YEAR FROM_YEAR TO_YEAR \
    COMMENTS1 NATIONALITY/VALUE INDIVIDUAL_ADDRESS/COUNTRY ENTITY_ADDRESS/COUNTRY \
    euReferenceNumber logicalId code programme strong wholeName middleName nameLanguage number latinNumber \
    identificationTypeCode birthdate year yearRangeFrom yearRangeTo circa sanctionEntity/remark \
    nameAlias/remark citizenship/countryIso2Code address/countryIso2Code \
    uid firstName lastName category sdnType program dateOfBirth country vesselFlag idType idNumber \
    Publish_Date";

fn count_unread(root: Node<'_, '_>, reading: &mut Reading) {
    let read: HashSet<&str> = READ_FIELDS.split(' ').collect();
    let mut count = |owner: Node<'_, '_>, name: &str, text: &str| {
        if text.trim().is_empty() || read.contains(name) {
            return;
        }
        let path = [owner.tag_name().name(), name].join("/");
        if !read.contains(path.as_str()) {
            reading.skip(&path);
        }
    };

    for node in root.descendants().skip(1).filter(Node::is_element) {
        count(
            node.parent().unwrap_or(root),
            node.tag_name().name(),
            node.text().unwrap_or_default(),
        );
        for attribute in node.attributes() {
            count(node, attribute.name(), attribute.value());
        }
    }
}

fn text_of<'a>(node: Node<'a, '_>, child: &str) -> &'a str {
    let child = node.children().find(|it| it.tag_name().name() == child);
    child.and_then(|child| child.text()).unwrap_or_default().trim()
}

fn is_shallow(text: &str) -> bool {
    let mut depth = 0;
    text.split('<').skip(1).all(|tag| {
        let is_leaf = tag.starts_with(['?', '!']) || tag.trim_end().ends_with("/>");
        depth += if tag.starts_with('/') { -1 } else { i32::from(!is_leaf) };
        depth <= DEPTH_MAX
    })
}

pub fn read(text: &str, reading: &mut Reading) -> Result<Option<Date>, String> {
    if text.chars().take(200).collect::<String>().to_lowercase().contains("html")
        || !is_shallow(text)
    {
        return Err(UNKNOWN_FORMAT.to_owned());
    }
    let document =
        Document::parse(text).map_err(|error| format!("the XML is cut or invalid: {error}"))?;
    let root = document.root_element();
    let generated = root.attribute("dateGenerated").or(root.attribute("generationDate"));
    let time = generated.and_then(|text| TimestampMs::parse(text).ok());
    reading.generated_at = time.into_iter().chain(reading.generated_at).min();
    reading.last_generated_at = time.max(reading.last_generated_at);
    let mut published = generated.and_then(date);
    let mut entries = 0;
    for node in root.descendants() {
        match (root.tag_name().name(), node.tag_name().name()) {
            ("CONSOLIDATED_LIST", "INDIVIDUAL" | "ENTITY") => read_un(node, reading),
            ("export", "sanctionEntity") => read_eu(node, reading),
            ("sdnList", "sdnEntry") => read_ofac(node, reading),
            ("sdnList", "Publish_Date") => {
                let parts = node.text().and_then(|text| text.rsplit_once('/'));
                published = parts
                    .and_then(|(month_and_day, year)| date(&format!("{year}/{month_and_day}")));
                continue;
            }
            _ => continue,
        }
        entries += 1;
    }
    count_unread(root, reading);
    if entries == 0 {
        Err(format!("the file has no entry, or {UNKNOWN_FORMAT}"))
    } else {
        Ok(published)
    }
}

fn read_un(entry: Node<'_, '_>, reading: &mut Reading) {
    let mut add = |part, text: &str| reading.add(text_of(entry, "REFERENCE_NUMBER"), part, text);
    let names =
        ["FIRST_NAME", "SECOND_NAME", "THIRD_NAME", "FOURTH_NAME"].map(|it| text_of(entry, it));
    add(Part::Name, &names.map(|name| if name == "na" { "" } else { name }).join(" "));
    add(Part::Type, entry.tag_name().name());
    add(Part::Programme, text_of(entry, "UN_LIST_TYPE"));
    add(Part::Alias, text_of(entry, "NAME_ORIGINAL_SCRIPT"));
    for node in entry.children() {
        let text = |child| text_of(node, child);
        match node.tag_name().name() {
            "INDIVIDUAL_ALIAS" | "ENTITY_ALIAS" => {
                add(
                    if text("QUALITY") == "Low" { Part::WeakAlias } else { Part::Alias },
                    text("ALIAS_NAME"),
                );
                add(Part::Born, text("DATE_OF_BIRTH"));
            }
            "NATIONALITY" => {
                node.children().for_each(|it| add(Part::Country, it.text().unwrap_or_default()))
            }
            "INDIVIDUAL_ADDRESS" | "ENTITY_ADDRESS" => add(Part::Country, text("COUNTRY")),
            "INDIVIDUAL_DOCUMENT" => add(Part::Number, text("NUMBER")),
            "INDIVIDUAL_DATE_OF_BIRTH" => {
                let circa = if text("TYPE_OF_DATE") == "APPROXIMATELY" { "circa " } else { "" };
                let stated = ["DATE", "YEAR", "FROM_YEAR", "TO_YEAR"].map(text).join(" ");
                add(
                    Part::Born,
                    &[circa, if stated.trim().is_empty() { text("NOTE") } else { &stated }]
                        .concat(),
                );
            }
            _ => {}
        }
    }
    reading.add_remark(text_of(entry, "REFERENCE_NUMBER"), text_of(entry, "COMMENTS1"));
}

fn read_eu(entry: Node<'_, '_>, reading: &mut Reading) {
    let [reference, logical] =
        ["euReferenceNumber", "logicalId"].map(|it| entry.attribute(it).unwrap_or_default());
    let id = &eu_id(reference, logical);
    for node in entry.children() {
        let get = |name: &str| node.attribute(name).unwrap_or_default();
        match node.tag_name().name() {
            "subjectType" => reading.add(id, Part::Type, get("code")),
            "regulation" => reading.add(id, Part::Programme, get("programme")),
            "nameAlias" => reading.add_eu_name(id, text_of(node, "remark"), get),
            "citizenship" | "address" => reading.add(id, Part::Country, get("countryIso2Code")),
            "identification" => {
                let kind = get("identificationTypeCode");
                reading.add_of_kind(id, Part::Number, kind, get("number"));
                reading.add_of_kind(id, Part::FurtherNumber, kind, get("latinNumber"));
            }
            "birthdate" => reading.add_eu_birth(id, get),
            _ => {}
        }
    }
    for remark in entry.children().filter(|node| node.tag_name().name() == "remark") {
        reading.add_remark(id, remark.text().unwrap_or_default());
    }
}

fn read_ofac(entry: Node<'_, '_>, reading: &mut Reading) {
    let id = text_of(entry, "uid");
    for node in entry.descendants() {
        let mut add = |part, text: &str| reading.add(id, part, text);
        let name = || {
            [text_of(node, "lastName"), text_of(node, "firstName")]
                .join(", ")
                .trim_end_matches(", ")
                .to_owned()
        };
        let text = node.text().unwrap_or_default();
        match node.tag_name().name() {
            "sdnEntry" => add(Part::Name, &name()),
            "aka" if text_of(node, "category") == "weak" => add(Part::WeakAlias, &name()),
            "aka" => add(Part::Alias, &name()),
            "sdnType" => add(Part::Type, text),
            "program" => add(Part::Programme, text),
            "dateOfBirth" => add(Part::Born, text),
            "country" | "vesselFlag" => add(Part::Country, text),
            "id" => reading.add_labelled(id, text_of(node, "idType"), text_of(node, "idNumber")),
            _ => {}
        }
    }
}
