# ledger.py has these rules and those of desk.yaml in Python.
rule_set: baseline
flow: payment
rules:
  - id: card_testing
    when: windows.device_payments_1h >= 4
    then: { outcome: decline }
  - id: earlier_fraud
    when: windows.card_frauds_90d >= 1 && amount > 100
    then: { outcome: decline }
  - id: first_payment
    when: windows.card_payments_30d == 0 && amount > 300
    then: { outcome: challenge }
