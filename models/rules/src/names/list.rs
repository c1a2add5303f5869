//! A list of names compiled for look-ups: entries, their spellings and their scripts.

mod hits;
mod uncompared;

use std::collections::HashMap;

use smallvec::SmallVec;
use unicode_script::Script;
use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_config::{Code, EvaluationVersion, Fault, Faults, TimestampMs};

use super::budget::{self, WorkBudget};
use super::folded_name::{FoldedName, READ_CHARS_MAX, TOKENS_MAX, fold};
use super::index::{Candidates, SpellingIndex};
use super::pairs::{PairScratch, WEIGHTS, Word};
use super::particulars::{self, Births, Particulars};
use super::qualifiers::{EntryQualifiers, QueryQualifiers, fold_country, fold_identifier};
use super::refinement::refine_entry;
use super::{
    CANDIDATES_MAX, NAME_BYTES_MAX, NAMES_MAX, NameFinding, NameGap, NameMatch, NamePart,
    NameQuery, NameScore, score,
};

/// Maximum number of findings of a list.
pub const FINDINGS_MAX: usize = 20;

/// Cost units of a look-up: the base, for each byte of the name, and for each word of the query.
/// `names/budget.rs` has the others.
const COST_BASE: u64 = 1_500;
const COST_PER_BYTE: u64 = 100;
const COST_PER_WORD: u64 = 300;

type Words<'t> = SmallVec<[Word<'t>; 8]>;

/// A list of names.
#[derive(Debug, Clone, Default)]
pub struct NameList {
    entries: Vec<Entry>,
    spellings: Vec<Spelling>,
    index: SpellingIndex,
    identifiers: HashMap<Box<str>, Vec<u32>>,
    scripts: ScriptExpiries,
    findings: Vec<NameFinding>,
    births: Births,
    /// Whether the rules of evaluation version 4 apply.
    pub is_refined: bool,
    version: EvaluationVersion,
}

#[derive(Debug, Clone)]
struct Entry {
    value: Box<str>,
    expires_ms: i64,
    /// Empty from evaluation version 4 on, which has the particulars instead.
    qualifiers: EntryQualifiers,
    particulars: Particulars,
}

/// One spelling of an entry: its value or an alias.
#[derive(Debug, Clone)]
struct Spelling {
    entry: u32,
    text: Box<str>,
    /// Numbers of the words in the index, in the order of the text.
    words: Box<[u32]>,
    is_weak: bool,
    sketch: Sketch,
}

/// The numbers of a name's words and its years of birth, each as one of 64 bits. A look-up ranks
/// thousands of spellings, and these bits save it from reading the words and births of most.
#[derive(Debug, Clone, Copy, Default)]
struct Sketch {
    words: u64,
    years: u64,
}

impl Sketch {
    fn new(words: &[u32], particulars: &Particulars) -> Self {
        let add = |bits: u64, number: u32| bits | 1 << (number % u64::BITS);
        Self { words: words.iter().copied().fold(0, add), years: particulars.years().fold(0, add) }
    }
}

/// Expiry times by script. They show whether a valid entry has no spelling in a script, so that a
/// name in that script cannot be compared with it.
#[derive(Debug, Clone, Default)]
struct ScriptExpiries {
    /// Latest expiry of all entries.
    all_ms: Option<i64>,
    /// Latest expiry of the entries with a folded spelling.
    folded_ms: Option<i64>,
    /// For each script that is only read, the latest expiry of the entries without a spelling in
    /// it.
    lacking_ms: Vec<(Script, Option<i64>)>,
}

/// Buffers that look-ups reuse.
#[derive(Debug, Clone, Default)]
pub struct NameScratch {
    candidates: Candidates,
    pairs: PairScratch,
    spent: u64,
}

impl NameScratch {
    /// Returns the cost of the last look-up.
    pub const fn spent(&self) -> u64 {
        self.spent
    }
}

