rule_set: payout
flow: payout
rules:
  - id: more_than_received
    when: amount > windows.received_7d
    then: { outcome: review }
