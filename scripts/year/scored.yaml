# `verdict train --learning` adds the model, its thresholds and the learning object.
flow: scored
review: { queue: none }
description: The firm's payments, decided by a model alone. Release 0.
unit: card_id
label: disputed
record: { keep_days: 180, amount: amount }
# Explanations would take most of the time of a decision.
principal_reasons: { count: 0 }

fields:
  card_id: { type: symbol, sensitive: true }
  account_id: { type: symbol, sensitive: true }
  device_id: { type: symbol }
  amount: { type: decimal, unit: money }
  channel: { type: symbol }
  mcc: { type: symbol }
  cvv_result: { type: symbol }
  device_age_days: { type: int }
  failed_attempts: { type: int }
  distance_km: { type: float }

windows:
  payments_of_device: { of: count, over: 1h, key: device_id }
  payments_of_account: { of: count, over: 3h, key: account_id }
