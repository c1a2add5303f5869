rollout: calls-2
description: An equal model. It is still under its guardrails when the inputs begin to drift.
flow: campaign
aliases: { response: calls-2 }
steps:
  - { share: 50 }
watch_for: 1d
