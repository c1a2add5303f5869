flow: checkout
description: Card payments of a shop. Today a payment is declined only if all three rules hit.
unit: card
label: fraud
fields:
  card: { type: symbol, need: required, sensitive: true, max_chars: 64 }
  amount: { type: decimal, need: required, min: 0 }
  new_device: { type: bool, need: required }
  abroad: { type: bool, need: required }
rules: [checkout]
score:
  levels: { medium: 300, high: 650, critical: 700 }
