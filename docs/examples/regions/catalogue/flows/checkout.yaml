flow: checkout
unit: card
fields:
  card: { type: symbol, need: required }
rules: [velocity]
