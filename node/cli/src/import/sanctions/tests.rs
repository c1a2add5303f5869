//! One invented person in the format of each publisher, and the real files.

use serde_json::{Value as Json, json};
use verdict_config::party::Party;
use verdict_rules::names::{MATCH_FROM, NameScratch};

use super::*;

fn read(texts: &[&str]) -> Result<Vec<ListEntry>, String> {
    let mut reading = Reading::default();
    texts.iter().try_for_each(|text| read_text(text, &mut reading).map(drop))?;
    Ok(reading.finish()?.0)
}

const SDN: &str = "7,\"Ora Vest\",\"individual\",\"P\",-0- ,-0- ,-0- ,-0- ,-0- ,-0- ,-0- ,\"DOB 03 Feb 1970; \
    Phone Number 5551; Passport AB 123 (Cuba) issued 2001; a.k.a. 'F\"\r\n\u{1a}";
const UN: &str = "<CONSOLIDATED_LIST><INDIVIDUAL><REFERENCE_NUMBER>7</REFERENCE_NUMBER><FIRST_NAME>Ora </FIRST_NAME>\
    <SECOND_NAME>Vest</SECOND_NAME><THIRD_NAME>na</THIRD_NAME><UN_LIST_TYPE>P</UN_LIST_TYPE>\
    <NAME_ORIGINAL_SCRIPT>Ора</NAME_ORIGINAL_SCRIPT><NATIONALITY><VALUE>Cuba</VALUE></NATIONALITY>\
    <INDIVIDUAL_ALIAS><QUALITY>Low</QUALITY><ALIAS_NAME>Fox</ALIAS_NAME></INDIVIDUAL_ALIAS>\
    <INDIVIDUAL_DATE_OF_BIRTH><DATE>1970-02-03</DATE></INDIVIDUAL_DATE_OF_BIRTH>\
    <INDIVIDUAL_DOCUMENT><NUMBER>number AB 123</NUMBER></INDIVIDUAL_DOCUMENT></INDIVIDUAL></CONSOLIDATED_LIST>";

#[test]
fn an_edition_has_the_most_exact_time_of_its_files() {
    let dated = UN.replacen('>', " dateGenerated='2026-03-01T18:00:00.5+01:00'>", 1);
    let mut reading = Reading::default();
    let stated = read_text(&dated, &mut reading).unwrap();
    let written = Some(TimestampMs(7));
    let stated_at = |text: &str| Some(EditionTime::Stated(TimestampMs::parse(text).unwrap()));

    let files = [FileTime { stated, written }, FileTime { stated: None, written }];
    assert_eq!(find_time(&files[..1], reading.generated_at), stated_at("2026-03-01T17:00:00.5Z"));
    assert_eq!(find_time(&files[..1], None), stated_at("2026-03-01"));
    assert_eq!(find_time(&files, None), written.map(EditionTime::Downloaded));

    let exact = reading.last_generated_at;
    assert_eq!(exact, TimestampMs::parse("2026-03-01T17:00:00.5Z").ok());
    assert_eq!(find_latest_time(&files, None, exact), exact);
    assert_eq!(find_latest_time(&files[..1], None, None), None);
    assert_eq!(find_latest_time(&files, None, None), TimestampMs::parse("2026-03-01").ok());
}

