label: fraud
description: A chargeback means fraud, unless the shop wins the dispute.
outcomes:
  - { outcome: dispute_won, means: negative }
  - { outcome: chargeback, means: positive }
mature_after: 10s # 90d in real life
silence: negative
