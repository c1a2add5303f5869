flow: payment
unit: account_id
label: fraud
review: { queue: payments }
rules: [baseline, desk]
# SEK has no rate, so reports must keep it apart and say so.
record: { keep_days: 90, reporting_currency: EUR, rates: { USD: 0.92, GBP: 1.17 } }

fields:
  amount: { type: decimal, need: required }
  currency: { type: symbol, need: required, indexed: true }
  account_id: { type: symbol, sensitive: true }
  card_id: { type: symbol, need: required, sensitive: true, indexed: true }
  device_id: { type: symbol, need: required, indexed: true }
  beneficiary_name: { type: string, sensitive: true }
  merchant_id: { type: symbol }
  mcc: { type: symbol }
  basket: { type: string }
  channel: { type: symbol }
  card_country: { type: symbol }
  merchant_country: { type: symbol }
  ip_country: { type: symbol }
  cvv_result: { type: symbol }
  address_result: { type: symbol }
  account_age_days: { type: int }
  device_age_days: { type: int, need: required }
  failed_attempts: { type: int }
  items: { type: int }
  chargebacks: { type: int }
  distance_km: { type: float }

windows:
  device_payments_1h: { of: count, over: 1h, key: device_id }
  account_spend_24h: { of: sum, over: 24h, key: account_id, value: amount }
  card_payments_30d: { of: count, over: 30d, key: card_id }
  card_frauds_90d: { of: count, over: 90d, key: card_id, where: 'label == "positive"' }