#[test]
fn all_publishers_give_the_same_entry() {
    let ofac = ["7,\"ox'.\"", "7,1,\"aka\",\"Ора\",-0- ", SDN, "7,2,-0- ,-0- ,\"Cuba\",-0- "];
    let ofac_xml = "<sdnList xmlns='x'><sdnEntry><uid>7</uid><lastName>Ora Vest</lastName><sdnType>Individual</sdnType>\
        <program>P</program><aka><lastName>Ора</lastName></aka><aka><category>weak</category><lastName>Fox</lastName></aka>\
        <dateOfBirth>03 Feb 1970</dateOfBirth><country>Cuba</country>\
        <id><idType>Passport</idType><idNumber>AB 123</idNumber></id></sdnEntry></sdnList>";
    let eu = "<export xmlns='x'><sanctionEntity euReferenceNumber='7'><regulation programme='P'/><subjectType code='person'/>\
        <nameAlias wholeName='Fox' strong='false'/><nameAlias wholeName='Ora Vest'/><nameAlias wholeName='Ора'/>\
        <citizenship countryIso2Code='CU'/><birthdate birthdate='1970-02-03' year='1970'/>\
        <identification number='AB 123'/></sanctionEntity></export>";
    let uk = "Report Date: 13-Feb-2026\nUnique ID,Name 6,Name 1,Name type,Alias strength,Name non-latin script,Regime Name,\
        Designation Type,D.O.B,Nationality(/ies),Passport number\n7,Fox,,Alias,Low quality a.k.a,,P,Individual,,,\n\
        7,Vest,Ora,Primary Name,,Ора,P,Individual,03/02/1970,(1) Cuba,AB 123";
    let entities = r#"{"id":"s","schema":"Sanction","properties":{"entity":["7"],"program":["P"]}}
        {"id":"7","schema":"Person","caption":"Ora Vest","properties":{"name":["Ора","Ora Vest"],"weakAlias":["Fox"],
        "birthDate":["1970-02-03"],"nationality":["cu"],"passportNumber":["AB 123"]}}"#;
    for texts in [&ofac[..], &[ofac_xml], &[UN], &[eu], &[uk], &[entities]] {
        let [entry] = &read(texts).unwrap()[..] else { panic!("{texts:?}") };
        let cells: Vec<_> = [&entry.value].into_iter().chain(entry.qualifiers.values()).collect();
        assert_eq!(
            cells,
            ["Ora Vest", "7", "person", "1970-02-03", "CU", "AB 123", "P", "Ора", "Fox"],
            "{texts:?}"
        );
    }
    let eu_csv = "Entity_LogicalId;NameAlias_WholeName;BirthDate_Year;BirthDate_Circa;Entity_LogicalId\n7;Ora \"O\" Vest;;;\n7;;1970;YES;";
    let entry = read(&[eu_csv]).unwrap().remove(0);
    assert_eq!(
        [&entry.value, &entry.qualifiers["id"], &entry.qualifiers["born"]],
        ["Ora \"O\" Vest", "EU.7", "1968..1972"]
    );
}

fn key_of(entry: &ListEntry, party: Json) -> Option<String> {
    let party: Party = serde_json::from_value(party).unwrap();
    let list = ListDefinition { entries: vec![entry.clone()].into(), ..ListDefinition::default() };
    let names = NameList::build(&list).unwrap();
    let found = names.find(&(&party).into(), TimestampMs(0), &mut NameScratch::default());
    found.filter(|found| found.score >= MATCH_FROM).map(|found| found.key)
}

#[test]
fn numbers_find_an_entry_by_their_kind() {
    let wallet = "1DemoDemoDemo9x8y7z6w5v4u3t2s1rQp";
    let file = format!(
        "7,TALVIRA,vessel,P,,,,,,Gabon,-0-,Vessel Registration Identification IMO 1234567; \
        SWIFT/BIC VLKBXXMM; ISIN XS0000000009; Digital Currency Address - XBT {wallet}; Tax ID KPP 770001001."
    );
    let entry = read(&[&file]).unwrap().remove(0);

    for (party_type, number, is_found) in [
        (Some("vessel"), "1234567", true),
        (None, "1234567", true),
        (Some("company"), "1234567", false),
        (Some("company"), "imo no. 1234567", true),
        (Some("company"), "SWIFT: vlkb xx mm 001", true),
        (Some("company"), "XS0000000009", true),
        (None, "1234567 (IMO)", true),
        (None, "ИМО 1234567 / MMSI 123456789", true),
        (Some("vessel"), "1234567.0", true),
        (None, "AB 1234567", false),
        (None, "VLKBXXMM (SWIFT)", true),
        (Some("person"), wallet, true),
        (None, "770001001", false),
        (None, "KPP 770001001", false),
    ] {
        let party = json!({ "name": "Quiet Heron", "type": party_type, "countries": ["CM", "PA"], "identifiers": [555, number] });
        assert_eq!(key_of(&entry, party).is_some(), is_found, "{party_type:?} {number}");
    }
}

#[test]
fn a_sole_trader_is_found_by_the_tax_number_of_its_owner() {
    let entry = read(&[&UN.replace("AB 123", "001234567890")]).unwrap().remove(0);
    for (country, is_found) in [("CU", true), ("FR", false)] {
        let party = json!({ "name": "Quiet Heron", "type": "company", "country": country, "identifier": "INN 001234567890" });
        assert_eq!(key_of(&entry, party).is_some(), is_found);
    }
}

