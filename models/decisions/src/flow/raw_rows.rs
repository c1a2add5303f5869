//! The reading of a request that is a raw row: it has the names and spellings of a team's files.
//!
//! The request is converted before anything else reads it. So flags, windows and records see the same
//! values as the model did in training, and a replay needs no conversion.

use std::borrow::Cow;

use serde_json::Value as Json;
use verdict_config::cell::{DecimalMark, Spelling, is_missing, typed_value, without_point_zero};
use verdict_config::csv::quote_excerpt;
use verdict_config::definition::FlowDefinition;
use verdict_config::{Code, EmptyText, Fault, Faults, Field, FieldType, time_zone};

use super::CompiledFlow;
use crate::request::{DecideRequest, RequestRejected};

/// A field that needs a conversion.
#[derive(Debug)]
pub(crate) struct RawField {
    name: String,
    field: Field,
    /// `None` in a flow without `raw_rows`.
    spelling: Option<Spelling>,
}

/// Returns the fields of a flow that need a conversion.
pub(super) fn raw_fields(flow: &FlowDefinition) -> Vec<RawField> {
    let mut fields = Vec::new();
    for (name, field) in &flow.fields {
        let spelling = flow.raw_rows.is_some().then(|| spelling_of(field));
        if spelling.is_some() || field.column.is_some() || field.has_absent_texts() {
            fields.push(RawField { name: name.clone(), field: field.clone(), spelling });
        }
    }
    fields
}

fn spelling_of(field: &Field) -> Spelling {
    let stated = field.spelling.clone().unwrap_or_default();
    Spelling {
        decimal: Some(stated.decimal.unwrap_or(DecimalMark::Point)),
        has_durations: stated.durations,
        date_order: stated.date_order,
        zone: stated.time_zone.and_then(|name| time_zone(&name).ok()),
        has_compact_times: stated.compact_times,
        ..Spelling::default()
    }
}

impl CompiledFlow {
    /// Returns a request as [`Self::read_raw_row`] leaves it, if that accepts it.
    pub(crate) fn plain_request<'r>(&self, request: &'r DecideRequest) -> Cow<'r, DecideRequest> {
        if self.raw_fields.is_empty() {
            return Cow::Borrowed(request);
        }
        let mut plain = request.clone();
        self.read_raw_row(&mut plain).map_or(Cow::Borrowed(request), |()| Cow::Owned(plain))
    }

    /// Gives the input the names and the plain values of the flow's fields. A second call changes
    /// nothing. Invalid values stay, so that [`Self::begin`] reports them.
    ///
    /// # Errors
    /// A field is sent under both of its names, or a value has two readings.
    pub fn read_raw_row(&self, request: &mut DecideRequest) -> Result<(), RequestRejected> {
        if request.typed.is_some() {
            return Ok(());
        }

        let mut faults = Faults::new();
        for field in &self.raw_fields {
            if let Err(message) = field.read(request) {
                let path = format!("input.{}", field.name);
                faults.push(Fault::new(Code::InvalidValue, path, message));
            }
        }
        if faults.is_empty() {
            Ok(())
        } else {
            Err(RequestRejected::new(Code::InputInvalid, faults))
        }
    }
}

impl RawField {
    fn read(&self, request: &mut DecideRequest) -> Result<(), String> {
        let is_renamed = self.rename(request)?;
        let Some(value) = request.input.get_mut(&self.name) else { return Ok(()) };

        if self.field.means_absent(value) {
            *value = Json::Null;
        }
        let Some(spelling) = &self.spelling else { return Ok(()) };

        *value = match self.field.field_type {
            FieldType::Symbol | FieldType::String => {
                // A float would lose digits of a long id.
                let exact = request.exact_numbers.get(&self.name);
                exact.map_or_else(|| self.read_text(value), |digits| Json::from(&**digits))
            }
            FieldType::Decimal => read_decimal(value, spelling, is_renamed)?,
            field_type => typed_value(field_type, value, spelling).map_err(|_| {
                "the date has two readings: write it like 2026-01-31, or give the field a \
                 `spelling` with `date_order`"
            })?,
        };
        Ok(())
    }

    /// Moves a value from the column's name to the field's. Returns whether there was one.
    fn rename(&self, request: &mut DecideRequest) -> Result<bool, String> {
        let column = self.field.column.as_ref().filter(|column| **column != self.name);
        let Some((column, value)) = column.and_then(|column| request.input.remove_entry(column))
        else {
            return Ok(false);
        };

        if request.input.insert(self.name.clone(), value).is_some() {
            return Err(format!("the request also has it as {column:?}: send only one of the two"));
        }
        if let Some(digits) = request.exact_numbers.remove(&column) {
            request.exact_numbers.insert(self.name.clone(), digits);
        }
        Ok(true)
    }

    fn read_text(&self, value: &Json) -> Json {
        let written = match value {
            Json::String(text) => text.clone(),
            Json::Number(number) => without_point_zero(&number.to_string()).to_owned(),
            Json::Bool(truth) => truth.to_string(),
            other => return other.clone(),
        };

        let stated = self.field.spelling.as_ref();
        let is_free_text =
            self.field.field_type == FieldType::String && !self.field.is_empty_absent();
        let mut text = if is_free_text { written.as_str() } else { written.trim() };
        if stated.is_some_and(|stated| stated.float_ids) {
            text = without_point_zero(text);
        }

        let is_missing_word = stated.is_some_and(|stated| stated.missing_words) && is_missing(text);
        let is_absent = text.is_empty() && self.field.empty != Some(EmptyText::Value);
        if is_absent || (is_missing_word && !text.is_empty()) { Json::Null } else { text.into() }
    }
}

/// Clients send plain decimals as texts too. So with a decimal comma, only the name of the column
/// shows that `1.234` is above a thousand.
fn read_decimal(value: &Json, spelling: &Spelling, is_renamed: bool) -> Result<Json, String> {
    let has_two_readings = |text: &str| {
        spelling.decimal == Some(DecimalMark::Comma)
            && text.contains('.')
            && text.parse::<f64>().is_ok()
            && matches!(spelling.plain_number(text), Ok(Some(plain)) if !plain.contains('.'))
    };

    if let Some(text) = value.as_str().filter(|text| !is_renamed && has_two_readings(text)) {
        return Err(format!(
            "the point in {} has two readings: send a JSON number, or a text with a decimal comma",
            quote_excerpt(text)
        ));
    }

    let mut plain = typed_value(FieldType::Decimal, value, spelling)?;
    if let Json::String(text) = &mut plain
        && has_two_readings(text)
    {
        // A recorded input can be decided again, and four digits are no group.
        text.push('0');
    }
    Ok(plain)
}