/// The best entry, before its explanation.
#[derive(Debug, Clone, Copy)]
struct BestEntry {
    spelling: u32,
    base: f64,
    score: f64,
}

impl NameList {
    /// Compiles a list like [`super::NameList::build`].
    pub fn build(definition: &ListDefinition, version: EvaluationVersion) -> Result<Self, Faults> {
        let is_refined = version >= EvaluationVersion::V4;
        let mut faults = Faults::new();
        if definition.entries.len() > NAMES_MAX {
            let count = definition.entries.len();
            let message = format!("at most {NAMES_MAX} names, got {count}: split the list");
            faults.push(Fault::new(Code::LimitExceeded, "entries", message));
            return Err(faults);
        }
        let mut list = Self { is_refined, version, ..Self::default() };
        let mut words: Vec<Vec<Box<str>>> = Vec::new();
        let mut reads: Vec<(u32, Option<Script>)> = Vec::new();
        for (index, entry) in (0u32..).zip(definition.entries.iter()) {
            let entry = &entry;
            match spellings_of(entry, index, version) {
                Err(of_entry) => faults.extend(of_entry),
                Ok(spellings) => {
                    list.add_findings(index, &spellings);
                    let strong = spellings.len();
                    let weak = particulars::values(entry, "weak_aliases");
                    let weak = weak.filter(|text| is_refined && text.len() <= NAME_BYTES_MAX);
                    let weak = weak.map(|text| (text.into(), refine_entry(text, version)));
                    for (at, (text, folded)) in spellings.into_iter().chain(weak).enumerate() {
                        let is_weak = at >= strong;
                        list.spellings.push(Spelling {
                            entry: index,
                            text,
                            words: Box::default(),
                            is_weak,
                            sketch: Sketch::default(),
                        });
                        reads.push((index, folded.read));
                        words.push(folded.tokens);
                    }
                }
            }
            list.add_entry(index, entry);
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        list.index = SpellingIndex::build(&words, version);
        for (spelling, words) in list.spellings.iter_mut().zip(&words) {
            spelling.words = words.iter().filter_map(|word| list.index.number(word)).collect();
            let entry = &list.entries[spelling.entry as usize];
            spelling.sketch = Sketch::new(&spelling.words, &entry.particulars);
        }
        list.scripts = ScriptExpiries::new(&list.entries, &reads);
        Ok(list)
    }

    fn add_entry(&mut self, index: u32, entry: &ListEntry) {
        let mut qualifiers = EntryQualifiers::default();
        let mut particulars = Particulars::default();
        if self.is_refined {
            particulars = Particulars::of_entry(entry, self.version);
            self.births.add(&particulars);
            let unread =
                particulars::find_unread(entry).filter(|_| self.findings.len() < FINDINGS_MAX);
            self.findings.extend(unread.map(|message| NameFinding { entry: index, message }));
        } else {
            let countries = split_qualifier(entry, "country", fold_country);
            let identifiers = split_qualifier(entry, "identifier", fold_identifier);
            qualifiers = EntryQualifiers { countries, identifiers };
        }

        let numbers = particulars.identifiers.iter().map(|number| &number.text);
        for identifier in numbers.chain(&qualifiers.identifiers) {
            self.identifiers.entry(identifier.clone()).or_default().push(index);
        }
        self.entries.push(Entry {
            value: entry.value.trim().into(),
            expires_ms: entry.expires.map_or(i64::MAX, |expires| expires.0),
            qualifiers,
            particulars,
        });
    }

    fn add_findings(&mut self, index: u32, spellings: &[(Box<str>, FoldedName)]) {
        let Some((value, _)) = spellings.first() else { return };
        let mut add = |message: String| {
            if self.findings.len() < FINDINGS_MAX {
                self.findings.push(NameFinding { entry: index, message });
            }
        };
        if let Some((text, _)) = spellings.iter().find(|(_, folded)| folded.is_cut) {
            add(format!("{text:?} has more than {TOKENS_MAX} words: only the first are compared"));
        }
        let read = |(_, folded): &(Box<str>, FoldedName)| folded.read;
        if let Some(script) = spellings.first().and_then(read)
            && spellings.iter().all(|spelling| read(spelling).is_some())
        {
            let script = script.full_name();
            add(format!(
                "{value:?} is in {script} script only, and names in Latin letters are hardly like \
                 it: add a Latin spelling to aliases"
            ));
        }
    }

    /// Returns the score of the best entry.
    pub fn score(
        &self,
        query: &NameQuery<'_>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> NameScore {
        if self.is_refined {
            return self.search(query, (f64::INFINITY, as_of), scratch).0;
        }
        let folded = fold(query.name);
        let (best, whole) = self.find_best(query, &words_of(&folded), as_of, scratch);
        let score = best.map_or(0.0, |best| best.score);
        scratch.spent = self.spent_units(&folded, scratch);
        let gap = self.find_gap(&folded, as_of).or((!whole).then_some(NameGap::Cut));
        // A certain match cannot be improved, so it has no gap.
        let gap = gap.filter(|_| score < 1.0);
        NameScore { score, gap }
    }

    /// Returns the best entry with its explanation; the first of equally good ones.
    pub fn find(
        &self,
        query: &NameQuery<'_>,
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> Option<NameMatch> {
        if self.is_refined {
            let best = self.score(query, as_of, scratch).score;
            return self.search(query, (best, as_of), scratch).1.into_iter().next();
        }
        let folded = fold(query.name);
        let words = words_of(&folded);
        let best = self.find_best(query, &words, as_of, scratch).0?;
        let spelling = self.spellings.get(best.spelling as usize)?;
        let entry = self.entries.get(spelling.entry as usize)?;
        let other = self.words(spelling);
        // The same comparison was within the limits before.
        scratch.pairs.work = WorkBudget::new(self.work_max());
        score::score(&WEIGHTS, &words, &other, &mut scratch.pairs);
        let detail = score::describe(&words, &other, &scratch.pairs.chosen);
        let mut parts = vec![NamePart { kind: "words".into(), detail, score: best.base }];
        if spelling.text != entry.value {
            parts.push(NamePart {
                kind: "alias".into(),
                detail: format!("{:?} is an alias of {:?}", spelling.text, entry.value),
                score: best.base,
            });
        }
        let qualifiers = QueryQualifiers::new(query);
        let qualified = qualifiers.qualify(&entry.qualifiers, best.base);
        qualifiers.explain(&entry.qualifiers, &qualified, &mut parts);
        Some(NameMatch {
            key: String::new(),
            entry: spelling.entry,
            value: entry.value.clone(),
            spelling: spelling.text.clone(),
            score: best.score,
            parts,
        })
    }

    /// Returns the worst-case cost of a look-up, for names of at most `name_bytes` bytes.
    pub fn cost_units(&self, name_bytes: u64) -> u64 {
        let letters = name_bytes.min(4 * READ_CHARS_MAX as u64);
        // A space follows each word but the last.
        let words = letters.div_ceil(2).min(TOKENS_MAX as u64);
        let postings = self.index.postings_max(usize::try_from(words).unwrap_or(TOKENS_MAX));
        fixed_units(letters, words) + budget::POSTING_COST * postings as u64 + self.work_max()
    }

    fn work_max(&self) -> u64 {
        budget::work_max(self.spellings.len().min(CANDIDATES_MAX))
    }

    /// Returns the cost of a look-up.
    fn spent_units(&self, folded: &FoldedName, scratch: &NameScratch) -> u64 {
        let postings = budget::POSTING_COST * scratch.candidates.visited() as u64;
        let letters = folded.letters as u64;
        let words = folded.tokens.len() as u64;
        let spent = fixed_units(letters, words) + postings + scratch.pairs.work.spent();
        if self.version < EvaluationVersion::V5 {
            return spent;
        }

        // The worst case stays that of version 4, so every published rule set keeps its limit.
        let rarity = budget::rarity_cost(folded.tokens.len(), scratch.candidates.chosen().len());
        (spent + rarity).min(self.cost_units(letters))
    }

    /// Returns findings about entries that cannot be compared completely.
    pub fn findings(&self) -> &[NameFinding] {
        &self.findings
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    fn find_gap(&self, query: &FoldedName, as_of: TimestampMs) -> Option<NameGap> {
        let valid = |until: Option<i64>| until.is_some_and(|until| as_of.0 < until);
        if !valid(self.scripts.all_ms) {
            return None;
        }
        if query.tokens.is_empty() {
            return Some(if query.read.is_some() { NameGap::Script } else { NameGap::Empty });
        }
        let open = match query.read {
            None => !valid(self.scripts.folded_ms),
            Some(script) => valid(self.scripts.lacking(script)),
        };
        if open { Some(NameGap::Script) } else { query.is_cut.then_some(NameGap::Cut) }
    }

    fn find_best(
        &self,
        query: &NameQuery<'_>,
        words: &[Word<'_>],
        as_of: TimestampMs,
        scratch: &mut NameScratch,
    ) -> (Option<BestEntry>, bool) {
        let NameScratch { candidates, pairs, .. } = scratch;
        pairs.work = WorkBudget::new(self.work_max());
        let known = |spelling: u32| {
            let entry = self.spellings.get(spelling as usize).map(|spelling| spelling.entry);
            entry.and_then(|entry| self.entries.get(entry as usize))
        };
        let mut whole = self.index.candidates(words, candidates, &mut pairs.work, |spelling| {
            known(spelling).is_some_and(|entry| as_of.0 < entry.expires_ms).then_some(1.0)
        });
        let qualifiers = QueryQualifiers::new(query);
        let by_identifier = self.find_by_identifier(qualifiers.identifier.as_deref(), as_of);
        let mut best: Option<BestEntry> = None;
        // An equal identifier is certain, so its entries come first.
        for spelling in by_identifier.into_iter().chain(candidates.chosen().iter().copied()) {
            let (Some(of), Some(entry)) = (self.spellings.get(spelling as usize), known(spelling))
            else {
                continue;
            };
            // Only an earlier entry can replace one that is certain.
            if best.is_some_and(|best| best.score >= 1.0 && best.spelling < spelling) {
                continue;
            }
            pairs.work.spend(budget::CANDIDATE_COST);
            let base = score::score(&WEIGHTS, words, &self.words(of), pairs);
            if pairs.work.is_cut() {
                // A partial comparison has no valid score.
                whole = false;
                break;
            }
            let score = qualifiers.qualify(&entry.qualifiers, base).score;
            let better = best.is_none_or(|best| {
                score > best.score || (score == best.score && spelling < best.spelling)
            });
            if better {
                best = Some(BestEntry { spelling, base, score });
            }
        }
        (best, whole)
    }

    /// Returns the first spelling of each entry with the query's identifier, at most
    /// [`CANDIDATES_MAX`].
    fn find_by_identifier(&self, identifier: Option<&str>, as_of: TimestampMs) -> Vec<u32> {
        let entries = identifier.and_then(|identifier| self.identifiers.get(identifier));
        let entries = entries.map_or(&[][..], Vec::as_slice);
        let current = entries.iter().filter(|entry| {
            let entry = self.entries.get(**entry as usize);
            entry.is_some_and(|entry| as_of.0 < entry.expires_ms)
        });
        let first = |entry: &u32| {
            let place = self.spellings.partition_point(|spelling| spelling.entry < *entry);
            u32::try_from(place).ok()
        };
        current.filter_map(first).take(CANDIDATES_MAX).collect()
    }

    fn words(&self, spelling: &Spelling) -> Words<'_> {
        spelling.words.iter().map(|word| self.index.word(*word)).collect()
    }
}

impl ScriptExpiries {
    /// Computes the expiry times from the entries, and from the entry and the script of each
    /// spelling that was only read.
    fn new(entries: &[Entry], reads: &[(u32, Option<Script>)]) -> Self {
        let until = |entry: u32| entries.get(entry as usize).map(|entry| entry.expires_ms);
        let all_ms = entries.iter().map(|entry| entry.expires_ms).max();
        let folded = reads.iter().filter(|(_, read)| read.is_none());
        let folded_ms = folded.filter_map(|(entry, _)| until(*entry)).max();
        let mut scripts: Vec<Script> = reads.iter().filter_map(|(_, read)| *read).collect();
        scripts.sort_unstable_by_key(|script| script.full_name());
        scripts.dedup();
        let lacking = |script: Script| {
            let mut has = vec![false; entries.len()];
            for (entry, _) in reads.iter().filter(|(_, read)| *read == Some(script)) {
                has[*entry as usize] = true;
            }
            let without = entries.iter().zip(has).filter(|(_, has)| !has);
            without.map(|(entry, _)| entry.expires_ms).max()
        };
        let lacking_ms = scripts.into_iter().map(|script| (script, lacking(script))).collect();
        Self { all_ms, folded_ms, lacking_ms }
    }

    fn lacking(&self, script: Script) -> Option<i64> {
        let known = self.lacking_ms.iter().find(|(known, _)| *known == script);
        known.map_or(self.all_ms, |(_, until)| *until)
    }
}

/// Returns the cost of reading a query's letters and looking up its words.
const fn fixed_units(letters: u64, words: u64) -> u64 {
    COST_BASE + COST_PER_BYTE * letters + COST_PER_WORD * words
}

fn words_of(folded: &FoldedName) -> Words<'_> {
    folded.tokens.iter().map(|token| Word::new(token)).collect()
}

/// Returns the spellings of an entry: its value, then its aliases.
fn spellings_of(
    entry: &ListEntry,
    index: u32,
    version: EvaluationVersion,
) -> Result<Vec<(Box<str>, FoldedName)>, Faults> {
    let mut faults = Faults::new();
    let mut spellings = Vec::new();
    let aliases = entry.qualifiers.get("aliases").map_or("", String::as_str);
    let aliases = aliases.split([';', '|']).map(str::trim).filter(|alias| !alias.is_empty());
    let named = std::iter::once((entry.value.trim(), "value"))
        .chain(aliases.map(|alias| (alias, "qualifiers.aliases")));
    for (name, place) in named {
        let path = || format!("entries[{index}].{place}");
        if name.len() > NAME_BYTES_MAX {
            let message = format!("at most {NAME_BYTES_MAX} bytes a name, got {}", name.len());
            faults.push(Fault::new(Code::LimitExceeded, path(), message));
            continue;
        }
        let folded =
            if version >= EvaluationVersion::V4 { refine_entry(name, version) } else { fold(name) };
        // Letters of unsupported scripts stay valid, because the previous version accepted them.
        if folded.tokens.is_empty() && !name.chars().any(char::is_alphanumeric) {
            let message = format!("{name:?} is no name: write letters or digits");
            faults.push(Fault::new(Code::InvalidValue, path(), message));
        }
        spellings.push((name.into(), folded));
    }
    if faults.is_empty() { Ok(spellings) } else { Err(faults) }
}

fn split_qualifier(
    entry: &ListEntry,
    qualifier: &str,
    folded: impl Fn(&str) -> Option<Box<str>>,
) -> Vec<Box<str>> {
    let text = entry.qualifiers.get(qualifier).map_or("", String::as_str);
    text.split([';', '|', ',']).filter_map(folded).collect()
}
