use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use verdict_config::EvaluationVersion;
use verdict_config::definition::TableDefinition;
use verdict_rules::tables::LookupTable;

use super::*;

fn convert(text: &str, columns: &[&str]) -> anyhow::Result<String> {
    let columns: Vec<Column> = columns.iter().map(|text| parse_column(text).unwrap()).collect();
    let ranges = read_file(Path::new("ranges"), text.as_bytes(), &columns)?;
    Ok(String::from_utf8(ranges.to_csv()?)?)
}

#[test]
fn the_layouts_of_publishers_give_one_table() {
    for text in [
        "# A comment, of Tor\n1,9,??\n3221225984,3221226239,NL\n",
        "0.0.0.0,0.255.255.255,ZZ\n192.0.2.0,192.0.2.255,NL\n",
        "\"0\",\"9\",\"-\",\"-\"\n\"281473902969344\",\"281473902969599\",\"NL\",\"Netherlands\"\n",
        "network,country\r\n192.0.2.0/24,NL\r\n",
    ] {
        let expected = "first_ip,last_ip,country\n192.0.2.0,192.0.2.255,NL\n";
        assert_eq!(convert(text, &[]).unwrap(), expected, "{text}");
    }

    let owners = "2001:db8::,2001:db8::ff,64496,\"Example, Inc.\"\n";
    assert_eq!(convert(owners, &[]).unwrap(), format!("first_ip,last_ip,asn,owner\n{owners}"));

    let cities = "192.0.2.0,192.0.2.9,EU,NL,Delft\n";
    assert!(convert(cities, &[]).unwrap_err().to_string().contains("--column"));
    assert!(convert(cities, &["country=4"]).unwrap().ends_with("192.0.2.9,NL\n"));
}

#[test]
fn a_faulty_file_of_ranges_is_refused() {
    let error = convert("1,2,NL\n9,3,DE\n", &[]).unwrap_err();
    assert!(error.to_string().starts_with("line 2 has no range"), "{error}");
    assert!(convert("1,2,NL\n3,4", &[]).is_err());
    assert!(convert("", &[]).is_err());
    assert!(read_file(Path::new("cut.mmdb"), b"\0\0\0", &[]).is_err());
}

/// Imports files, and reads the result as a catalogue folder and a rule do.
fn import_and_index(files: &[PathBuf]) -> LookupTable {
    let Ok(ranges) = read_files(files, &[]) else { panic!("{files:?} cannot be imported") };
    assert_eq!(ranges.columns, ["country"]);
    assert!(ranges.rows.len() > 500_000);

    let folder = BTreeMap::from([("tables/geo.csv".to_owned(), ranges.to_csv().unwrap())]);
    let mut catalogue = verdict_config::catalogue::read_files(&folder).unwrap();
    let (_, object) = catalogue.objects.pop_first().unwrap();
    let table: TableDefinition = serde_json::from_value(object.body).unwrap();
    LookupTable::build(&Arc::new(table), EvaluationVersion::CURRENT, false).unwrap()
}

#[test]
#[ignore = "long: reads more than a million public ranges from TEST_IP_RANGES"]
fn public_files_of_ranges_resolve_their_own_addresses() {
    let folder = std::env::var_os("TEST_IP_RANGES").map(PathBuf::from);
    let folder = folder.expect("set TEST_IP_RANGES=$(scripts/install-tools ip-ranges)");

    let files = [folder.join("geoip"), folder.join("geoip6")];
    let table = import_and_index(&files);
    for file in files {
        let text = std::fs::read_to_string(file).unwrap();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (ends, country) = line.rsplit_once(',').unwrap();
            for end in ends.split(',') {
                let mapped = |number: u32| format!("::ffff:{}", Ipv4Addr::from(number));
                let address = end.parse().map_or_else(|_| end.to_owned(), mapped);
                assert_eq!(
                    table.get_at(2, &address).unwrap_or_default(),
                    to_cell(country),
                    "{line}"
                );
            }
        }
    }

    let file = folder.join("dbip-country.mmdb");
    let reader = maxminddb::Reader::open_readfile(&file).unwrap();
    let table = import_and_index(&[file]);
    for step in 0..100_000u32 {
        let bits = step.wrapping_mul(2_654_435_761);
        let in_europe = (0x2a0_u128 << 116) | (u128::from(bits) << 84);
        for address in [IpAddr::V4(bits.into()), IpAddr::V6(Ipv6Addr::from_bits(in_europe))] {
            let record = reader.lookup(address).unwrap().decode::<serde_json::Value>().unwrap();
            let record = record.unwrap_or_default();
            let expected = to_cell(record["country_code"].as_str().unwrap_or_default());
            let found = table.get_at(2, &address.to_string()).unwrap_or_default();
            assert_eq!(found, expected, "{address}");
        }
    }
}
