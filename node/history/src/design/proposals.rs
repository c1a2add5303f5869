//! The proposals for each key, category, pair, time and place.

use verdict_config::FieldType;
use verdict_config::time::{DAY_MS, DurationMs, HOUR_MS};

use super::candidates::Prior::{self, Doubtful, Free, Part, Possible, Usual};
use super::fields::FEW_VALUES;
use super::{Design, FieldDesign, Formula, Window};

/// The lengths from which the longest window is chosen.
const LENGTHS_MS: [i64; 8] =
    [30 * DAY_MS, 14 * DAY_MS, 7 * DAY_MS, 3 * DAY_MS, DAY_MS, 6 * HOUR_MS, HOUR_MS, 60_000];
/// Maximum keys with windows, and the same for categories, times and other amounts.
const FIELDS_MAX: usize = 8;
const PLACES_MAX: usize = 3;
const COMPUTED_KEYS_MAX: usize = 4;

/// A length, or `None` for ever.
type Over = Option<DurationMs>;

/// Returns the ascending lengths that fit.
fn lengths(reach_ms: i64) -> Vec<Over> {
    let longest = LENGTHS_MS.into_iter().find(|length| *length <= reach_ms);
    let shorter = [HOUR_MS, DAY_MS, 7 * DAY_MS].into_iter().filter(|it| Some(*it) < longest);
    shorter.chain(longest).map(|length| Some(DurationMs(length))).collect()
}

/// Returns a length as it ends a name, and as it ends a sentence.
fn spell(over: Over) -> [String; 2] {
    over.map_or(["ever".to_owned(), "so far".to_owned()], |it| [it.to_string(), format!("in {it}")])
}

impl Design {
    fn find(&self, holds: impl Fn(&FieldDesign) -> bool) -> Vec<usize> {
        (0..self.fields.len())
            .filter(|at| Some(*at) != self.unit && holds(&self.fields[*at]))
            .collect()
    }

    pub(super) fn propose(&mut self) {
        self.propose_fields();
        let unit =
            self.unit.filter(|unit| self.fields[*unit].repeats() || self.rows.len() <= FEW_VALUES);
        let mut keys = [unit.as_slice(), &self.find(|it| it.is_key() && !it.is_identity)].concat();
        // As a key, a category would lose values such as `none`.
        let is_plain = |it: &FieldDesign| {
            it.distinct > 1 && !it.is_identity && !it.cells.evidence.has_missing_keys()
        };
        let mut categories = self.find(|it| it.is_category() && is_plain(it));
        let surplus: Vec<usize> = keys
            .iter()
            .skip(FIELDS_MAX)
            .chain(categories.iter().skip(FIELDS_MAX))
            .copied()
            .collect();
        if !surplus.is_empty() {
            let names = self.names(&surplus).join(", ");
            self.warnings.push(format!(
                "Only the first {FIELDS_MAX} keys and categories get windows, and not {names}."
            ));
        }
        // Whole numbers may be ids that nothing else shows.
        keys.extend(self.find(|it| {
            it.field_type == FieldType::Int && it.distinct > 200 && it.repeats() && is_plain(it)
        }));
        keys.truncate(FIELDS_MAX);
        categories.truncate(FIELDS_MAX);
        keys.iter().for_each(|key| self.by(&[*key], &[*key]).propose_key());
        categories.iter().for_each(|key| self.by(&[*key], &[*key]).propose_category());
        for (position, &one) in keys.iter().enumerate() {
            let is_symbol = |key: usize| self.fields[key].field_type == FieldType::Symbol;
            let is_side = |other: &&usize| {
                is_symbol(one)
                    && is_symbol(**other)
                    && self.fields[one].shares_values(&self.fields[**other])
            };
            if let Some(&other) = keys[position + 1..].iter().find(is_side) {
                self.by(&[one], &[other]).propose_other_side();
                self.by(&[other], &[one]).propose_other_side();
                self.by(&[one, other], &[other, one]).count(None, Possible);
            }
        }
        if let Some(unit) = unit {
            let others = keys.iter().skip(1).chain(&categories);
            others.for_each(|other| self.propose_pair(unit, *other));
        }
        self.propose_places(unit);
        self.propose_texts();
        self.propose_computed_keys(unit);
    }

