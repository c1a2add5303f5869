flow: checkout
description: Card payments of a shop. The model behind the alias `risk` decides.
unit: card
label: fraud
training: { retrain_on_erasure: true }
fields:
  card: { type: symbol, need: required, max_chars: 64 }
  amount: { type: int, need: required }
  distance: { type: int, need: required }
  abroad: { type: int, need: required }
models:
  risk: { model: risk, label: fraud, points_per_logit: 100, points_max: 500, reason: MODEL_RISK }
score:
  base: 500
  levels: { medium: 300, high: 500, critical: 650 }
# The story sends payments in batches, which would use up the time for explanations.
principal_reasons: { count: 0 }
