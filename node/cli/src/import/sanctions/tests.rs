//! One invented person in the format of each publisher, and the real files.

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
