# The weekly apply changes the limit of daily_spend. ledger.py has the same rules in Python.
rule_set: baseline
flow: payment
rules:
  - id: card_testing
    when: windows.device_payments_1h >= 4
    then: { outcome: decline }
  - id: earlier_fraud
    when: windows.card_frauds_90d >= 1 && amount > 100
    then: { outcome: decline }
  - id: daily_spend
    when: has(account_id) && windows.account_spend_24h + amount > 900
    then: { outcome: review }
  - id: first_payment
    when: windows.card_payments_30d == 0 && amount > 300
    then: { outcome: challenge }