#[test]
fn a_fuller_reading_keeps_the_keys_of_hits() {
    let import = |remarks: &str, present: &[ListEntry]| {
        let mut reading = Reading::default();
        read_text(&format!("7,Volkra Torvamash,,P,,,,,,,-0-,{remarks}"), &mut reading).unwrap();
        let mut entries = reading.finish().unwrap().0;
        let before =
            ListDefinition { entries: present.to_vec().into(), ..ListDefinition::default() };
        dismissals::link(&mut entries, &before, &reading.documents);
        entries
    };
    let key = |entries: &[ListEntry], number: &str| {
        key_of(&entries[0], json!({ "name": "Volkra Torvamash", "identifier": number })).unwrap()
    };

    let old = import("", &[]);
    let mut fuller = import("SWIFT/BIC VLKBXXMM", &old);
    assert_eq!(key(&fuller, ""), key(&old, ""));
    assert_eq!(import("SWIFT/BIC VLKBXXMM", &fuller), fuller);
    assert_ne!(key(&fuller, "VLKBXXMM"), key(&old, "VLKBXXMM"));
    assert_ne!(key(&import("Tax ID No. 12345", &old), ""), key(&old, ""));

    fuller[0].qualifiers.insert("country".to_owned(), "CU".to_owned());
    assert_ne!(key(&fuller, ""), key(&old, ""));
}

#[test]
fn the_eu_has_a_main_name_and_weak_aliases() {
    let xml = "<export><sanctionEntity logicalId='7'><nameAlias wholeName='Baza' nameLanguage='RO' logicalId='1'/>\
        <nameAlias wholeName='Fox' strong='true' logicalId='2'><remark>Low quality a.k.a.</remark></nameAlias>\
        <nameAlias wholeName='Vest' logicalId='10'/><nameAlias wholeName='Ora' logicalId='9'/></sanctionEntity></export>";
    let csv = "Entity_LogicalId;NameAlias_WholeName;NameAlias_NameLanguage;NameAlias_LogicalId;NameAlias_Remark\n\
        7;Baza;RO;1;\n7;Fox;;2;low quality alias\n7;Vest;;10;\n7;Ora;;9;";
    for text in [xml, csv] {
        let entry = read(&[text]).unwrap().remove(0);
        assert_eq!(entry.value, "Ora");
        assert_eq!(Vec::from_iter(entry.qualifiers.values()), ["EU.7", "Baza;Vest", "Fox"]);
    }
}

#[test]
fn the_us_screening_list_is_read_and_the_rest_is_counted() {
    let text = "_id,source,entity_number,name,title,addresses,alt_names,ids\n\
        a1,EL,,Ora,Dr,\"1 Road, BY\",Vest; and Fox,\"ID, 2030-01-31, X123, Passport; VLKBXXMM, SWIFT/BIC; Male, Gender\"";
    let mut reading = Reading::default();
    read_text(text, &mut reading).unwrap();
    let (entries, notes) = reading.finish().unwrap();

    assert_eq!(
        Vec::from_iter(entries[0].qualifiers.values()),
        ["a1", "BY", "VLKBXXMM;X123", "EL", "Fox;Vest"]
    );
    assert!(notes[0].contains("Gender Male"), "{notes:?}");
    assert_eq!(reading.unread["title"], 1);
}

#[test]
fn a_file_from_a_spreadsheet_gives_the_same_entries_or_the_cause() {
    let clean = "source,entity_number,name,alt_names,ids\r\nEL,21944,Ora,,\r\n";
    for text in [
        format!("sep=,\nOur list,,\n\n{clean}"),
        clean.replace("\nEL", "\n  \r\n,,,,\r\nEL"),
        clean.replace(',', "\t"),
    ] {
        assert_eq!(read(&[&text]).unwrap(), read(&[clean]).unwrap(), "{text}");
    }

    for (text, cause) in [
        (clean.replace("21944", "\"21,944\""), "line 2, column 2: the id \"21,944\""),
        (format!("Our list\n{}", clean.replace("21944", "21944.0")), "line 3, column 2"),
        (clean.replace("alt_names", "Aliases"), "the header lacks alt_names"),
        (format!("Our list\n{SDN}"), "have no title"),
    ] {
        let error = read(&[&text]).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }

    let text = "Entity_LogicalId;NameAlias_WholeName;BirthDate_BirthDate;Identification_Number\n\
        7;Ora;2/3/1970;12345.0";
    let mut reading = Reading::default();
    read_text(text, &mut reading).unwrap();
    let notes = reading.finish().unwrap().1;
    for cause in ["slashes", "12345.0", "lacks Entity_SubjectType"] {
        assert!(notes.iter().any(|note| note.contains(cause)), "{notes:?}");
    }
}