    /// Adds the windows by networks and domains. Their keys come last, so nothing else takes them for fields.
    fn propose_computed_keys(&mut self, unit: Option<usize>) {
        let symbols = self.fields.iter().enumerate();
        let symbols = symbols.filter(|(_, field)| field.field_type == FieldType::Symbol);
        let keys = symbols.filter_map(|(position, field)| {
            let key = field.grouped(position)?;
            let is_new = self.fields.iter().all(|other| other.name != key.name);
            let merges_values = (2..field.distinct).contains(&key.distinct);
            // A few domains have most customers, so their counts seldom help.
            let prior = if field.has_addresses() { Usual } else { Possible };
            (is_new && merges_values).then_some((key, prior))
        });

        for (key, prior) in keys.take(COMPUTED_KEYS_MAX).collect::<Vec<_>>() {
            let position = self.fields.len();
            self.fields.push(key);
            self.by(&[position], &[position]).propose_group(unit, prior);
        }
    }

    fn propose_fields(&mut self) {
        for at in self.find(|it| !matches!(it.field_type, FieldType::Time | FieldType::Set)) {
            let field = &self.fields[at];
            let is_symbol = field.field_type == FieldType::Symbol;
            // A model's file would list the values.
            let is_secret =
                field.is_personal && (field.cells.has_emails() || field.cells.has_card_numbers());
            if is_secret
                || field.rows == 0
                || (is_symbol && !field.is_category())
                || (field.is_identity && !is_symbol && field.is_text())
            {
                continue;
            }
            let prior = if field.is_identity || field.is_key() { Doubtful } else { Free };
            self.add(&field.name.clone(), String::new(), Formula::Field(at), prior);
        }
        let has_hours = self.rows.is_empty()
            || self.rows.iter().any(|row| (row.at - self.rows[0].at) % DAY_MS != 0);
        if has_hours && self.span_ms() >= DAY_MS {
            self.feature("hour", "Hour of the day in UTC", "as_of.getHours()", Free);
        }
        // In a few weeks, a weekday is only a date.
        if self.span_ms() >= 28 * DAY_MS {
            self.feature("weekday", "Day of the week", "as_of.getDayOfWeek()", Possible);
        }
        let times = self.find(|it| it.field_type == FieldType::Time);
        for (position, &at) in times.iter().enumerate().take(FIELDS_MAX) {
            let name = self.fields[at].name.clone();
            self.feature(
                &format!("since_{name}"),
                &format!("Seconds since {name}"),
                &format!("as_of - {name}"),
                Free,
            );
            for other in
                times[..position].iter().map(|it| self.fields[*it].name.clone()).collect::<Vec<_>>()
            {
                self.feature(
                    &format!("{other}_to_{name}"),
                    &format!("Seconds from {other} to {name}"),
                    &format!("{name} - {other}"),
                    Possible,
                );
            }
        }
        let Some(money) = self.money.map(|money| self.fields[money].name.clone()) else { return };
        for at in self
            .find(|it| it.name != money && it.money_rank().is_some())
            .into_iter()
            .take(FIELDS_MAX)
        {
            let name = self.fields[at].name.clone();
            self.feature(
                &format!("{money}_to_{name}"),
                &format!("The {money} against {name}"),
                &ratio(&money, &name),
                Possible,
            );
        }
    }

    fn propose_pair(&mut self, unit: usize, other: usize) {
        let is_key = self.fields[other].is_key();
        let mut pair = self.by(&[unit, other], &[unit, other]);
        let (shortest, longest) = (pair.lengths[0], pair.longest);
        pair.count(None, if is_key { Usual } else { Possible });
        pair.count(shortest, Possible);
        pair.window("since_last", "Seconds since the last decision", longest, None, Possible);
        let [unit_name, other_name] = [unit, other].map(|it| self.fields[it].name.clone());
        self.by(&[unit], &[unit]).window(
            "distinct",
            &format!("Different {other_name}"),
            longest,
            Some(other),
            Possible,
        );
        if is_key {
            let mut by = self.by(&[other], &[other]);
            for over in [shortest, longest] {
                by.window(
                    "distinct",
                    &format!("Different {unit_name}"),
                    over,
                    Some(unit),
                    Possible,
                );
            }
        }
    }

