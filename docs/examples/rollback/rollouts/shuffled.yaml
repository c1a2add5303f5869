rollout: shuffled
description: A model that learned from shuffled labels.
flow: checkout
aliases: { risk: shuffled }
# A shadow step would catch it before any customer sees it.
steps:
  - { share: 25 }
