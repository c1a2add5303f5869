//! Typed trees of checked expressions. Names are slots, literals have types, and lists and tables
//! are positions. A typed tree cannot contain a type error.

use regex::Regex;
use rust_decimal::Decimal;
use verdict_config::matching::NetworkLengths;
use verdict_config::{EvaluationVersion, FieldType};

use crate::Slot;
use crate::calendar::{CalendarPart, Zone};
use crate::pattern_literals::PatternLiterals;

/// Types of the language. Symbols and strings share one type, because both are text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Type {
    Bool,
    Int,
    Decimal,
    Float,
    Text,
    Time,
    Duration,
    Set,
}

impl Type {
    pub(crate) const fn of(field_type: FieldType) -> Self {
        match field_type {
            FieldType::Bool => Self::Bool,
            FieldType::Int => Self::Int,
            FieldType::Decimal => Self::Decimal,
            FieldType::Float => Self::Float,
            FieldType::Symbol | FieldType::String => Self::Text,
            FieldType::Time => Self::Time,
            FieldType::Set | FieldType::Parties => Self::Set,
        }
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Decimal => "decimal",
            Self::Float => "float",
            Self::Text => "text",
            Self::Time => "time",
            Self::Duration => "duration",
            Self::Set => "set",
        }
    }

    pub(crate) const fn is_number(self) -> bool {
        matches!(self, Self::Int | Self::Decimal | Self::Float)
    }
}

/// An expression with a truth value.
#[derive(Debug, Clone)]
pub(crate) enum Condition {
    Constant(bool),
    /// Kleene's `&&`.
    All(Box<[Condition]>),
    /// Kleene's `||`.
    Any(Box<[Condition]>),
    Not(Box<Condition>),
    /// Condition, then, otherwise.
    If(Box<[Condition; 3]>),
    /// Both have the same truth value.
    Same(Box<[Condition; 2]>),
    /// Position of an atom in the set.
    Atom(u32),
}

