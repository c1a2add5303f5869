//! The text of a web page without its markup.
//!
//! The reader makes one pass and builds no tree. What is not clearly markup stays, so that plain
//! text such as `shoes <and more>` hides no word from the rules.

/// The starts of the end tags of elements that hold code.
const CODE_ENDS: [&str; 2] = ["</script", "</style"];
/// Attributes whose values a visitor can read.
const CAPTIONS: &str = "alt title aria-label placeholder label";
/// The kinds of `meta` elements that describe a page, without a prefix such as `og:`.
const SUMMARIES: &str = "description keywords title site_name alt";
/// Attributes that need no value.
const FLAGS: &str = "allowfullscreen async autofocus autoplay checked controls crossorigin defer \
    disabled download hidden itemscope loop multiple muted novalidate open playsinline readonly \
    required selected";
/// Elements that may stand inside a word.
const INLINE: &str = "abbr b big code em font i mark s small span strong sub sup u wbr";
/// Further elements that often have no attribute.
const BLOCKS: &str = "a address article aside blockquote body br button caption center cite dd defs \
    details div dl dt fieldset figcaption figure footer form g h1 h2 h3 h4 h5 h6 head header hr html \
    label legend li main menu nav noscript ol option p picture pre q section select summary svg table \
    tbody td template textarea tfoot th thead time title tr ul video";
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

/// Returns the text of a page with a line for each block, and then its captions. Plain text stays
/// as it is, so a second application changes nothing.
pub(super) fn to_text(page: &str) -> String {
    let mut reader = Reader::default();
    let mut text = String::new();
    let mut rest = page;
    while !rest.is_empty() {
        if let Some((after, separator)) = reader.skip_markup(rest) {
            text.push_str(separator);
            rest = after;
        } else {
            rest = copy_character(rest, &mut text);
        }
    }

    // In its own place, a caption could split a word or a phrase.
    reader.captions.dedup();
    for mut caption in reader.captions {
        text.push('\n');
        while !caption.is_empty() {
            caption = copy_character(caption, &mut text);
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

    let lines = plain.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Appends the first character or reference of `source` to `text`, and returns the rest.
fn copy_character<'t>(source: &'t str, text: &mut String) -> &'t str {
    if let Some((character, rest)) = read_reference(source) {
        text.push(character);
        return rest;
    }

    let mut characters = source.chars();
    text.extend(characters.next());
    characters.as_str()
}

fn is_among(name: &str, names: &str) -> bool {
    names.split(' ').any(|known| known.eq_ignore_ascii_case(name))
}

fn starts_like_markup(text: &str) -> bool {
    let is_start = |next: char| next.is_ascii_alphabetic() || "/!?".contains(next);
    text.strip_prefix('<').is_some_and(|inner| inner.starts_with(is_start))
}

#[derive(Default)]
struct Reader<'t> {
    captions: Vec<&'t str>,
    /// The ends that the rest of the page lacks. Repeated searches would take quadratic time.
    missing_ends: Vec<&'static str>,
}

impl<'t> Reader<'t> {
    /// Returns what follows the markup at the start of a text, and what replaces the markup.
    /// A comment, script or style that never ends hides nothing.
    fn skip_markup(&mut self, text: &'t str) -> Option<(&'t str, &'static str)> {
        if !starts_like_markup(text) {
            return None;
        }
        if let Some(comment) = text.strip_prefix("<!--") {
            let end = self.skip_to("-->", &text[2..]);
            return Some(end.map_or((comment, "\n"), |end| (&end[3..], "")));
        }

        let (tag, after) = split_tag(&text[1..])?;
        let inner = tag.trim_matches('/');
        let (name, attributes) = inner.split_once(char::is_whitespace).unwrap_or((inner, ""));
        let code_end = CODE_ENDS.into_iter().find(|end| end[2..].eq_ignore_ascii_case(name));
        if let Some(end) = code_end.filter(|_| inner == tag) {
            return Some((self.skip_to(end, after).unwrap_or(after), "\n"));
        }

        let is_known = tag.starts_with('/') || is_among(name, INLINE) || is_among(name, BLOCKS);
        let values = read_attributes(attributes).filter(|(_, value)| value.is_some()).count();
        let words = read_attributes(attributes).filter(is_plain_word).count();
        let is_tag = is_among(name, "!doctype ![if ![endif]")
            || (words <= values && (is_known || values > 0));
        if !is_tag {
            return None;
        }

        self.collect_captions(attributes);
        let separator = match name {
            "a" | "A" => " ",
            "span" if tag.starts_with('/') && starts_span_of_words(after) => " ",
            _ if is_among(name, INLINE) => "",
            _ => "\n",
        };
        Some((after, separator))
    }

