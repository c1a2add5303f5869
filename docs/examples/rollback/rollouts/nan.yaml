rollout: nan
description: A model that returns NaN for amounts above 900.
flow: checkout
aliases: { risk: nan }
steps:
  - { share: 5 }
