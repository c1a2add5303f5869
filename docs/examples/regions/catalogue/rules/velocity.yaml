rule_set: velocity
flow: checkout
rules:
  - id: seventh_payment
    category: fraud
    severity: high
    when: window_count("1h", card) >= 6
    then: { points: 700, outcome: decline, reason: CARD_VELOCITY }
    tests:
      - { windows: { 'window_count("1h", card)': 6 }, expect: { hit: true } }
      - { windows: { 'window_count("1h", card)': 5 }, expect: { hit: false } }