    fn propose_places(&mut self, unit: Option<usize>) {
        let mut places: Vec<[usize; 2]> = Vec::new();
        for latitude in self.find(|it| it.is_degrees(true)) {
            let is_free = |at: &usize| !places.as_flattened().contains(at);
            let is_longitude =
                |at: &usize| self.fields.get(*at).is_some_and(|it| it.is_degrees(false));
            let beside = [latitude.wrapping_sub(1), latitude + 1]
                .into_iter()
                .filter(is_free)
                .find(is_longitude);
            places.extend(
                beside.filter(|_| is_free(&latitude)).map(|longitude| [latitude, longitude]),
            );
        }
        places.truncate(PLACES_MAX);
        let written = |fields: &[usize; 2]| {
            fields.map(|it| format!("double({})", self.fields[it].name)).join(", ")
        };
        let texts: Vec<[String; 2]> =
            places.iter().map(|it| [self.fields[it[0]].name.clone(), written(it)]).collect();
        for (position, (place, [name, here])) in places.iter().zip(&texts).enumerate() {
            for [other, there] in &texts[..position] {
                let description = format!("Kilometres between the places of {other} and {name}");
                self.feature(
                    &format!("{other}_{name}_km"),
                    &description,
                    &format!("distance_km({there}, {here})"),
                    Usual,
                );
            }
            let Some(unit) = unit.filter(|_| !self.fields[place[0]].is_identity) else { continue };
            let mut by = self.by(&[unit], &[unit]);
            for (of, word) in [("last", "Last"), ("mean", "Mean")] {
                let there = place.map(|it| {
                    format!(
                        "double({})",
                        by.window(of, &format!("{word} place"), by.longest, Some(it), Part)
                    )
                });
                let distance = format!("distance_km({}, {here})", there.join(", "));
                by.feature(
                    &format!("km_from_{of}"),
                    &format!("Kilometres from the {of} place"),
                    &distance,
                    Possible,
                );
            }
        }
    }

    fn feature(&mut self, name: &str, description: &str, text: &str, prior: Prior) -> usize {
        let position =
            self.add(name, description.to_owned(), Formula::Feature(text.to_owned()), prior);
        let Self { candidates, fields, .. } = self;
        let candidate = &mut candidates[position];
        if !candidate.fields.is_empty() && candidate.fields.iter().all(|it| fields[*it].is_identity)
        {
            candidate.prior = Doubtful;
        }
        position
    }

    fn by(&mut self, key: &[usize], source: &[usize]) -> Proposer<'_> {
        let short: Vec<String> = self.names(key).iter().map(|name| format!("{name:.20}")).collect();
        let (mut prefix, mut whose) = match key {
            [] => ("all".to_owned(), "all units".to_owned()),
            _ => (short.join("_"), format!("this {}", self.names(key).join(" and "))),
        };
        if key != source {
            prefix += &format!("_as_{:.16}", self.fields[source[0]].name);
            whose += &format!(" as {}", self.names(source).join(" and "));
        }
        // A good part of the rows should have whole windows.
        let reach_ms = (self.span_ms() / 3 * 2).max(60_000);
        let lengths = lengths(reach_ms);
        let base = Window { key: key.to_vec(), source: source.to_vec(), ..Window::default() };
        let longest = lengths[lengths.len() - 1];
        Proposer { design: self, base, prefix, whose, reach_ms, lengths, longest }
    }
}

fn ratio(above: &str, below: &str) -> String {
    format!("double({above}) / double({below})")
}

/// The writer of one key's candidates. It returns windows as features read them.
struct Proposer<'a> {
    design: &'a mut Design,
    base: Window,
    /// The key at the start of a name, and in a sentence.
    prefix: String,
    whose: String,
    reach_ms: i64,
    lengths: Vec<Over>,
    longest: Over,
}

