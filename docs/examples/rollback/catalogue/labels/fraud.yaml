label: fraud
description: Every payment is reviewed at once. Real labels take days.
mature_after: 0s
silence: unknown
outcomes:
  - { outcome: review, values: [fraud], means: positive }
  - { outcome: review, values: [good], means: negative }
