# May this card payment go through?
#
# Velocity is counted per card, account and device; a retry with the same request_id is not counted
# twice. The model is read beside the rules: its probability becomes points and the fact scores.risk.
flow: payment
description: Authorisation of payments by card or account; velocity, geography, device, fraud model.
unit: account_id

# Amounts are in euros. The description of a field that the model reads is the text of its reason.
fields:
  amount:              { type: decimal, need: required, min: 0, description: "The amount of the payment" }
  currency:            { type: symbol, need: required, max_chars: 3, description: "The currency of the payment" }
  account_id:          { type: symbol, sensitive: true, max_chars: 64 }
  card_id:             { type: symbol, sensitive: true, max_chars: 64 }   # a token, never the number
  bin:                 { type: symbol, max_chars: 8 }
  merchant_id:         { type: symbol, max_chars: 64 }
  mcc:                 { type: symbol, max_chars: 4, description: "The merchant's category" }
  basket:              { type: string, max_chars: 500, description: "The goods in the purchase" }

  # Where everybody is.
  card_country:        { type: symbol, max_chars: 2, description: "The country in which the card was issued" }
  merchant_country:    { type: symbol, max_chars: 2, description: "The merchant's country" }
  ip_country:          { type: symbol, max_chars: 2, description: "The country from which the payment was made" }
  shipping_country:    { type: symbol, max_chars: 2 }
  distance_km:         { type: float, min: 0, description: "The distance from the card's last payment" }

  # The device and the person.
  device_id:           { type: symbol, max_chars: 64 }
  device_age_days:     { type: int, min: 0, description: "The time since the device was first used" }
  emulator:            { type: bool }
  anonymous_network:   { type: bool, description: "The use of a VPN or another anonymous network" }
  email_domain:        { type: symbol, max_chars: 253 }
  account_age_days:    { type: int, min: 0, description: "The age of the account" }
  password_age_hours:  { type: int, min: 0 }
  failed_attempts:     { type: int, min: 0, description: "The number of declined attempts in the last hour" }
  items:               { type: int, min: 0, description: "The number of items in the purchase" }
  channel:             { type: symbol, symbols: [present, online, phone, recurring], description: "The way in which the payment was made" }
  cvv_result:          { type: symbol, symbols: [match, mismatch, absent], description: "The check of the card's security code" }
  address_result:      { type: symbol, symbols: [full, postcode, none, unavailable], description: "The check of the billing address" }
  strong_authentication: { type: bool }
  chargebacks:         { type: int, min: 0, description: "The number of the account's earlier chargebacks" }

  # Transfers.
  beneficiary_name:    { type: string, sensitive: true, max_chars: 300 }
  beneficiary_country: { type: symbol, max_chars: 2 }
  reference:           { type: string, max_chars: 140 }

rules: [payment_sanctions, payment_fraud]

models:
  risk:
    model: { flag: risk-model }
    label: fraud
    points_per_logit: 60
    offset: -2.0        # a fraud probability of 12 % gives no points
    points_max: 300
    reason: MODEL_RISK
  anomaly:
    model: payment-anomaly   # a fact for rules only: scores.anomaly

score:
  base: 100
  levels: { medium: 300, high: 550, critical: 800 }
  outcomes: { low: approve, medium: challenge, high: review, critical: decline }
  segments:
    # A card that is there with its chip is hard to steal from afar.
    - name: present
      when: channel == "present"
      levels: { medium: 450, high: 700, critical: 900 }

# Payments cannot wait for a person because a model is away: rules go on alone.
on_failure: { model: rules_only, rules: review }
abstain: { outcome: challenge, out_of_distribution: false }
switches:
  flow: payment-on
  models: payment-models-on
record: async
cost_units_max: 1000000