/// A part of a condition without operators. Rules with the same part share one atom.
#[derive(Debug, Clone)]
pub(crate) struct Atom {
    pub(crate) kind: AtomKind,
    /// Facts that the atom reads.
    pub(crate) reads: Box<[Slot]>,
    /// Worst-case cost units.
    pub(crate) cost_units_max: u64,
    /// Whether the evaluation caches the value.
    pub(crate) is_cached: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum AtomKind {
    /// A bool fact is true.
    Truth(Slot),
    /// A fact is present.
    Has(Slot),
    /// A comparison of two terms of one type.
    Compare(Relation, Term, Term),
    /// The term is one of the constants.
    Among(Term, Constants),
    /// The fact is a set that contains the text.
    Member(Term, Slot),
    /// The first text contains, begins or ends with the second.
    Search(Search, Term, Term),
    /// The text matches the pattern at some place.
    Matches(Term, Regex),
    /// The field's text contains a term of the keyword list.
    Keywords { list: u32, scan: u32, field: Slot },
    /// The field's value is in the code list.
    Listed { list: u32, field: Slot },
    /// A computed text is in the code list.
    ListedText { list: u32, text: Term },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Relation {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Relation {
    pub(crate) const fn holds(self, order: std::cmp::Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }

    /// Returns the relation with exchanged operands: `a R b` is `b R.flipped() a`.
    pub(crate) const fn flipped(self) -> Self {
        match self {
            Self::Equal => Self::Equal,
            Self::NotEqual => Self::NotEqual,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        }
    }

    /// Returns the opposite relation: `!(a R b)` is `a R.negated() b`, for types whose values are
    /// totally ordered.
    pub(crate) const fn negated(self) -> Self {
        match self {
            Self::Equal => Self::NotEqual,
            Self::NotEqual => Self::Equal,
            Self::Less => Self::GreaterOrEqual,
            Self::LessOrEqual => Self::Greater,
            Self::Greater => Self::LessOrEqual,
            Self::GreaterOrEqual => Self::Less,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Search {
    Contains,
    StartsWith,
    EndsWith,
}

/// An expression with a value. Times and durations are integers of milliseconds.
#[derive(Debug, Clone)]
pub(crate) enum Term {
    Fact(Slot, Type),
    /// An amount of the request in the reporting currency.
    Converted(Slot, Type, std::sync::Arc<crate::FlowMoney>),
    Constant(Constant),
    AsOf,
    Arithmetic(Arithmetic, Box<[Term; 2]>),
    Negate(Box<Term>),
    Math(Math, Box<[Term]>),
    Convert(Type, Box<Term>),
    TextSize(Box<Term>),
    SetSize(Slot),
    /// Lower case, with normal form C since version 2 of evaluation.
    Lower(Box<Term>, EvaluationVersion),
    /// The domain of an e-mail address in lower case.
    EmailDomain(Box<Term>),
    /// The network of an IP address as text.
    Network(Box<Term>, NetworkLengths),
    /// The characters of a text in a range.
    Substring(Box<Term>, std::ops::Range<usize>),
    /// The share of a text that a vocabulary has.
    KnownShare {
        vocabulary: u32,
        text: Box<Term>,
    },
    /// Position of a name look-up in the set.
    NameScore(u32),
    Lookup {
        table: u32,
        column: u32,
        key: Box<Term>,
    },
    /// A calendar part of a time.
    CalendarPart {
        part: CalendarPart,
        zone: ZoneTerm,
        time: Box<Term>,
    },
    /// The date of a time as text.
    CalendarDate {
        zone: ZoneTerm,
        time: Box<Term>,
    },
    If(Box<Condition>, Box<[Term; 2]>),
}

/// The time zone of a call.
#[derive(Debug, Clone)]
pub(crate) enum ZoneTerm {
    Fixed(Zone),
    /// A text that names the zone.
    Named(Box<Term>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

/// A function of numbers. Its operands have one type, which is float for `Log` and `DistanceKm`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Math {
    Log,
    Abs,
    Min,
    Max,
    DistanceKm,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Constant {
    /// An int, a time or a duration.
    Int(i64),
    Decimal(Decimal),
    Float(f64),
    Text(Box<str>),
}

impl Constant {
    /// Returns the order of two constants of one type.
    pub(crate) fn order(&self, other: &Self) -> Option<std::cmp::Ordering> {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => Some(a.cmp(b)),
            (Self::Decimal(a), Self::Decimal(b)) => Some(a.cmp(b)),
            (Self::Float(a), Self::Float(b)) => a.partial_cmp(b),
            (Self::Text(a), Self::Text(b)) => Some(a.cmp(b)),
            _ => None,
        }
    }
}

/// Constants of one type, sorted, without repetition.
#[derive(Debug, Clone)]
pub(crate) enum Constants {
    Ints(Box<[i64]>),
    Decimals(Box<[Decimal]>),
    Floats(Box<[f64]>),
    Texts(Box<[Box<str>]>),
    Patterns(Box<PatternLiterals>),
}

impl Constants {
    /// Collects the constants of one type and omits all others.
    pub(crate) fn new(of: Type, constants: Vec<Constant>) -> Self {
        match of {
            Type::Decimal => {
                let decimal =
                    |c| if let Constant::Decimal(number) = c { Some(number) } else { None };
                let mut numbers: Vec<Decimal> = constants.into_iter().filter_map(decimal).collect();
                numbers.sort_unstable();
                numbers.dedup();
                Self::Decimals(numbers.into())
            }
            Type::Float => {
                let float = |c| if let Constant::Float(number) = c { Some(number) } else { None };
                let mut numbers: Vec<f64> = constants.into_iter().filter_map(float).collect();
                numbers.sort_by(f64::total_cmp);
                numbers.dedup();
                Self::Floats(numbers.into())
            }
            Type::Text => {
                let text = |c| if let Constant::Text(text) = c { Some(text) } else { None };
                let mut texts: Vec<Box<str>> = constants.into_iter().filter_map(text).collect();
                texts.sort_unstable();
                texts.dedup();
                Self::Texts(texts.into())
            }
            Type::Bool | Type::Int | Type::Time | Type::Duration | Type::Set => {
                let int = |c| if let Constant::Int(number) = c { Some(number) } else { None };
                let mut numbers: Vec<i64> = constants.into_iter().filter_map(int).collect();
                numbers.sort_unstable();
                numbers.dedup();
                Self::Ints(numbers.into())
            }
        }
    }
}

/// A call of `name_match`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct NameCall {
    pub(crate) list: u32,
    pub(crate) name: Slot,
    pub(crate) country: Option<Slot>,
    pub(crate) identifier: Option<Slot>,
}
