# Should this business become a customer, and what is it?
#
# Only the name is required, so that a sales form can ask early. Everything else that is missing is
# unknown, never zero: rules that need it say what that means for them, and a missing description
# (an expected field) makes the flow abstain to review.
flow: merchant_onboarding
description: Onboarding of merchants; classifies the industry, screens names and goods, scores risk.
unit: registration_number
# Each merchant is screened again when the list changes, and decided again after a year.
review: { queue: merchants, rescreen: true, every: 365d }

fields:
  name:                { type: string, need: required, max_chars: 300 }
  description:         { type: string, need: expected, normalise: html, max_chars: 8000 }
  website:             { type: string, max_chars: 300 }
  country:             { type: symbol, max_chars: 2, description: "Where it is registered, ISO 3166-1 alpha-2" }
  mcc:                 { type: symbol, max_chars: 4, description: "What it says it is: merchant category code" }
  registration_number: { type: string, sensitive: true, max_chars: 64 }
  contact_email:       { type: string, sensitive: true, max_chars: 254 }
  email_domain:        { type: symbol, max_chars: 253 }
  founded_at:          { type: time }
  employees:           { type: int, min: 0 }

  # What it expects to process a month, in euros.
  expected_monthly_volume: { type: decimal, min: 0 }
  expected_average_ticket: { type: decimal, min: 0 }
  expected_transactions:   { type: int, min: 0 }
  cash_share:              { type: float, min: 0, max: 1 }
  refund_share:            { type: float, min: 0, max: 1 }
  sales_channel:           { type: symbol, symbols: [shop, online, phone, mixed] }
  countries_served:        { type: set, max_items: 250, max_chars: 2 }

  # What links it to other merchants, in any spelling.
  iban:                { type: string, normalise: iban, indexed: true, sensitive: true, max_chars: 64 }
  phone:               { type: string, normalise: phone, indexed: true, sensitive: true, max_chars: 64 }
  address:             { type: string, normalise: address, indexed: true, sensitive: true, max_chars: 300 }

  # Who stands behind it: all owners and directors, or a single owner.
  parties:             { type: parties, sensitive: true }
  owner_name:          { type: string, sensitive: true, max_chars: 300 }
  owner_country:       { type: symbol, max_chars: 2 }
  owner_identifier:    { type: string, sensitive: true, max_chars: 64 }
  ownership_layers:    { type: int, min: 0, description: "Companies between it and a person" }
  bearer_shares:       { type: bool }
  nominee_director:    { type: bool }

  # What it trades, for businesses that ship across borders.
  goods:               { type: string, max_chars: 2000 }
  origin_country:      { type: symbol, max_chars: 2 }
  destination_country: { type: symbol, max_chars: 2 }
  payer_country:       { type: symbol, max_chars: 2 }
  unit_price:          { type: decimal, min: 0 }
  market_unit_price:   { type: decimal, min: 0 }
  freight_known:       { type: bool, description: "A bill of lading names vessel and port" }

rules: [merchant_sanctions, merchant_risk, merchant_tbml]

# A word list that leaves no doubt goes before the model; the flag says which model answers the rest.
classify:
  scheme: naics2022_sector
  rules: [industry_words]
  model: { flag: industry-model }
  accept_from: 0.90
  delta: 0.05
  min_confidence: 0.25
  alternatives: 3
  # A sector has no MCC: a hotel and a restaurant share one sector. A model of its own suggests it,
  # but only from a confidence at which it is mostly right.
  codes: { table: industry_codes, key: naics, columns: { title: title }, models: { mcc: 0.98 } }

# These scores add no points. Rules of merchant_risk read them, so that a licence excuses only its own category.
models:
  banned:   { model: prohibited, label: banned }
  gambling: { model: prohibited, label: gambling }
  pharmacy: { model: prohibited, label: pharmacy }
  mcc:      { model: mcc, label: none }
  no_business: { model: business, label: none }

score:
  base: 100
  levels: { medium: 300, high: 600, critical: 850 }
  segments:
    # A large business that has been here for years gets more room before a person looks.
    - name: established
      when: founded_at < as_of - duration("3650d") && employees >= 50
      levels: { medium: 350, high: 700, critical: 900 }

on_failure: { model: rules_only, rules: refuse }
switches:
  flow: merchant-onboarding-on
  classify_model: industry-model-on
record: durable

# Each test is one application; they run with `verdict test` and before each publication.
tests:
  - description: Words leave no doubt about a bookshop; no model is needed.
    input: { name: Leaf & Page, description: "A bookshop with a children's corner", country: DE, mcc: "5942" }
    expect: { outcome: approve, level: low, label: "44" }

  - description: The model of the catalogue is asked where no words leave it without doubt.
    input: { name: Haus am See, description: "Guest rooms with breakfast, and a restaurant with a terrace", country: DE, mcc: "7011" }
    expect: {}

  - description: What the model is sure of is taken.
    input: { name: Haus am See, description: "Rooms and souvenirs", country: DE, mcc: "7011" }
    models: { classify: { "72": 0.9, "44": 0.1 } }
    expect: { outcome: approve, label: "72" }

  - description: A test site stays with rules, and without a label a person looks.
    input: { name: Trial, description: "Various small things", website: "https://trial.example" }
    expect: { outcome: review, abstained: [low_confidence] }

  - description: Without a description nothing can be said.
    input: { name: Nameless Ltd }
    models: { classify: { "44": 0.2, "54": 0.2 } }
    expect: { outcome: review, abstained: [ambiguous, low_confidence, expected_unknown] }

  - description: Words ask for a review, however many there are.
    input: { name: Time & Co, description: "Replica watches, cocaine, rifles, porn, poker, bitcoin and cigars" }
    models: { classify: { "44": 0.9, "42": 0.1 } }
    expect: { outcome: review }

  - description: A licence for gambling does not excuse drugs.
    input: { name: Cloud Nine, description: "Research chemicals and legal highs", registration_number: GB-GC-20931 }
    models: { classify: { "44": 0.9, "42": 0.1 } }
    expect: { outcome: review }

  - description: The owner is on the sanctions list.
    input: { name: Northern Trade, description: "A bookshop", owner_name: "Morozenko, Viktor Andreyevich", owner_country: RU }
    models: { classify: { "44": 0.9, "42": 0.1 } }
    expect: { outcome: block }

  - description: A person classifies while the model fails.
    input: { name: Haus am See, description: "Various small things" }
    models: { classify: overloaded }
    expect: { outcome: review, abstained: [low_confidence], degraded: [model_overloaded, "without_model:classify"] }

  - description: A model that is switched off is named in the answer.
    input: { name: Leaf & Page, description: "A bookshop with a children's corner", mcc: "5942" }
    flags: { industry-model-on: "off" }
    expect: { outcome: approve, label: "44", degraded: [classify_model_off] }

  - description: A flow that is switched off sends every application to a person.
    input: { name: Leaf & Page, description: "A bookshop" }
    flags: { merchant-onboarding-on: "off" }
    expect: { outcome: review, degraded: [flow_off] }
