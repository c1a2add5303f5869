flow: payout
fields:
  merchant: { type: string, need: required }
  amount: { type: decimal, need: required }
windows:
  received_7d:
    of: sum
    over: 7d
    flow: payment
    key: merchant
    source_key: account
    value: amount
    where: outcome == "approve"
rules: [payout]
