rollout: domestic
description: A model that is better at home and worse abroad, so that the total hides the harm.
flow: checkout
aliases: { risk: domestic }
segments:
  home: { "==": [{ var: abroad }, 0] }
  abroad: { "==": [{ var: abroad }, 1] }
rollback: { strategy: segment }
steps:
  - { share: 50 }
