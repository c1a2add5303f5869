//! The queries of web addresses, and the spellings that link although their normal forms differ.
//!
//! Records replay with these tables, so a change needs a new evaluation version.

use std::collections::BTreeSet;

/// The parameters that say how a visitor came to a page, or how it is shown.
const TRACKING_NAMES: &str = "gclid gclsrc dclid gbraid wbraid srsltid fbclid mibextid rdid \
    share_url fref sfnsn sk igsh igshid msclkid yclid ysclid ttclid twclid li_fat_id trk epik \
    irclickid irgwc cjevent awc clickid click_id mkt_tok s_kwcid ef_id cmpid spm scm si feature \
    ref referrer referer source src campaign affiliate aff aff_id affid is_from_webapp \
    sender_device _ga _gl _kx _t _r _rdr _rdc _trksid _trkparms mkcid mkevt mkrid campid \
    phpsessid jsessionid sessionid lang locale hl";
const TRACKING_PREFIXES: [&str; 13] = [
    "utm_", "mtm_", "pk_", "mc_", "gad_", "hsa_", "_hs", "__", "ref_", "pf_rd_", "pd_rd_", "vero_",
    "oly_",
];
/// The longest address that keeps its query. It is also the longest entry of a list.
const URL_BYTES_MAX: usize = 1_024;
/// The most parameters of an address that a look-up tries alone.
const SINGLE_PARAMETERS_MAX: usize = 4;

/// The longest part of a host between two dots.
const LABEL_CHARS_MAX: usize = 63;
/// The last parts of a path that lead to the same site: start pages and usual languages.
const START_PAGES: &str = "index.html index.htm index.php default.aspx home en en-us en-gb de fr \
    es it nl pt pl ru tr ar zh ja";
/// What people type into a field for which they have no value, without punctuation.
const PLACEHOLDERS: &str = "na no none nil null unknown notapplicable notavailable tbd tba";

/// The country codes with fewer than three digits. No code begins with another.
const SHORT_CODES: &str = "1 7 20 27 30 31 32 33 34 36 39 40 41 43 44 45 46 47 48 49 51 52 53 54 \
    55 56 57 58 60 61 62 63 64 65 66 81 82 84 86 90 91 92 93 94 95 98";
/// The countries where a zero after the code is a part of the number, as in Italy.
const CODES_WITH_ZERO: [&str; 6] = ["39", "225", "229", "241", "242", "378"];
/// The countries whose numbers have ten digits with the code. Other such numbers are national ones.
const CODES_OF_TEN_DIGITS: [&str; 6] = ["32", "45", "47", "64", "65", "354"];
/// What North America dials in place of `+`.
const AMERICAN_EXIT_CODE: &str = "011";

/// Appends the identifying parameters of `text` to its host and path, in alphabetical order.
pub(super) fn with_query(page: String, text: &str) -> String {
    let address = text.split('#').next().unwrap_or_default();
    let query = address.split_once('?').map_or("", |(_, query)| query);
    let parameters: BTreeSet<&str> = query
        .split(['&', '?'])
        .map(|parameter| parameter.trim().trim_start_matches("amp;").trim_end_matches('/'))
        .filter(|parameter| is_identifying(parameter))
        .collect();

    let query = Vec::from_iter(parameters).join("&");
    if page.is_empty() || query.is_empty() || page.len() + query.len() >= URL_BYTES_MAX {
        return page;
    }
    format!("{page}?{query}")
}

