//! The options of a backtest, and their check against the flows.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::csv::quote_excerpt;
use verdict_config::definition::{Currencies, currency_code};
use verdict_config::{Code, Fault, FieldType, Value};
use verdict_decisions::{ColumnSource, CompiledFlow, FlowColumn, Session};

/// Maximum columns to segment by.
const SEGMENT_COLUMNS_MAX: usize = 8;
/// Limit of costs and amounts that keeps their sums and squares finite.
const MONEY_MAX: f64 = 1e50;

/// What a backtest measures.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BacktestOptions {
    /// The field or feature with the money; `amount` if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub money: Option<String>,
    /// Up to 8 columns to segment by. If empty: the money, and the fields with few values.
    pub segments: Vec<String>,
    /// The costs, from which the best threshold follows.
    pub costs: BacktestCosts,
}

/// The costs of errors and of reviews, in the unit of the money.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BacktestCosts {
    /// The fixed cost of an approved positive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed: Option<f64>,
    /// The share of its amount that an approved positive costs; 1 if `missed` is absent too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed_share: Option<f64>,
    /// The cost of a negative that is not approved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub false_alarm: Option<f64>,
    /// The cost of a review.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub review: Option<f64>,
}

impl BacktestCosts {
    /// Returns the sum of the costs.
    pub(super) fn total(self, missed: f64, missed_amount: f64, alarms: f64, reviews: f64) -> f64 {
        let prices = [self.missed, self.missed_share, self.false_alarm, self.review];
        let terms = prices.into_iter().zip([missed, missed_amount, alarms, reviews]);
        terms.map(|(price, count)| price.unwrap_or(0.0) * count).sum()
    }

    /// Returns whether flagging a decision has a cost.
    pub(super) fn prices_alarms(self) -> bool {
        self.false_alarm.or(self.review).is_some()
    }

    /// Returns the costs with their default, or `None` if none is given.
    fn check(mut self, has_money: bool) -> Result<Option<Self>, Fault> {
        let fault = |name: &str, message: &str| {
            Err(Fault::new(Code::InvalidValue, format!("costs.{name}"), message))
        };
        for (name, cost) in [
            ("missed", self.missed),
            ("missed_share", self.missed_share),
            ("false_alarm", self.false_alarm),
            ("review", self.review),
        ] {
            if cost.is_some_and(|cost| !(0.0..=MONEY_MAX).contains(&cost)) {
                return fault(name, "a cost is a finite number of at least 0");
            }
        }
        if self == Self::default() {
            return Ok(None);
        }
        if self.missed.is_none() {
            self.missed_share.get_or_insert(1.0);
        }
        if self.missed_share.is_some() && !has_money {
            let message =
                "no column has the money: name one, or give a fixed cost of a missed positive";
            return fault("missed_share", message);
        }
        Ok(Some(self))
    }
}

/// The options with their defaults.
#[derive(Debug)]
pub(super) struct Plan {
    pub money: Option<String>,
    pub currencies: Currencies,
    /// Whether the field for the currency is sensitive on one side, so that no report may read it.
    pub ignores_currency: bool,
    /// Whether `money` is a column to which the flow's rates do not apply.
    pub is_other_money: bool,
    pub segments: Vec<String>,
    /// Whether the user has named the segments' columns.
    pub names_segments: bool,
    pub costs: Option<BacktestCosts>,
}