# Each test is one payment. What a test does not say (flags, models) is what the catalogue says; a window
# that is not named has counted nothing. They run with `verdict test` and before each publication.
tests:
  - description: Groceries with the chip, at home.
    input: { amount: 25, currency: EUR, channel: present, card_country: DE, merchant_country: DE, card_id: tok_1, account_id: acc-1, mcc: "5411", basket: groceries, account_age_days: 900, device_age_days: 400, failed_attempts: 0, items: 4, chargebacks: 0, distance_km: 3 }
    models: { scores.risk: 0.02, payment-anomaly: 0.4 }
    expect: { outcome: approve, level: low, reasons: [SMALL_AMOUNT, MODEL_RISK] }

  - description: The same with the models of the catalogue.
    input: { amount: 25, currency: EUR, channel: present, card_country: DE, merchant_country: DE, card_id: tok_1, account_id: acc-1, mcc: "5411", basket: groceries, account_age_days: 900, device_age_days: 400, failed_attempts: 0, items: 4, chargebacks: 0, distance_km: 3 }
    expect: { outcome: approve }

  - description: The seventh payment of a card within an hour.
    input: { amount: 60, currency: EUR, channel: present, card_country: DE, merchant_country: DE, card_id: tok_2, account_id: acc-2 }
    windows: { 'window_count("1h", card_id)': 6 }
    models: { scores.risk: 0.1, payment-anomaly: 0.4 }
    expect: { outcome: challenge }

  - description: The fraud model is sure.
    input: { amount: 60, currency: EUR, channel: online, card_country: DE, ip_country: DE, card_id: tok_3, account_id: acc-3 }
    models: { scores.risk: 0.97, payment-anomaly: 0.4 }
    expect: { outcome: review, level: high }

  - description: A device that was used for fraud before.
    input: { amount: 60, currency: EUR, channel: online, card_country: DE, ip_country: DE, card_id: tok_4, account_id: acc-4, device_id: dev-farm-17 }
    models: { scores.risk: 0.12, payment-anomaly: 0.4 }
    expect: { outcome: decline, level: medium }

  - description: A card that was reported stolen; no model is needed.
    input: { amount: 60, currency: EUR, channel: online, card_id: TOK_STOLEN_0001, account_id: acc-5 }
    models: { scores.risk: 0.12, payment-anomaly: 0.4 }
    expect: { outcome: block }

  - description: An audited merchant's payment from a blocked device is not declined.
    input: { amount: 60, currency: EUR, channel: online, card_id: tok_6, account_id: acc-6, device_id: dev-farm-17, merchant_id: m-rail-07 }
    models: { scores.risk: 0.12, payment-anomaly: 0.4 }
    expect: { outcome: challenge, level: medium }

  - description: A subscription asks no fraud model.
    input: { amount: 60, currency: EUR, channel: recurring, card_id: tok_7, account_id: acc-7, chargebacks: 0, account_age_days: 200 }
    models: { payment-anomaly: 0.4 }
    expect: { outcome: approve, level: low }

  - description: With the anomaly forest in shadow, the answer is the same.
    input: { amount: 60, currency: EUR, channel: online, card_id: tok_8, account_id: acc-8 }
    flags: { risk-model: v1-shadowed }
    models: { scores.risk: 0.12, payment-anomaly: 0.4 }
    expect: { outcome: approve, level: low }

  - description: An unusual payment of a new account.
    input: { amount: 60, currency: EUR, channel: online, card_id: tok_9, account_id: acc-9, account_age_days: 3 }
    models: { scores.risk: 0.12, payment-anomaly: 0.8 }
    expect: { outcome: approve }

  - description: Rules go on alone when the fraud model does not answer.
    input: { amount: 60, currency: EUR, channel: online, card_id: tok_10, account_id: acc-10 }
    models: { scores.risk: timed_out, payment-anomaly: 0.4 }
    expect: { outcome: approve, degraded: [model_timed_out, "without_model:scores.risk"] }

  - description: Models that are switched off are named in the answer.
    input: { amount: 60, currency: EUR, channel: online, card_id: tok_11, account_id: acc-11 }
    flags: { payment-models-on: "off" }
    expect: { outcome: approve, degraded: [models_off] }

  - description: A flow that is switched off sends everybody to the second factor.
    input: { amount: 60, currency: EUR, card_id: tok_12, account_id: acc-12 }
    flags: { payment-on: "off" }
    expect: { outcome: challenge, degraded: [flow_off] }
