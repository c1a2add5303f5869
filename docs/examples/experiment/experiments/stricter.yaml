experiment: stricter
description: Decline every payment from a new device abroad, whatever its amount.
flow: checkout
arms:
  - { name: control, weight: 50 }
  - { name: strict, weight: 50, levels: { medium: 300, high: 500, critical: 550 } }
metrics: [fraud_rate, fraud_loss]
guardrails:
  - { metric: approval_rate, margin: 0.05 } # lose at most 5 points of approvals
segments:
  abroad: { var: abroad }
analysis: { method: always_valid, baseline: 0.02, effect: 0.012 }