impl Plan {
    /// `flows` has the draft, and then the base if there is one.
    pub fn new(options: BacktestOptions, flows: &[&CompiledFlow]) -> Result<Self, Fault> {
        let BacktestOptions { money, mut segments, costs } = options;
        let of_draft = flows.first().map(|draft| draft.definition());
        let own_money = of_draft.and_then(|draft| draft.amount_field());
        let stated = of_draft.map(|draft| draft.currencies()).unwrap_or_default();

        let is_own = |named: &str| {
            of_draft.is_some_and(|draft| draft.money_fields().any(|field| field == named))
        };
        let is_other_money =
            own_money.is_some() && money.as_deref().is_some_and(|named| !is_own(named));
        let ignores_currency =
            stated.field.iter().any(|field| find(flows, "money", field).is_err());

        let mut currencies = Currencies::default();
        if !ignores_currency {
            if is_other_money {
                // The column may be converted already, or not. Only sums by currency are right in both cases.
                currencies.field = stated.field;
            } else {
                currencies = stated;
            }
        }

        let money = match money {
            Some(name) => check_money(flows, &name).map(|()| Some(name))?,
            None => {
                let found = flows.iter().filter_map(|flow| flow.definition().money());
                let stated = flows.iter().filter_map(|flow| flow.definition().amount_field());
                let mut names = stated.chain(["amount"]).chain(found);
                names.find(|name| check_money(flows, name).is_ok()).map(str::to_owned)
            }
        };
        let currencies = currencies.of_field(money.as_deref().unwrap_or_default());
        money.iter().try_for_each(|name| check_same_unit(flows, name))?;

        if segments.len() > SEGMENT_COLUMNS_MAX {
            let message = format!("segment by at most {SEGMENT_COLUMNS_MAX} columns");
            return Err(Fault::new(Code::LimitExceeded, "segments", message));
        }
        segments.iter().try_for_each(|name| find(flows, "segments", name).map(drop))?;
        let names_segments = !segments.is_empty();
        if !names_segments {
            let fields = flows.iter().take(1).flat_map(|flow| categories(flow));
            let open = fields.filter(|name| find(flows, "segments", name).is_ok());
            segments = money.iter().cloned().chain(open).take(SEGMENT_COLUMNS_MAX).collect();
        }
        Ok(Self {
            costs: costs.check(money.is_some())?,
            money,
            currencies,
            ignores_currency,
            is_other_money,
            segments,
            names_segments,
        })
    }

    /// Returns the code in the field of the currency, or the empty text.
    pub fn currency_of(&self, sessions: &[&Session]) -> String {
        let value = self.currencies.field.as_ref().and_then(|field| value_of(sessions, field));
        value.map(|value| currency_code(&value.to_json())).unwrap_or_default()
    }

    pub fn amount_of(&self, sessions: &[&Session]) -> Option<f64> {
        let amount = value_of(sessions, self.money.as_ref()?)?.as_f64()?;
        Some(amount.clamp(-MONEY_MAX, MONEY_MAX))
    }
}

/// Both sides read the same past amounts, so one of them would misread these.
fn check_same_unit(flows: &[&CompiledFlow], money: &str) -> Result<(), Fault> {
    let readers = flows.iter().filter(|flow| flow.schema().slot(money).is_some());
    let units: Vec<bool> =
        readers.map(|flow| flow.definition().currencies().of_field(money).is_minor()).collect();
    if units.contains(&true) && units.contains(&false) {
        let message = format!(
            "one side takes {money} in cents and the other in whole units: give both the same \
             `record.minor_units`"
        );
        return Err(Fault::new(Code::InvalidValue, "money", message));
    }
    Ok(())
}

/// Returns the value of a column from the first side that has one.
pub(super) fn value_of<'s>(sessions: &[&'s Session], name: &str) -> Option<&'s Value> {
    sessions.iter().find_map(|session| session.value(session.flow().column(name)?))
}

/// Returns the fields that sort decisions into groups. The unit is left out, because it names people.
fn categories(flow: &CompiledFlow) -> impl Iterator<Item = String> {
    let is_category = |column: &&FlowColumn| {
        matches!(column.source, ColumnSource::Field(_))
            && matches!(column.field_type, FieldType::Symbol | FieldType::Bool)
            && flow.definition().unit.as_deref() != Some(&*column.name)
    };
    flow.columns().iter().filter(is_category).map(|column| column.name.to_string())
}

fn check_money(flows: &[&CompiledFlow], name: &str) -> Result<(), Fault> {
    match find(flows, "money", name)?.field_type {
        FieldType::Int | FieldType::Decimal | FieldType::Float => Ok(()),
        _ => Err(Fault::new(Code::InvalidValue, "money", format!("{name} is no number"))),
    }
}

/// Finds a column that no side keeps secret.
fn find<'f>(flows: &[&'f CompiledFlow], option: &str, name: &str) -> Result<&'f FlowColumn, Fault> {
    let mut found = flows.iter().filter_map(|flow| flow.column(name));
    if found.clone().any(|column| column.is_sensitive) {
        let message =
            format!("{name} is sensitive, and a report would show its values: name another column");
        return Err(Fault::new(Code::InvalidValue, option, message));
    }
    found.next().ok_or_else(|| {
        let columns = flows.iter().take(1).flat_map(|flow| flow.columns());
        let names: Vec<&str> = columns.take(40).map(|column| &*column.name).collect();
        let message =
            format!("the flow has no column {}: it has {}", quote_excerpt(name), names.join(", "));
        Fault::new(Code::UnknownReference, option, message)
    })
}
