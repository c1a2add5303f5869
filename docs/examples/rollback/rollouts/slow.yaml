rollout: slow
description: The good model with a billion needless multiplications.
flow: checkout
aliases: { risk: slow }
steps:
  - { share: 25 }
