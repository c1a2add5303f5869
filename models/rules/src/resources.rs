//! Resources that the expressions of one rule set share: atoms, lists, tables, windows and slots.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use verdict_config::definition::ListDefinition;
use verdict_config::matching::Subject;
use verdict_config::schema::{CHARS_MAX, ITEMS_MAX};
use verdict_config::{Fault, Faults, Field, FieldType};

use crate::expression::{Atom, AtomKind, NameCall, Type};
use crate::keywords::KeywordMatcher;
use crate::lists::{CodeList, Vocabulary};
use crate::names::NameList;
use crate::tables::LookupTable;
use crate::window::LAST_TEXT_BYTES_MAX;
use crate::{Environment, Slot, WindowRead};

/// Assumed maximum length of a derived symbol in bytes, for worst-case costs.
const DERIVED_BYTES_MAX: u64 = 1_024;

/// Data of one slot.
#[derive(Debug, Clone)]
pub(crate) struct SlotInfo {
    pub(crate) name: Arc<str>,
    pub(crate) slot_type: Type,
    /// Maximum length of the text in bytes; for a set, of an item.
    pub(crate) bytes_max: u64,
    /// Maximum number of items of a set.
    pub(crate) items_max: u64,
}

/// One scan of a text field for all its keyword lists.
#[derive(Debug)]
pub(crate) struct Scan {
    /// Positions of the keyword lists.
    pub(crate) lists: Vec<u32>,
    pub(crate) matcher: KeywordMatcher,
}

/// Everything that atoms refer to by position.
#[derive(Debug, Default)]
pub(crate) struct Resources {
    /// The slot with the keys of dismissed hits.
    pub(crate) dismissed: Option<u32>,
    pub(crate) slots: Vec<SlotInfo>,
    pub(crate) derived_from: Slot,
    pub(crate) windows_from: Slot,
    pub(crate) windows: Vec<WindowRead>,
    pub(crate) atoms: Vec<Atom>,
    /// The atoms that look up a text in a list.
    pub(crate) list_atoms: Vec<u32>,
    /// The value of each list that is read. People's removals refer to it.
    pub(crate) list_values: BTreeMap<Arc<str>, Arc<ListDefinition>>,
    pub(crate) keyword_lists: Vec<Arc<str>>,
    pub(crate) scans: Vec<Scan>,
    pub(crate) code_lists: Vec<(Arc<str>, Arc<CodeList>)>,
    /// What each of the code lists is compared with.
    subjects: Vec<Subject>,
    pub(crate) vocabularies: Vec<(Arc<str>, Arc<Vocabulary>)>,
    pub(crate) name_lists: Vec<(Arc<str>, NameList)>,
    pub(crate) name_calls: Vec<NameCall>,
    pub(crate) lookup_tables: Vec<(Arc<str>, LookupTable)>,
    pub(crate) converts_money: bool,
    /// The list and the canonical text of each call on a list.
    pub(crate) list_calls: BTreeSet<(String, String)>,
}

impl Resources {
    /// Returns what a code list is compared with.
    pub(crate) fn subject(&self, list: u32) -> Subject {
        self.subjects.get(list as usize).copied().unwrap_or_default()
    }

    /// Returns the list and the field of each call of `listed`.
    pub(crate) fn listed_fields(&self) -> impl Iterator<Item = (&str, Slot)> {
        self.atoms.iter().filter_map(|atom| {
            let AtomKind::Listed { list, field } = &atom.kind else {
                return None;
            };
            Some((&*self.code_lists.get(*list as usize)?.0, *field))
        })
    }
}

