flow: payment
label: fraud
fields:
  card_id: { type: string, need: required, sensitive: true }
  account: { type: string, need: optional }
  amount: { type: decimal, need: required }
  country: { type: symbol, need: optional }
windows:
  declined_1h: { of: count, over: 1h, key: card_id, where: 'outcome == "decline"' }
  chargebacks_90d: { of: count, over: 90d, key: card_id, where: 'label == "positive"' }
rules: [payment]
tests:
  - description: a card that was declined three times is blocked
    input: { card_id: c-1, amount: 5 }
    windows: { declined_1h: 3 }
    expect: { outcome: block }
