rollout: good
description: A model that also reads the distance. Real steps take hours and thousands of decisions.
flow: checkout
aliases: { risk: good }
steps:
  - { share: 100, shadow: true, samples_min: 200, duration_min: 1s }
  - { share: 1, samples_min: 10, duration_min: 1s }
  - { share: 5, samples_min: 40, duration_min: 1s }
  - { share: 25, samples_min: 300, duration_min: 4s }
  - { share: 50, samples_min: 400, duration_min: 1s }
alpha: 0.001
watch_for: 2s