/// Resources during the compilation of a set, with maps from names.
pub(crate) struct ResourcesBuilder<'e> {
    pub(crate) environment: &'e Environment<'e>,
    pub(crate) built: Resources,
    atoms: HashMap<String, u32>,
    windows: HashMap<String, Slot>,
    keyword_lists: BTreeMap<String, u32>,
    scans: BTreeMap<Slot, u32>,
    code_lists: BTreeMap<String, Option<u32>>,
    name_lists: BTreeMap<String, Option<u32>>,
    name_calls: HashMap<NameCall, u32>,
    /// Number of the mentions of `name_match` so far, also repeated ones.
    pub(crate) name_mentions: usize,
    lookup_tables: BTreeMap<(String, bool), Option<u32>>,
    /// Faults of lists and tables, each reported once.
    pub(crate) faults: Faults,
}

impl<'e> ResourcesBuilder<'e> {
    pub(crate) fn new(environment: &'e Environment<'e>) -> Self {
        let dismissed = environment.schema.slot(verdict_config::schema::DISMISSED_FIELD);
        let mut built = Resources { dismissed, ..Resources::default() };
        for (name, field) in environment.schema.fields() {
            // Parties cost as much as the costliest of them.
            let (chars_max, items_max) = match field.field_type {
                FieldType::Parties => (verdict_config::party::PARTY_CHARS_DEFAULT, 1),
                _ => (CHARS_MAX, field.max_items.unwrap_or(ITEMS_MAX)),
            };
            built.slots.push(SlotInfo {
                name: name.into(),
                slot_type: Type::of(field.field_type),
                // A character has at most four bytes.
                bytes_max: 4 * u64::from(field.max_chars.unwrap_or(chars_max)),
                items_max: items_max.into(),
            });
        }
        let slot = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        built.derived_from = slot(built.slots.len());
        for (name, field_type) in environment.derived.iter() {
            built.slots.push(SlotInfo {
                name: name.into(),
                slot_type: Type::of(field_type),
                bytes_max: DERIVED_BYTES_MAX,
                items_max: u64::from(ITEMS_MAX),
            });
        }
        built.windows_from = slot(built.slots.len());
        Self {
            environment,
            built,
            atoms: HashMap::new(),
            windows: HashMap::new(),
            keyword_lists: BTreeMap::new(),
            scans: BTreeMap::new(),
            code_lists: BTreeMap::new(),
            name_lists: BTreeMap::new(),
            name_calls: HashMap::new(),
            name_mentions: 0,
            lookup_tables: BTreeMap::new(),
            faults: Faults::new(),
        }
    }

    /// Returns the atom with this canonical text, or creates it. Evaluations cache an atom that
    /// occurs again, if that is cheaper than computing it twice.
    pub(crate) fn atom(&mut self, text: String, make: impl FnOnce() -> Atom) -> u32 {
        const KEEP_FROM_COST_UNITS: u64 = 12;
        if let Some(known) = self.atoms.get(&text) {
            if let Some(atom) = self.built.atoms.get_mut(*known as usize) {
                atom.is_cached = atom.cost_units_max >= KEEP_FROM_COST_UNITS;
            }
            return *known;
        }
        let id = position(self.built.atoms.len());
        let atom = make();
        if matches!(
            atom.kind,
            AtomKind::Listed { .. } | AtomKind::ListedText { .. } | AtomKind::Keywords { .. }
        ) {
            self.built.list_atoms.push(id);
        }
        self.built.atoms.push(atom);
        self.atoms.insert(text, id);
        id
    }

    pub(crate) fn window(&mut self, read: WindowRead) -> Slot {
        if let Some(slot) = self.windows.get(&read.text) {
            return *slot;
        }
        let slot = position(self.built.slots.len());
        let slot_type = Type::of(read.result);
        self.built.slots.push(SlotInfo {
            name: read.text.as_str().into(),
            slot_type,
            bytes_max: if slot_type == Type::Text { LAST_TEXT_BYTES_MAX as u64 } else { 0 },
            items_max: 0,
        });
        self.windows.insert(read.text.clone(), slot);
        self.built.windows.push(read);
        slot
    }

