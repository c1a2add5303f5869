//! The entities of OpenSanctions: one object of the FollowTheMoney model in each line.

use serde_json::Value as Json;

use super::entries::{Part, Reading, UNKNOWN_FORMAT};

const PROPERTIES: [(Part, &str); 9] = [
    (Part::Name, "name"),
    (Part::Alias, "alias previousName"),
    (Part::WeakAlias, "weakAlias abbreviation"),
    (Part::Born, "birthDate"),
    (Part::Country, "country nationality citizenship jurisdiction mainCountry flag"),
    (
        Part::Number,
        "idNumber passportNumber registrationNumber taxNumber innCode ogrnCode vatCode leiCode imoNumber mmsi",
    ),
    (
        Part::FurtherNumber,
        "swiftBic isinCode bikCode okpoCode dunsCode uscCode uniqueEntityId socialSecurityNumber serialNumber",
    ),
    (Part::Programme, "programId program"),
    (Part::Topic, "topics"),
];

fn texts<'e>(entity: &'e Json, property: &str) -> impl Iterator<Item = &'e str> + use<'e> {
    entity["properties"][property].as_array().into_iter().flatten().filter_map(Json::as_str)
}

/// Returns whether only states such as Russia, China and Iran have sanctioned an entity. Their lists
/// name journalists and politicians.
fn is_only_counter_sanctioned(entity: &Json) -> bool {
    let has_topic = |wanted: &str| texts(entity, "topics").any(|topic| topic == wanted);
    has_topic("sanction.counter") && !has_topic("sanction")
}

fn add_datasets(entity: &Json, id: &str, reading: &mut Reading) {
    for dataset in entity["datasets"].as_array().into_iter().flatten().filter_map(Json::as_str) {
        reading.add(id, Part::Dataset, dataset);
    }
}

/// Gives a wallet or a security to its owners. A listed one without an owner becomes an entry.
fn read_asset(entity: &Json, id: &str, owner: &str, property: &str, reading: &mut Reading) {
    let mut owners: Vec<&str> = texts(entity, owner).collect();
    let Some(first) = texts(entity, property).next() else {
        return reading.ignore("wallets and securities without a number", id);
    };
    if owners.is_empty() {
        if entity["target"] == false {
            return reading.ignore("parties that are only related to a target", id);
        }
        reading.add(id, Part::Name, first);
        texts(entity, "topics").for_each(|topic| reading.add(id, Part::Topic, topic));
        add_datasets(entity, id, reading);
        owners.push(id);
    }

    for owner in owners {
        texts(entity, property).for_each(|text| reading.add(owner, Part::FurtherNumber, text));
    }
}

fn count_unread(entity: &Json, reading: &mut Reading) {
    for (property, _) in entity["properties"].as_object().into_iter().flatten() {
        let mut read = PROPERTIES.iter().flat_map(|(_, names)| names.split(' '));
        if !read.any(|name| name == property) {
            texts(entity, property).for_each(|_| reading.skip(property));
        }
    }
}

pub fn read(text: &str, reading: &mut Reading) -> Result<(), String> {
    for entity in serde_json::Deserializer::from_str(text).into_iter::<Json>() {
        let entity = entity.map_err(|error| format!("the JSON is cut or invalid: {error}"))?;
        if entity.get("op").is_some() {
            return Err("this is a delta, which cannot replace a list: download entities.ftm.json"
                .to_owned());
        }
        if entity.get("results").is_some() {
            return Err("this is the JSON of the US Consolidated Screening List: download its CSV"
                .to_owned());
        }
        let (id, schema) =
            entity["id"].as_str().zip(entity["schema"].as_str()).ok_or(UNKNOWN_FORMAT)?;
        if !reading.takes_counter_sanctions && is_only_counter_sanctioned(&entity) {
            reading.ignore("counter-sanctions (--counter-sanctions takes them)", id);
            continue;
        }

        let mut attach = |owner: &str, part, property: &str| {
            for id in texts(&entity, owner) {
                texts(&entity, property).for_each(|text| reading.add(id, part, text));
            }
        };
        match schema {
            "Sanction" => attach("entity", Part::Programme, "program"),
            "Passport" | "Identification" => attach("holder", Part::Number, "number"),
            "CryptoWallet" => read_asset(&entity, id, "holder", "publicKey", reading),
            "Security" => read_asset(&entity, id, "issuer", "isin", reading),
            "Person" | "Company" | "Organization" | "PublicBody" | "LegalEntity" | "Vessel"
            | "Airplane" => {
                if entity["target"] == false {
                    reading.ignore("parties that are only related to a target", id);
                    continue;
                }
                // A legal entity may be a person.
                let party_type = match schema {
                    "LegalEntity" => "",
                    "PublicBody" => "company",
                    other => other,
                };
                reading.add(id, Part::Type, party_type);
                let caption = texts(&entity, "name").find(|name| entity["caption"] == *name);
                reading.add(id, Part::Name, caption.unwrap_or_default());
                for (part, properties) in PROPERTIES {
                    for property in properties.split(' ') {
                        for text in texts(&entity, property) {
                            match (part, text) {
                                // In small letters, Namibia would be taken for "not available".
                                (Part::Country, "na") => reading.add(id, part, "NA"),
                                (Part::Number | Part::FurtherNumber, _) => {
                                    reading.add_of_kind(id, part, property, text)
                                }
                                _ => reading.add(id, part, text),
                            }
                        }
                    }
                }
                add_datasets(&entity, id, reading);
                count_unread(&entity, reading);
            }
            other => reading.ignore("entities that are no party", other),
        }
    }
    Ok(())
}
