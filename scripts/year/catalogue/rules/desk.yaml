# Git changes the limit of daily_spend, and analysts that of new_device. Nobody exports their edits.
rule_set: desk
flow: payment
rules:
  - id: sanctioned
    when: has(beneficiary_name) && name_match("sanctions", beneficiary_name) >= 0.95
    then: { outcome: block }
  - id: blocked_device
    when: listed("blocked_devices", device_id) || listed("stolen_cards", card_id)
    then: { outcome: block }
  - id: daily_spend
    when: has(account_id) && windows.account_spend_24h + amount > 900
    then: { outcome: review }
  - id: new_device
    when: device_age_days < 7 && amount > 250
    then: { outcome: review }
