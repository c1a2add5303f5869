label: fraud
outcomes:
  - { outcome: chargeback, means: positive }
mature_after: 60d
