rule_set: checkout
flow: checkout
rules:
  - id: new_device
    when: new_device
    then: { points: 300, reason: NEW_DEVICE }
    tests: [{ given: { new_device: true }, expect: { hit: true } }]
  - id: abroad
    when: abroad
    then: { points: 250, reason: ABROAD }
    tests: [{ given: { abroad: true }, expect: { hit: true } }]
  - id: large
    when: amount > 400
    then: { points: 150, reason: LARGE }
    tests: [{ given: { amount: 401 }, expect: { hit: true } }]