    /// Returns the positions of a keyword list and of the field's scan, if the list exists.
    pub(crate) fn keyword_list(&mut self, name: &str, field: Slot) -> Option<(u32, u32)> {
        if !self.environment.lists.contains_key(name) {
            return None;
        }
        let list = match self.keyword_lists.get(name) {
            Some(list) => *list,
            None => {
                let list = position(self.built.keyword_lists.len());
                self.built.keyword_lists.push(name.into());
                self.keyword_lists.insert(name.to_owned(), list);
                list
            }
        };
        let scan = match self.scans.get(&field) {
            Some(scan) => *scan,
            None => {
                let scan = position(self.built.scans.len());
                let matcher = KeywordMatcher::default();
                self.built.scans.push(Scan { lists: Vec::new(), matcher });
                self.scans.insert(field, scan);
                scan
            }
        };
        let lists = &mut self.built.scans[scan as usize].lists;
        if !lists.contains(&list) {
            lists.push(list);
        }
        Some((list, scan))
    }

    /// Returns the position of a code list: outer `None` if it does not exist, inner `None` if it
    /// has faults.
    pub(crate) fn code_list(&mut self, name: &str, field: Option<u32>) -> Option<Option<u32>> {
        let field = field.and_then(|slot| self.environment.schema.field(slot));
        let form = field.and_then(|(_, field)| field.normalise);
        let subject = Subject::from_names(&[field.map_or("", |(name, _)| name), name]);
        let key = format!("{name} {form:?} {subject:?}");
        if let Some(known) = self.code_lists.get(&key) {
            return Some(*known);
        }
        let list = self.environment.lists.get(name)?;
        let limits = &self.environment.limits;
        let built = CodeList::shared(list, form, limits.evaluation, limits.list_key);
        let built = self.collect_faults(built, "lists", name);
        let id = built.map(|list| {
            self.built.code_lists.push((name.into(), list));
            self.built.subjects.push(subject);
            position(self.built.code_lists.len() - 1)
        });
        self.code_lists.insert(key, id);
        Some(id)
    }

    /// Returns the position of a list's vocabulary, if the list exists.
    pub(crate) fn vocabulary(&mut self, name: &str) -> Option<u32> {
        let list = self.environment.lists.get(name)?;
        self.built.vocabularies.push((name.into(), Vocabulary::shared(list)));
        Some(position(self.built.vocabularies.len() - 1))
    }

    /// Returns the position of a name list: outer `None` if it does not exist, inner `None` if it
    /// has faults.
    pub(crate) fn name_list(&mut self, name: &str) -> Option<Option<u32>> {
        if let Some(known) = self.name_lists.get(name) {
            return Some(*known);
        }
        let definition = self.environment.lists.get(name)?;
        let built = NameList::build_for(definition, self.environment.limits.evaluation);
        let built = self.collect_faults(built, "lists", name);
        let id = built.map(|list| {
            self.built.name_lists.push((name.into(), list));
            position(self.built.name_lists.len() - 1)
        });
        self.name_lists.insert(name.to_owned(), id);
        Some(id)
    }

    pub(crate) fn name_call(&mut self, call: NameCall) -> u32 {
        self.name_mentions += 1;
        let calls = &mut self.built.name_calls;
        *self.name_calls.entry(call).or_insert_with(|| {
            calls.push(call);
            position(calls.len() - 1)
        })
    }

    /// Returns the position of a look-up table: outer `None` if it does not exist, inner `None` if
    /// it has faults.
    pub(crate) fn lookup_table(&mut self, name: &str, is_for_bins: bool) -> Option<Option<u32>> {
        let key = (name.to_owned(), is_for_bins);
        if let Some(known) = self.lookup_tables.get(&key) {
            return Some(*known);
        }
        let table = self.environment.tables.get(name)?;
        let built = LookupTable::build(table, self.environment.limits.evaluation, is_for_bins);
        let built = self.collect_faults(built, "tables", name);
        let id = built.map(|table| {
            self.built.lookup_tables.push((name.into(), table));
            position(self.built.lookup_tables.len() - 1)
        });
        self.lookup_tables.insert(key, id);
        Some(id)
    }

