flow: campaign
description: Calls of a bank. The model behind the alias `response` predicts who subscribes.
unit: client
label: subscribed
fields:
  client: { type: symbol, need: required, max_chars: 16 }
  age: { type: int, need: required }
  job: { type: symbol, max_chars: 32, need: required }
  marital: { type: symbol, max_chars: 32, need: required }
  education: { type: symbol, max_chars: 32, need: required }
  default: { type: symbol, max_chars: 32, need: required }
  housing: { type: symbol, max_chars: 32, need: required }
  loan: { type: symbol, max_chars: 32, need: required }
  contact: { type: symbol, max_chars: 32, need: required }
  month: { type: symbol, max_chars: 32, need: required }
  day_of_week: { type: symbol, max_chars: 32, need: required }
  campaign: { type: int, need: required }
  pdays: { type: int, need: required }
  previous: { type: int, need: required }
  poutcome: { type: symbol, max_chars: 32, need: required }
  emp_var_rate: { type: float, need: required }
  cons_price_idx: { type: float, need: required }
  cons_conf_idx: { type: float, need: required }
  euribor3m: { type: float, need: required }
  nr_employed: { type: float, need: required }
models:
  response: { model: response, label: "yes", points_per_logit: 100, points_max: 500, reason: RESPONSE }
score:
  base: 500
  levels: { medium: 300, high: 500, critical: 650 }
