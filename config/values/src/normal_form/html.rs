//! The text of a web page without its markup.
//!
//! The reader makes one pass and builds no tree. What is not clearly markup stays, so that plain
//! text such as `shoes <and more>` hides no word from the rules.

/// Elements whose content a browser does not show.
const HIDDEN: [&str; 3] = ["script", "style", "template"];
/// Elements that may stand inside a word.
const INLINE: &str = "abbr b big code em font i mark s small span strong sub sup u wbr";
/// Further elements that often have no attribute.
const BLOCKS: &str = "a address article aside blockquote body br button caption center cite dd defs \
    details div dl dt fieldset figcaption figure footer form g h1 h2 h3 h4 h5 h6 head header hr html \
    label legend li main menu nav noscript ol option p picture pre q section select summary svg table \
    tbody td textarea tfoot th thead time title tr ul video";
/// The names of the characters from U+00A0 on.
const LATIN_1: &str = "nbsp iexcl cent pound curren yen brvbar sect uml copy ordf laquo not shy reg \
    macr deg plusmn sup2 sup3 acute micro para middot cedil sup1 ordm raquo frac14 frac12 frac34 \
    iquest Agrave Aacute Acirc Atilde Auml Aring AElig Ccedil Egrave Eacute Ecirc Euml Igrave Iacute \
    Icirc Iuml ETH Ntilde Ograve Oacute Ocirc Otilde Ouml times Oslash Ugrave Uacute Ucirc Uuml \
    Yacute THORN szlig agrave aacute acirc atilde auml aring aelig ccedil egrave eacute ecirc euml \
    igrave iacute icirc iuml eth ntilde ograve oacute ocirc otilde ouml divide oslash ugrave uacute \
    ucirc uuml yacute thorn yuml";
/// Further names, each before its character.
const SIGNS: &str = "amp:& lt:< gt:> quot:\" apos:' lsquo:‘ rsquo:’ ldquo:“ rdquo:” bdquo:„ ndash:– \
    mdash:— hellip:… bull:• euro:€ trade:™ rarr:→ oelig:œ";
const REFERENCE_BYTES_MAX: usize = 12;

/// Returns the text of a page, with single spaces. Plain text stays as it is, so a second
/// application changes nothing.
pub(super) fn to_text(page: &str) -> String {
    let mut text = String::new();
    let mut rest = page;
    while let Some(first) = rest.chars().next() {
        if let Some((after, separator)) = skip_markup(rest) {
            text.push_str(separator);
            rest = after;
        } else {
            let (character, after) =
                read_reference(rest).unwrap_or((first, &rest[first.len_utf8()..]));
            text.push(character);
            rest = after;
        }
    }

    // Records store this text and a replay reads it again, so `&lt;b>` must not become a tag then.
    let mut plain = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        plain.push(character);
        if starts_like_markup(&text[at..]) || read_reference(&text[at..]).is_some() {
            plain.push(' ');
        }
    }

    if plain == page {
        return plain;
    }
    plain.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn starts_like_markup(text: &str) -> bool {
    let is_start = |next: char| next.is_ascii_alphabetic() || "/!?".contains(next);
    text.strip_prefix('<').is_some_and(|inner| inner.starts_with(is_start))
}

/// Returns what follows the markup at the start of a text, and what replaces the markup.
fn skip_markup(text: &str) -> Option<(&str, &'static str)> {
    if !starts_like_markup(text) {
        return None;
    }
    if text.starts_with("<!--") {
        return Some((text[2..].split_once("-->").map_or("", |(_, after)| after), ""));
    }

    let (tag, after) = split_tag(&text[1..])?;
    let mut parts = tag.split(|sign: char| sign.is_ascii_whitespace() || sign == '/');
    let name = parts.find(|part| !part.is_empty())?.to_ascii_lowercase();
    if HIDDEN.contains(&name.as_str()) && !tag.starts_with('/') && !tag.ends_with('/') {
        return Some((skip_content(after, &name), " "));
    }

    let is_among = |names: &str| names.split(' ').any(|known| known == name);
    let is_bare = parts.all(str::is_empty);
    let is_tag = tag.starts_with(['/', '!', '?'])
        || tag.contains('=')
        || (is_bare && (is_among(INLINE) || is_among(BLOCKS)));
    is_tag.then(|| (after, if is_among(INLINE) { "" } else { " " }))
}

/// Splits a text at the `>` that ends a tag. The search stops at the next `<`, which keeps it linear.
fn split_tag(text: &str) -> Option<(&str, &str)> {
    let mut quote = None;
    let mut previous = b' ';
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'<' => return None,
            b'>' if quote.is_none() => return Some((&text[..at], &text[at + 1..])),
            b'"' | b'\'' if quote.is_none() && previous == b'=' => quote = Some(byte),
            _ if quote == Some(byte) => quote = None,
            _ => {}
        }
        previous = byte;
    }
    None
}

/// Returns the text from the end tag of an element on. A truncated page may have none.
fn skip_content<'t>(text: &'t str, name: &str) -> &'t str {
    let is_end = |rest: &&str| {
        rest.get(2..2 + name.len()).is_some_and(|found| found.eq_ignore_ascii_case(name))
    };
    text.match_indices("</").map(|(at, _)| &text[at..]).find(is_end).unwrap_or_default()
}

/// Reads a reference such as `&eacute;` or `&#233;` at the start of a text, and returns the rest too.
fn read_reference(text: &str) -> Option<(char, &str)> {
    let inner = text.strip_prefix('&')?;
    let end = inner.bytes().take(REFERENCE_BYTES_MAX).position(|byte| byte == b';')?;
    let name = &inner[..end];

    let character = if let Some(number) = name.strip_prefix('#') {
        let (digits, radix) = number.strip_prefix(['x', 'X']).map_or((number, 10), |hex| (hex, 16));
        char::from_u32(u32::from_str_radix(digits, radix).ok()?).filter(|found| *found != '\0')?
    } else if let Some(at) = LATIN_1.split(' ').position(|known| known == name) {
        ('\u{a0}'..='\u{ff}').nth(at)?
    } else {
        let sign = SIGNS.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix(':'))?;
        sign.chars().next()?
    };
    Some((character, &inner[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::to_text;

    #[test]
    fn markup_goes_and_words_stay() {
        for (page, text) in [
            (
                "<!DOCTYPE html><title>Inn</title><p>Rooms<br/>and\n meals</p>",
                "Inn Rooms and meals",
            ),
            ("<SCRIPT async>if (a<b) x('</p>')</Script>Tea<style>p{}", "Tea"),
            ("<a title=\"a > b\">ca<b>si</b><!-- <p> -->no</a>", "casino"),
            (
                "Caf&eacute;&nbsp;&amp; b&#97;&#x72; &yuml; R&D; &#xd800;",
                "Café & bar ÿ R&D; &#xd800;",
            ),
            ("shoes <and guns> <a casino> for <5 €", "shoes < and guns> < a casino> for <5 €"),
            ("&lt;script&gt;guns &amp;lt;", "< script>guns & lt;"),
        ] {
            assert_eq!(to_text(page), text);
        }
    }

    #[test]
    fn a_second_application_changes_nothing() {
        let parts = ["<", "b>", "<b>", "&", "lt;", "amp;", "!--", "é "];
        for number in 0..parts.len().pow(4) {
            let part = |place| parts[number / parts.len().pow(place) % parts.len()];
            let page: String = (0..4).map(part).collect();

            let text = to_text(&page);
            assert_eq!(to_text(&text), text, "{page}");
        }
    }
}
