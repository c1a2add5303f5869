label: subscribed
mature_after: 0s
silence: unknown
outcomes:
  - { outcome: subscribed, values: ["yes"], means: positive }
  - { outcome: subscribed, values: ["no"], means: negative }
