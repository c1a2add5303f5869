label: fraud
outcomes:
  - { outcome: chargeback, means: positive }
stops:
  - { outcome: three_ds, values: [failed] }
# Shorter than the retention, so that the ledger sees silence turn into labels.
mature_after: 60d