fn is_identifying(parameter: &str) -> bool {
    let (name, value) = parameter.split_once('=').unwrap_or((parameter, parameter));
    !value.is_empty()
        && !TRACKING_NAMES.split(' ').any(|known| known == name)
        && !TRACKING_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the host and the path of a normal web address.
#[must_use]
pub fn without_query(address: &str) -> &str {
    address.split_once('?').map_or(address, |(page, _)| page)
}

/// Returns the text under which an index has all addresses with this page and some query.
#[must_use]
pub fn any_query_term(address: &str) -> String {
    format!("{}?\0", without_query(address))
}

/// Returns whether a text stands for no value, so that it must link nobody.
pub(crate) fn is_placeholder(text: &str) -> bool {
    let plain = text.replace(|sign: char| !sign.is_alphanumeric(), "");
    plain.chars().all(|sign| sign == '0')
        || PLACEHOLDERS.split(' ').any(|known| known.eq_ignore_ascii_case(&plain))
}

fn encode_label(label: &str) -> String {
    if label.is_ascii() || label.chars().count() > LABEL_CHARS_MAX {
        return label.to_owned();
    }
    idna::punycode::encode_str(label).map_or_else(|| label.to_owned(), |code| format!("xn--{code}"))
}

/// Returns a normal address with its host in ASCII, and without `m.`, start page and language.
pub(super) fn plain_url(address: &str) -> String {
    let (mut page, query) = address.split_at(without_query(address).len());
    while let Some((parent, last)) = page.rsplit_once('/')
        && START_PAGES.split(' ').any(|known| known == last)
    {
        page = parent;
    }

    let (host, path) = page.split_at(page.find('/').unwrap_or(page.len()));
    let host = host.strip_prefix("m.").filter(|rest| rest.contains('.')).unwrap_or(host);
    let labels: Vec<String> = host.split('.').map(encode_label).collect();
    format!("{}{path}{query}", labels.join("."))
}

/// Returns the plain form of an address, and both forms with fewer parameters.
pub(super) fn of_url(address: &str) -> Vec<String> {
    let mut spellings = with_fewer_parameters(address);
    let plain = plain_url(address);
    if plain != address {
        spellings.extend(with_fewer_parameters(&plain));
        spellings.push(plain);
    }
    spellings
}

/// Returns an address with each parameter alone, and with none. So an added parameter hides nobody.
fn with_fewer_parameters(address: &str) -> Vec<String> {
    let Some((page, query)) = address.split_once('?') else { return Vec::new() };
    let parameters = query.split('&').take(SINGLE_PARAMETERS_MAX);
    parameters.map(|parameter| format!("{page}?{parameter}")).chain([page.to_owned()]).collect()
}

/// Returns an international number with and without `+`, and with and without the national zero.
pub(super) fn of_phone(number: &str) -> Vec<String> {
    let digits = number.strip_prefix('+').or_else(|| number.strip_prefix(AMERICAN_EXIT_CODE));
    let digits = digits.unwrap_or(number);
    let short_code = SHORT_CODES.split(' ').find(|code| digits.starts_with(code));
    let parts = digits.split_at_checked(short_code.map_or(3, str::len));
    let Some((code, rest)) = parts.filter(|_| !digits.starts_with('0')) else { return Vec::new() };

    let (zeros, national): (&[&str], _) = match CODES_WITH_ZERO.contains(&code) {
        true => (&[""], rest),
        false => (&["", "0"], rest.strip_prefix('0').unwrap_or(rest)),
    };
    let digits_min = if CODES_OF_TEN_DIGITS.contains(&code) { 10 } else { 11 };
    let needs_plus = code.len() + national.len() < digits_min;
    if needs_plus && !number.starts_with('+') {
        return Vec::new();
    }

    let leads: &[&str] = if needs_plus { &["+"] } else { &["+", "", AMERICAN_EXIT_CODE] };
    let mut spellings = Vec::new();
    for lead in leads {
        spellings.extend(zeros.iter().map(|zero| format!("{lead}{code}{zero}{national}")));
    }
    spellings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_pages_of_a_site_have_one_plain_address() {
        for (address, plain) in [
            ("m.müller.example/en/index.html", "xn--mller-kva.example"),
            ("пример.рф/index.php?id=1", "xn--e1afmkfd.xn--p1ai?id=1"),
            ("m.me/shop", "m.me/shop"),
        ] {
            assert_eq!(plain_url(address), plain);
        }

        assert!(of_url("a.example/en?id=1").contains(&"a.example".to_owned()));
        assert_eq!(["N/A", "000 000", "na.example"].map(is_placeholder), [true, true, false]);
    }

    #[test]
    fn the_spellings_of_a_number_find_each_other() {
        let london = ["+442079460100", "442079460100", "+4402079460100", "011442079460100"];
        for one in london {
            assert!(
                london.iter().all(|other| of_phone(one).contains(&(*other).to_owned())),
                "{one}"
            );
        }

        for national in ["", "02079460100", "4155550100", "01134960100", "٤٤٢٠"] {
            assert!(of_phone(national).is_empty(), "{national}");
        }
        assert!(!of_phone("+390331234567").contains(&"+39331234567".to_owned()));
    }
}