    /// Returns the text from `end` on.
    fn skip_to(&mut self, end: &'static str, text: &'t str) -> Option<&'t str> {
        if self.missing_ends.contains(&end) {
            return None;
        }

        let mut windows = text.as_bytes().windows(end.len());
        let found = windows.position(|window| window.eq_ignore_ascii_case(end.as_bytes()));
        if found.is_none() {
            self.missing_ends.push(end);
        }
        text.get(found?..)
    }

    fn collect_captions(&mut self, attributes: &'t str) {
        let has = |names: &str, kinds: &str| {
            read_attributes(attributes).any(|(name, value)| {
                let kind = value.and_then(|value| value.rsplit([':', '.']).next());
                is_among(name, names) && kind.is_some_and(|kind| is_among(kind, kinds))
            })
        };
        let is_summary = has("name property itemprop", SUMMARIES);
        let is_button = has("type", "submit button");

        for (name, value) in read_attributes(attributes) {
            if is_among(name, CAPTIONS)
                || (is_summary && is_among(name, "content"))
                || (is_button && is_among(name, "value"))
            {
                self.captions.extend(value);
            }
        }
    }
}

/// Menus put spans side by side without spaces. An animated word has a span for each letter.
fn starts_span_of_words(text: &str) -> bool {
    let span = text.strip_prefix("<span").and_then(split_tag);
    span.is_some_and(|(_, content)| content.chars().nth(1) != Some('<'))
}

/// The name of an attribute, and its value if it has one.
type Attribute<'t> = (&'t str, Option<&'t str>);

fn is_plain_word((name, value): &Attribute<'_>) -> bool {
    value.is_none() && !name.starts_with("data-") && !is_among(name, FLAGS)
}

fn read_attributes(mut rest: &str) -> impl Iterator<Item = Attribute<'_>> {
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let end = rest.find(|sign: char| sign == '=' || sign.is_whitespace());
        let (name, after) = rest.split_at(end.unwrap_or(rest.len()));
        let Some(written) = after.trim_start().strip_prefix('=').map(str::trim_start) else {
            rest = after;
            return (!name.is_empty()).then_some((name, None));
        };

        let parts = match written.chars().next() {
            Some(quote @ ('"' | '\'')) => written[1..].split_once(quote),
            _ => written.split_once(char::is_whitespace),
        };
        let (value, after) = parts.unwrap_or((written, ""));
        rest = after;
        Some((name, Some(value)))
    })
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
                "<!DOCTYPE html><title>Inn</title><p>Rooms<br/>and \t meals</p>",
                "Inn\nRooms\nand meals",
            ),
            ("<SCRIPT async>if (a<b) x('</p>')</Script>Tea<style>p{}</style>", "Tea"),
            ("<a title=\"a > b\">ca<b>si</b><!-- <p> -->no</a>", "casino\na > b"),
            (
                "Caf&eacute;&nbsp;&amp; b&#97;&#x72; &yuml; R&D; &#xd800;",
                "Café & bar ÿ R&D; &#xd800;",
            ),
            ("<span>B</span><span>e</span>t <span>guns</span><span>gifts</span>", "Bet guns gifts"),
            ("shoes <and guns> <a casino> for <5 €", "shoes < and guns> < a casino> for <5 €"),
            ("&lt;script&gt;guns &amp;lt;", "< script>guns & lt;"),
        ] {
            assert_eq!(to_text(page), text);
        }
    }

    #[test]
    fn captions_and_unclosed_parts_stay() {
        for (page, text) in [
            ("<img src=a.png ALT = 'Guns &amp; ammo'/>Shoes", "Shoes\nGuns & ammo"),
            ("<meta content=Guns property=og:title><meta name=robots content=all>", "Guns"),
            ("<input type=submit value=Bet disabled><input type=hidden value=x7>", "Bet"),
            ("Shoes<!-- and <b>guns</b><script>x()</script>", "Shoes\nand guns"),
            ("Shoes<script>and guns", "Shoes\nand guns"),
            ("<![CDATA[guns]]> </and guns>", "< ![CDATA[guns]]> < /and guns>"),
            ("<we sell guns, price=low>", "< we sell guns, price=low>"),
        ] {
            assert_eq!(to_text(page), text);
        }
    }

    #[test]
    fn a_second_application_changes_nothing() {
        let parts = ["<", "b>", "<b>", "&", "lt;", "amp;", "!--", "é ", "<p alt="];
        for number in 0..parts.len().pow(4) {
            let part = |place| parts[number / parts.len().pow(place) % parts.len()];
            let page: String = (0..4).map(part).collect();

            let text = to_text(&page);
            assert_eq!(to_text(&text), text, "{page}");
        }
    }
}
