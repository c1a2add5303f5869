use std::collections::BTreeSet;

use super::*;

fn matches(entry: &str, value: &str, subject: Subject) -> bool {
    let entry = canonical(entry).into_owned();
    let mut keys = BTreeSet::from_iter(range_keys(&entry));
    keys.insert(entry);
    let mut patterns = Patterns::default();
    for key in &keys {
        patterns.add(key);
    }

    let value = canonical(value);
    keys.contains(&*value) || patterns.find(&value, subject, |key| keys.contains(key))
}

fn check(subject: Subject, entry: &str, inside: &[&str], outside: &[&str]) {
    for value in inside {
        assert!(matches(entry, value, subject), "{entry} must match {value}");
    }
    for value in outside {
        assert!(!matches(entry, value, subject), "{entry} must not match {value}");
    }
}

#[test]
fn addresses_match_in_every_spelling_and_by_network() {
    let check = |entry, inside: &[&str], outside: &[&str]| {
        check(Subject::Other, entry, inside, outside);
    };
    let spellings =
        ["::ffff:198.51.100.7", "::FFFF:c633:6407", "198.051.100.007", "198.51.100.7:443"];
    check("198.51.100.7/32", &spellings, &["198.51.100.70"]);
    check("2001:DB8::1", &["2001:0db8:0:0:0:0:0:1", "[2001:db8::1]:80", "2001:db8::1%eth0"], &[]);
    for entry in [
        "203.0.113.0/24",
        "203.0.113.77/24",
        "203.0.113.*",
        "203.0.113.0/255.255.255.0",
        "::ffff:203.0.113.0/120",
        "203.0.113.0 - 203.0.113.255",
    ] {
        check(
            entry,
            &["203.0.113.0", "::ffff:203.0.113.255"],
            &["203.0.114.0", "203.0.113", "::1"],
        );
    }
    check(
        "2001:db8:77::/48",
        &["2001:db8:77:1::5", "2001:db8:77:1::/64"],
        &["2001:db8:78::", "2001:db8::/32"],
    );
    check("10.0.0.5-10.0.1.2", &["10.0.0.5", "10.0.0.99", "10.0.1.2"], &["10.0.0.4", "10.0.1.3"]);
    check("0.0.0.0/0", &["255.255.255.255"], &["::1", "unknown"]);
}

#[test]
fn bins_match_in_both_lengths_and_other_numbers_only_whole() {
    check(Subject::Bin, "411111", &["41111122", "411111******1111"], &["411112", "41111"]);
    check(Subject::Bin, "41111122", &["411111", "4111112233334444"], &["41111123", "411112"]);
    check(Subject::Other, "411111", &["411111"], &["41111122", "4111112233334444"]);
    check(Subject::Other, "41111122", &[], &["411111"]);
    check(Subject::Other, "411111*", &["411111", "41111122", "4111 1122 3333 4444"], &["4111112"]);
    check(Subject::Other, "41111150-41111249", &["411111", "41111200"], &["41111149", "411113"]);
    for bin in 399_900..401_400 {
        let is_inside = (400_095..=401_203).contains(&bin);
        assert_eq!(matches("400095-401203", &format!("{bin}07"), Subject::Bin), is_inside, "{bin}");
    }

    assert_eq!(Subject::from_names(&["cardBin6", "blocked_ips"]), Subject::Bin);
    assert_eq!(Subject::from_names(&["cabin", "blocked_ips"]), Subject::Address);
}

#[test]
fn domains_match_their_subdomains_and_addresses() {
    let inside =
        ["mail.example", "a.b.Mail.example.", "ann@x.mail.example", "https://mail.example:1/a"];
    let outside =
        ["gmail.example", "mail.example.org", "mail.example@b.org", "b.org/@mail.example"];
    for entry in ["mail.example", "*.mail.example", "@MAIL.example"] {
        check(Subject::Other, entry, &inside, &outside);
    }
    check(Subject::Other, "xn--mnchen-3ya.example", &["ann@münchen.example"], &[]);
    check(Subject::Other, "ann@mail.example", &[], &["mail.example", "joann@mail.example"]);
    check(Subject::Other, "example", &[], &["mail.example"]);
    for entry in ["*.ru", ".RU"] {
        check(Subject::Other, entry, &["mail.ru", "ann@a.mail.ru"], &["ru", "mail.guru"]);
    }
}

#[test]
fn a_name_with_a_dot_is_a_domain_only_among_domains_and_addresses() {
    check(Subject::Other, "anna.li", &["anna.li", "x@anna.li"], &["mary.anna.li"]);
    check(Subject::Other, "john.smith", &[], &["evil.john.smith"]);
    check(Subject::Other, "*.anna.li", &["mary.anna.li"], &[]);
    check(Subject::Domain, "anna.li", &["mary.anna.li"], &[]);
}

#[test]
fn numbers_match_as_they_are_meant() {
    for entry in ["400012345678.0", "400,012,345,678.00", "400.012.345.678", "400 012 345 678"] {
        check(Subject::Other, entry, &["400012345678", entry], &["4000123456780"]);
    }
    for text in ["1.234", "1,23", "4711.5", "2030-01-31", "007", "12 34"] {
        assert_eq!(canonical(text), text);
    }
}

#[test]
fn only_single_values_can_be_hashed() {
    for entry in [
        "ann@mail.example",
        "anna.li",
        "@anna.berg",
        "::1",
        "10.0.0.1/32",
        "411111",
        "200000-12345678",
    ] {
        assert!(is_single(entry, Subject::Other), "{entry}");
    }
    for entry in ["mail.example", "*.mail.ninja", "10.*.*.*", "::1-::5", "411111*", "411111-411119"]
    {
        assert!(!is_single(entry, Subject::Other), "{entry}");
    }
    assert!(!is_single("mail.ninja", Subject::Domain));
    assert!(!is_single("411111", Subject::Bin));
}

#[test]
fn mistakes_depend_on_the_subject() {
    for entry in ["203.0.113.0/33", "::/129", "10.0.0.9-10.0.0.1", "10.0.0.1-::1"] {
        assert!(describe_dead_entry(entry, Subject::Other).is_some(), "{entry}");
    }
    for entry in ["10.0.x.x", "10.0.0.1,10.0.0.2", "10.0.0.1 # bot", "10.0.0[.]1"] {
        assert!(describe_dead_entry(entry, Subject::Other).is_some(), "{entry}");
    }
    for (entry, subject) in [
        ("203.0.113.256", Subject::Address),
        ("203.0.113", Subject::Address),
        ("192168100200", Subject::Address),
        ("2001:db8:::1", Subject::Address),
        ("411199-411100", Subject::Bin),
        ("4111*", Subject::Bin),
        ("4111 11", Subject::Bin),
        ("5222 22XX", Subject::Bin),
        ("tempmail.*", Subject::Domain),
    ] {
        assert!(describe_dead_entry(entry, subject).is_some(), "{entry}");
        assert!(describe_dead_entry(entry, Subject::Other).is_none(), "{entry}");
    }
}
