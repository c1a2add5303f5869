//! Operators that count the n-grams of one text, as scikit-learn's vectorizers become in ONNX.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use regex::RegexBuilder;

use super::{Data, Node, Operator, Result, Tensor};

/// Maximum number of tokens in an n-gram.
const GRAM_MAX: usize = 16;
/// Maximum length of a pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 1_024;
/// Maximum size of a compiled pattern, in bytes. The class of all letters alone takes about 2^16.
const AUTOMATON_BYTES_MAX: usize = 1 << 19;
/// Pattern of words that skl2onnx writes by default. It matches only ASCII.
pub const ASCII_WORDS: &str = "[a-zA-Z0-9_]+";
/// Pattern that finds the words of scikit-learn's vectorizers in every script.
pub const UNICODE_WORDS: &str = r"[\p{L}\p{N}_]{2,}";

pub fn normalizer(node: &Node<'_>) -> Operator {
    // ONNX Runtime maps each character to one character.
    let lower: fn(char) -> char = |letter| letter.to_lowercase().next().unwrap_or(letter);
    let change: fn(char) -> char = match node.text("case_change_action") {
        Some("LOWER") => lower,
        Some("UPPER") => |letter| letter.to_uppercase().next().unwrap_or(letter),
        _ => |letter| letter,
    };
    let fold = if node.integer("is_case_sensitive") == Some(1) { |letter| letter } else { lower };
    let convert = |text: &str, map: fn(char) -> char| text.chars().map(map).collect::<String>();
    let stop_words: HashSet<String> =
        node.texts("stopwords").iter().map(|word| convert(word, fold)).collect();
    Box::new(move |call| {
        let input = call.input(0)?;
        call.reserve_strings(input.bytes())?;
        let kept = input.texts()?.iter().filter(|text| !stop_words.contains(&convert(text, fold)));
        let mut kept: Vec<Arc<str>> = kept.map(|text| convert(text, change).into()).collect();
        kept.resize(kept.len().max(1), "".into());
        let shape = if input.shape().len() == 2 { vec![1, kept.len()] } else { vec![kept.len()] };
        Ok(vec![Tensor::new(shape, Data::Text(kept))?])
    })
}

/// Rewrites the classes that cover only ASCII in RE2, which ONNX Runtime uses.
fn with_ascii_classes(pattern: &str) -> String {
    const CLASSES: [(&str, &str); 7] = [
        (r"\w", "[[:word:]]"),
        (r"\W", "[[:^word:]]"),
        (r"\d", "[0-9]"),
        (r"\D", "[^0-9]"),
        (r"\s", r"[\t\n\f\r ]"),
        (r"\S", r"[^\t\n\f\r ]"),
        (r"\b", r"(?-u:\b)"),
    ];
    let rewrite = |part: &str| {
        CLASSES.iter().fold(part.to_owned(), |part, (class, ascii)| part.replace(class, ascii))
    };
    pattern.split(r"\\").map(rewrite).collect::<Vec<_>>().join(r"\\")
}

pub fn tokenizer(node: &Node<'_>) -> Result<Operator> {
    let pattern = node.text("tokenexp").filter(|_| node.integer("mark") != Some(1));
    let pattern = pattern.ok_or("only `tokenexp` without marks is supported")?;
    ensure!(pattern.len() <= PATTERN_BYTES_MAX, "its pattern is too long");
    let is_linear = [".", ASCII_WORDS, UNICODE_WORDS].contains(&pattern);
    let pattern =
        RegexBuilder::new(&with_ascii_classes(pattern)).size_limit(AUTOMATON_BYTES_MAX).build();
    let pattern = pattern.map_err(|_| "its pattern is invalid or too large")?;
    let shortest = node.integer("mincharnum").unwrap_or(1).max(1) as usize;
    Ok(Box::new(move |call| {
        let input = call.input(0)?;
        let [text] = input.texts()? else { return Err("its input is not one text".to_owned()) };
        call.reserve_strings(8 * text.len())?;
        let mut tokens = Vec::new();
        for found in pattern.find_iter(text) {
            // With an arbitrary pattern, each search can read the whole rest of the text.
            call.spend(if is_linear { 0 } else { 8 * (text.len() - found.start()) })?;
            if found.as_str().chars().count() >= shortest {
                tokens.push(found.as_str());
            }
        }
        Ok(vec![Tensor::new([input.shape(), &[tokens.len()]].concat(), Data::from_texts(&tokens))?])
    }))
}

/// Returns the column of each n-gram whose length the node counts.
fn read_grams(node: &Node<'_>) -> Result<HashMap<Vec<Arc<str>>, usize>> {
    let (pool, starts) = (node.texts("pool_strings"), node.integers("ngram_counts"));
    let is_plain = node.integer("max_skip_count").unwrap_or(0) == 0 && !pool.is_empty();
    ensure!(is_plain, "only n-grams of adjacent strings are supported");
    ensure!(starts.len() <= GRAM_MAX, "its n-grams have more than {GRAM_MAX} tokens");
    let counted = node.integer("min_gram_length")..=node.integer("max_gram_length");
    let mut columns = node.integers("ngram_indexes").iter();
    let mut grams = HashMap::new();
    for (start, length) in starts.iter().zip(1_usize..) {
        let end = starts.get(length).map_or(pool.len(), |end| *end as usize);
        let tokens = pool.get(*start as usize..end).ok_or("its ngram_counts are out of range")?;
        for gram in tokens.chunks_exact(length) {
            let column = columns.next().and_then(|column| usize::try_from(*column).ok());
            let column = column.ok_or("an n-gram has no index")?;
            if counted.contains(&Some(length as i64)) {
                grams.insert(gram.iter().copied().map(Arc::from).collect(), column);
            }
        }
    }
    Ok(grams)
}

pub fn vectorizer(node: &Node<'_>) -> Result<Operator> {
    let grams = read_grams(node)?;
    let longest = grams.keys().map(Vec::len).max().unwrap_or(0);
    let width = node.integers("ngram_indexes").iter().copied().fold(0, i64::max) as usize + 1;
    let (weights, count_max) = match node.text("mode") {
        Some("TF") => (Vec::new(), f32::MAX),
        Some("IDF") => (node.floats("weights").to_vec(), 1.0),
        Some("TFIDF") => (node.floats("weights").to_vec(), f32::MAX),
        _ => return Err("its mode is unknown".to_owned()),
    };
    Ok(Box::new(move |call| {
        let input = call.input(0)?;
        let shape = match input.shape() {
            [_] => vec![width],
            [1, _] => vec![1, width],
            _ => return Err("its input is not one text".to_owned()),
        };
        call.reserve(width)?;
        call.spend(input.bytes().saturating_mul(longest * longest + 1))?;
        let tokens = input.texts()?;
        let mut counts = vec![0.0_f32; width];
        let windows = (1..=longest).flat_map(|length| tokens.windows(length));
        for column in windows.filter_map(|gram| grams.get(gram)) {
            counts[*column] = (counts[*column] + 1.0).min(count_max);
        }
        counts.iter_mut().zip(&weights).for_each(|(count, weight)| *count *= weight);
        Ok(vec![Tensor::new(shape, Data::Float(counts))?])
    }))
}
