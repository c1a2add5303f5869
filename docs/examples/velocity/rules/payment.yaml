rule_set: payment
flow: payment
rules:
  - id: over_limit
    when: amount > 5000
    then: { outcome: decline }
  - id: declined_tries
    when: windows.declined_1h >= 3
    then: { outcome: block }
  - id: chargebacks
    when: windows.chargebacks_90d >= 2
    then: { outcome: review }
    tests:
      - windows: { chargebacks_90d: 2 }
        expect: { hit: true }
  - id: other_country
    when: window_last("30d", card_id, country) != country
    then: { outcome: challenge }
    tests:
      - given: { country: BR }
        windows: { 'window_last("30d", card_id, country)': DE }
        expect: { hit: true }
