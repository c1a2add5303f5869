rollout: slow
description: The good model with half a billion needless multiplications.
flow: checkout
aliases: { risk: slow }
steps:
  - { share: 25 }