#[test]
fn an_absurd_name_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for text in [UN, SDN] {
        std::fs::write(&file, text.replace("Vest", &"Ve, st".repeat(400_000))).unwrap();
        assert!(download::read(file.path()).is_err());
    }

    std::fs::write(&file, UN.replace("Vest", &"Vest".repeat(20_000))).unwrap();
    assert!(read_file(file.path(), &mut Reading::default()).is_err());
}

#[test]
fn a_failed_download_is_refused() {
    for text in [
        "",
        "<html>busy</html>",
        &UN[..99],
        &SDN[..90],
        "{\"op\":\"ADD\"}",
        "a,b\n1,2",
        "8,1,aka,Ora,-0-",
        &"<a>".repeat(99_999),
    ] {
        assert!(read(&[text]).is_err(), "{text:.99}");
    }
}

#[test]
fn ofac_needs_the_files_with_names_and_numbers() {
    let check = |texts: &[&str]| {
        let mut reading = Reading::default();
        for text in texts {
            read_text(text, &mut reading).unwrap();
        }
        reading.ofac.check_complete()
    };
    let aliases = "7,1,\"aka\",\"Ора\",-0- ";
    let long = SDN.replace("Phone Number 5551", &"x".repeat(1_000));

    assert!(check(&[SDN]).unwrap_err().contains("alt.csv"));
    assert!(check(&[&long, aliases]).unwrap_err().contains("sdn_comments.csv"));
    assert_eq!(check(&[SDN, aliases]), Ok(()));
    assert_eq!(check(&[UN]), Ok(()));
}

#[test]
fn open_sanctions_keeps_topic_and_source_and_leaves_counter_sanctions_out() {
    let person = |id: &str, topics: &[&str]| {
        let properties = json!({ "name": ["Ora Vest"], "topics": topics });
        json!({ "id": id, "schema": "Person", "datasets": ["some_list"], "properties": properties })
            .to_string()
    };
    let text = [
        person("1", &["sanction.counter", "role.pep"]),
        person("2", &["sanction.counter", "sanction"]),
        person("3", &["sanction.linked"]),
    ]
    .join("\n");

    let entries = read(&[&text]).unwrap();
    let column =
        |name: &str| Vec::from_iter(entries.iter().map(|entry| entry.qualifiers[name].clone()));
    assert_eq!(column("id"), ["2", "3"]);
    assert_eq!(column("topics"), ["sanction;sanction.counter", "sanction.linked"]);
    assert_eq!(column("datasets"), ["some_list", "some_list"]);

    let mut reading = Reading::default();
    reading.takes_counter_sanctions = true;
    read_text(&text, &mut reading).unwrap();
    assert_eq!(reading.finish().unwrap().0.len(), 3);
}

#[test]
fn a_row_without_its_end_is_noticed() {
    assert!(ends_inside_a_row("id,number\r\n7,912"));
    assert!(!ends_inside_a_row(SDN));
    assert!(!ends_inside_a_row(UN));
}

#[test]
#[ignore = "needs onboarding in VERDICT_TESTDATA"]
fn the_real_files_of_ofac_and_the_un_are_read_whole() {
    let folder =
        Path::new(&std::env::var("VERDICT_TESTDATA").unwrap()).join("onboarding/publishers");
    let mut reading = Reading::default();
    for file in folder.read_dir().unwrap() {
        assert!(read_file(&file.unwrap().path(), &mut reading).is_ok());
    }
    let entries = reading.finish().unwrap().0;
    assert_eq!(entries.len(), 8_976 + 730 + 273);
    assert_eq!(entries.iter().filter(|entry| entry.qualifiers["type"] == "vessel").count(), 683);
}