impl Proposer<'_> {
    /// Nothing is usual for a key that may be a quantity.
    fn limit(&self, prior: Prior) -> Prior {
        let is_number = |key: &usize| self.design.fields[*key].field_type.is_number();
        if self.base.key.iter().any(is_number) { prior.max(Possible) } else { prior }
    }

    fn add(&mut self, name: &str, what: &str, window: Window, prior: Prior) -> String {
        let [length, period] = spell(window.over);
        let (name, description) = (
            format!("{}_{name}_{length}", self.prefix),
            format!("{what} of {} {period}", self.whose),
        );
        let position =
            self.design.add(&name, description, Formula::Window(window), self.limit(prior));
        format!("windows.{}", self.design.candidates[position].name)
    }

    fn window(
        &mut self,
        of: &'static str,
        what: &str,
        over: Over,
        value: Option<usize>,
        prior: Prior,
    ) -> String {
        let other =
            value.filter(|_| value != self.design.money).map(|it| &self.design.fields[it].name);
        let name = other.map_or(of.to_owned(), |other| format!("{of}_{other:.20}"));
        self.add(&name, what, Window { of, over, value, ..self.base.clone() }, prior)
    }

    fn feature(&mut self, name: &str, what: &str, text: &str, prior: Prior) -> usize {
        self.design.feature(
            &format!("{}_{name}", self.prefix),
            &format!("{what} of {}", self.whose),
            text,
            self.limit(prior),
        )
    }

    fn count(&mut self, over: Over, prior: Prior) -> String {
        self.window("count", "Decisions", over, None, prior)
    }

    /// Adds the frauds, and their share of the decisions.
    fn frauds(&mut self, over: Over, delay: Over, [of_count, of_rate]: [Prior; 2]) {
        let all = Window { of: "count", over, delay, ..self.base.clone() };
        let frauds = self.add(
            "frauds",
            "Known frauds",
            Window { counts_frauds: true, ..all.clone() },
            of_count,
        );
        let known = match delay {
            Some(_) => self.add("known", "Known labels", all, Part),
            None => self.count(over, Part),
        };
        let [length, period] = spell(over);
        self.feature(
            &format!("fraud_rate_{length}"),
            &format!("Share of frauds {period}"),
            &ratio(&frauds, &known),
            of_rate,
        );
    }

    /// Adds a function of the amounts, and the ratio of this amount to it. Returns both.
    fn amount(
        &mut self,
        of: &'static str,
        word: &str,
        [of_window, of_ratio]: [Prior; 2],
    ) -> Option<(String, usize)> {
        let money = self.design.fields[self.design.money?].name.clone();
        let window =
            self.window(of, &format!("{word} {money}"), self.longest, self.design.money, of_window);
        let name = if of == "mean" { "amount_ratio".to_owned() } else { format!("amount_to_{of}") };
        let feature = self.feature(
            &name,
            &format!("The {money} against the {of}"),
            &ratio(&money, &window),
            of_ratio,
        );
        Some((window, feature))
    }

    fn propose_key(&mut self) {
        let pace = self.design.candidates.len();
        self.count(self.lengths[1.min(self.lengths.len() - 1)], Usual);
        let usual = self.amount("mean", "Mean", [Usual; 2]);
        if self.design.unit == Some(self.base.key[0]) {
            self.design.example = Some(usual.as_ref().map_or(pace, |(_, ratio)| *ratio));
        }
        // For a busy key, such as a category, totals mostly grow with the time.
        let of_totals =
            if self.design.fields[self.base.key[0]].is_category() { Possible } else { Usual };
        self.count(None, of_totals);
        self.frauds(None, None, [of_totals, Usual]);
        self.window("since_last", "Seconds since the last decision", self.longest, None, Usual);
        self.window("first_seen", "Seconds since the first decision", None, None, of_totals);
        for (position, over) in self.lengths.clone().into_iter().enumerate() {
            self.count(over, if position == 0 { Usual } else { Possible });
        }
        self.propose_labels();
        if let Some((mean, _)) = usual {
            self.propose_amounts(&mean);
        }
    }

    fn propose_labels(&mut self) {
        let delay = DurationMs((self.design.mature_after.0 + 999) / 1_000 * 1_000);
        // A delay is at most 90 days, and at most a hundred lengths.
        let fits = |over: &Over| {
            over.is_some_and(|it| (1..=(90 * DAY_MS).min(100 * it.0)).contains(&delay.0))
        };
        let delayed: Vec<Over> =
            lengths(self.reach_ms - delay.0).into_iter().filter(fits).collect();
        for (position, over) in delayed.iter().enumerate() {
            self.frauds(
                *over,
                Some(delay),
                [Possible, if position == delayed.len() / 2 { Usual } else { Possible }],
            );
        }
        let frauds = Window {
            of: "since_last",
            over: self.longest,
            counts_frauds: true,
            ..self.base.clone()
        };
        self.add(
            "since_report",
            "Seconds since the last report of a fraud",
            frauds.clone(),
            Possible,
        );
        let Some(&over) = delayed.last() else { return };
        let frauds = Window { over, delay: Some(delay), ..frauds };
        let known = self.add(
            "since_known",
            "Age of the newest known label",
            Window { counts_frauds: false, ..frauds.clone() },
            Part,
        );
        let first = Window { of: "first_seen", ..frauds.clone() };
        self.add("since_first_fraud", "Seconds since the first known fraud", first, Possible);
        let fraud = self.add("since_fraud", "Seconds since the last known fraud", frauds, Possible);
        self.feature(
            "good_for",
            "Seconds without a fraud since the last one",
            &format!("{fraud} - {known}"),
            Possible,
        );
    }

    fn propose_amounts(&mut self, mean: &str) {
        let value = self.design.money;
        let money = self.design.names(value.as_slice()).concat();
        for over in self.lengths.clone().into_iter().rev().skip(1) {
            let [length, period] = spell(over);
            let is_day = over == Some(DurationMs(DAY_MS));
            self.window(
                "sum",
                &format!("Sum of the {money}"),
                over,
                value,
                if is_day { Usual } else { Possible },
            );
            for (of, word) in [("mean", "Mean"), ("max", "Largest")] {
                let short = self.window(of, &format!("{word} {money}"), over, value, Possible);
                let what = format!("{word} {money} {period} against the mean");
                self.feature(
                    &format!("{of}_ratio_{length}"),
                    &what,
                    &ratio(&short, mean),
                    Possible,
                );
            }
        }
        self.window("sum", &format!("Sum of the {money}"), None, value, Possible);
        self.amount("last", "Last", [Possible; 2]);
        self.amount("max", "Largest", [Possible; 2]);
        let spread =
            self.window("stddev", &format!("Spread of the {money}"), self.longest, value, Possible);
        let score = format!("(double({money}) - double({mean})) / {spread}");
        self.feature(
            "amount_z",
            &format!("How unusual the {money} is among those"),
            &score,
            Possible,
        );
    }

    fn propose_category(&mut self) {
        let over = self.lengths[1.min(self.lengths.len() - 1)];
        let prior =
            if self.design.fields[self.base.key[0]].distinct > 20 { Usual } else { Possible };
        let (own, all) = (self.count(over, Part), self.design.by(&[], &[]).count(over, Part));
        self.feature("share", "Share of the traffic", &ratio(&own, &all), prior);
        self.frauds(None, None, [Part, prior]);
        self.amount("mean", "Mean", [Part, Possible]);
    }

    /// Adds what shows an attack from one network or domain: a burst, many units, and earlier frauds.
    fn propose_group(&mut self, unit: Option<usize>, prior: Prior) {
        for (position, over) in self.lengths.clone().into_iter().enumerate() {
            self.count(over, if position == 0 { prior } else { Possible });
        }
        if let Some(unit) = unit {
            let what = format!("Different {}", self.design.fields[unit].name);
            self.window("distinct", &what, self.lengths[0], Some(unit), Possible);
            self.window("distinct", &what, self.longest, Some(unit), Possible);
        }
        self.frauds(None, None, [prior; 2]);
        self.window("since_last", "Seconds since the last decision", self.longest, None, Possible);
        self.window("first_seen", "Seconds since the first decision", None, None, Possible);
    }

    fn propose_other_side(&mut self) {
        // Small numbers may be equal by chance.
        let key = &self.design.fields[self.base.key[0]];
        let prior = if key.given().all(|it| it < 1e5) { Possible } else { Usual };
        self.count(self.lengths[0], Possible);
        self.count(None, prior);
        self.frauds(None, None, [prior, Possible]);
        self.window("since_last", "Seconds since the last decision", self.longest, None, prior);
        self.amount("mean", "Mean", [Possible; 2]);
        self.amount("last", "Last", [Possible, prior]);
    }
}
