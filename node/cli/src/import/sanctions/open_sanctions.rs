//! The entities of OpenSanctions: one object of the FollowTheMoney model in each line.

use serde_json::Value as Json;

use super::entries::{Part, Reading, UNKNOWN_FORMAT};

const PROPERTIES: [(Part, &str); 7] = [
    (Part::Name, "name"),
    (Part::Alias, "alias previousName"),
    (Part::WeakAlias, "weakAlias abbreviation"),
    (Part::Born, "birthDate"),
    (Part::Country, "country nationality citizenship jurisdiction mainCountry flag"),
    (
        Part::Number,
        "idNumber passportNumber registrationNumber taxNumber innCode ogrnCode vatCode leiCode imoNumber mmsi",
    ),
    (Part::Programme, "programId program"),
];

fn texts<'e>(entity: &'e Json, property: &str) -> impl Iterator<Item = &'e str> + use<'e> {
    entity["properties"][property].as_array().into_iter().flatten().filter_map(Json::as_str)
}

pub fn read(text: &str, reading: &mut Reading) -> Result<(), String> {
    for entity in serde_json::Deserializer::from_str(text).into_iter::<Json>() {
        let entity = entity.map_err(|error| format!("the JSON is cut or invalid: {error}"))?;
        if entity.get("op").is_some() {
            return Err("this is a delta, which cannot replace a list: download entities.ftm.json"
                .to_owned());
        }
        let (id, schema) =
            entity["id"].as_str().zip(entity["schema"].as_str()).ok_or(UNKNOWN_FORMAT)?;
        let mut attach = |owner: &str, part, property: &str| {
            for id in texts(&entity, owner) {
                texts(&entity, property).for_each(|text| reading.add(id, part, text));
            }
        };
        match schema {
            "Sanction" => attach("entity", Part::Programme, "program"),
            "Passport" | "Identification" => attach("holder", Part::Number, "number"),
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
                    for text in properties.split(' ').flat_map(|it| texts(&entity, it)) {
                        // In small letters, Namibia would be taken for "not available".
                        reading.add(
                            id,
                            part,
                            if (part, text) == (Part::Country, "na") { "NA" } else { text },
                        );
                    }
                }
            }
            other => reading.ignore("entities that are no party", other),
        }
    }
    Ok(())
}
