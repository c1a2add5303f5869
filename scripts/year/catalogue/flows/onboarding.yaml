flow: onboarding
unit: merchant
review: { queue: merchants, rescreen: true }
rules: [onboarding]
record: durable

fields:
  merchant: { type: string, need: required }
  volume: { type: int, need: required }
  parties: { type: parties, sensitive: true }
  iban: { type: string, normalise: iban, indexed: true, sensitive: true }
