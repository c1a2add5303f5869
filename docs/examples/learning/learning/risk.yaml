learning: risk
description: Follows the fraud of the shop. Real steps take hours and thousands of decisions.
flow: checkout
triggers: [performance]
method: warm_start
data: { recent_rows: 3000, replay: 0.2 }
budget: { jobs_per_day: 8, promotions_per_day: 2, time: 10m }
gates: { slices: [abroad] }
approvers: [operator]
rollout:
  steps:
    - { share: 100, shadow: true, samples_min: 300, duration_min: 1s }
    - { share: 25, samples_min: 200, duration_min: 1s }
    - { share: 50, samples_min: 400, duration_min: 1s }
  guardrails: [{ measure: brier }, { measure: error_rate, tolerance: 0.05 }]
  without_guardrails: [latency, missed_rate, lost_declines, decline_rate, review_rate] # too few decisions
  alpha: 0.001
  watch_for: 1s