    fn collect_faults<T>(&mut self, built: Result<T, Faults>, kind: &str, name: &str) -> Option<T> {
        let prefix = format!("{kind}.{name}");
        built
            .map_err(|faults| {
                self.faults.extend(faults.into_iter().map(|fault| fault.under(&prefix)));
            })
            .ok()
    }

    /// Builds the keyword matchers from the complete lists of every field.
    pub(crate) fn finish(mut self) -> Result<Resources, Faults> {
        for scan in &mut self.built.scans {
            let lists: Vec<_> = scan
                .lists
                .iter()
                .filter_map(|list| {
                    let name = self.built.keyword_lists.get(*list as usize)?;
                    Some((*list, self.environment.lists.get(&**name)?.as_ref()))
                })
                .collect();
            match KeywordMatcher::build_for(&lists, self.environment.limits.evaluation) {
                Ok(matcher) => scan.matcher = matcher,
                Err(faults) => self.faults.extend(faults.into_iter().map(|fault| {
                    let path = name_list_in_path(&fault.path, &self.built.keyword_lists);
                    Fault { path, ..fault }
                })),
            }
        }

        let built = &mut self.built;
        let codes = built.code_lists.iter().map(|(name, _)| name);
        let words = built.vocabularies.iter().map(|(name, _)| name);
        let names = built.name_lists.iter().map(|(name, _)| name);
        for name in codes.chain(words).chain(names).chain(&built.keyword_lists) {
            let value = self.environment.lists.get(&**name);
            built.list_values.extend(value.map(|value| (Arc::clone(name), Arc::clone(value))));
        }

        // A list that is used on several fields reports its faults once.
        let mut seen = std::collections::HashSet::new();
        self.faults.retain(|fault| seen.insert((fault.path.clone(), fault.message.clone())));
        if self.faults.is_empty() { Ok(self.built) } else { Err(self.faults) }
    }
}

/// Names the list in a path: `lists[3].entries[0]` becomes `lists.gambling.entries[0]`.
fn name_list_in_path(path: &str, names: &[Arc<str>]) -> String {
    let named = || {
        let (id, rest) = path.strip_prefix("lists[")?.split_once(']')?;
        let name = names.get(id.parse::<usize>().ok()?)?;
        Some(format!("lists.{name}{rest}"))
    };
    named().unwrap_or_else(|| path.to_owned())
}

/// Converts a position to 32 bits, which the limits of a set never exceed.
pub(crate) fn position(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Returns why a function cannot be computed over a field, as a text that follows the field's name.
pub(crate) fn window_value_problem(
    function: crate::WindowFunction,
    field: &Field,
) -> Option<String> {
    use crate::WindowFunction as F;
    let of = field.field_type;
    match function {
        _ if of == FieldType::Parties => Some("has parties, which only name_match reads".to_owned()),
        F::Count | F::Distinct | F::SinceLast | F::FirstSeen => None,
        F::Last if field.is_sensitive() => Some(
            "is sensitive, and a window would keep its last value where no erasure reaches it: use \
             a field that is not sensitive, or count its distinct values"
                .to_owned(),
        ),
        F::Last => (of == FieldType::Set).then(|| "is a set, expected a single value".to_owned()),
        F::Sum | F::Min | F::Max | F::Mean | F::Stddev => {
            (!Type::of(of).is_number()).then(|| format!("is {}, expected a number", of.as_str()))
        }
    }
}

/// Returns the type of a window's value, from the type of the field that it is computed over.
pub(crate) const fn window_result(
    function: crate::WindowFunction,
    value: Option<FieldType>,
) -> FieldType {
    use crate::WindowFunction as F;
    match (function, value) {
        (F::Stddev | F::SinceLast | F::FirstSeen, _) => FieldType::Float,
        (F::Count | F::Distinct, _) | (_, None) => FieldType::Int,
        (F::Mean, Some(FieldType::Float)) => FieldType::Float,
        (F::Mean, Some(_)) => FieldType::Decimal,
        (F::Sum | F::Min | F::Max | F::Last, Some(value)) => value,
    }
}
