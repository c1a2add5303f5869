# Stolen cards, taken-over accounts, and those who come to cash out.
#
# Windows count the payments of this flow before this one, over sixtieths of their length. A count of
# nothing is 0, but the largest of nothing is unknown: no rule below mistakes a new card for a calm one.
rule_set: payment_fraud
flow: payment
description: Velocity, geography, device, account and amounts.
rules:
  # --- known bad, known good ----------------------------------------------------------------------
  - id: stolen_card
    description: The card was reported lost or stolen.
    category: fraud
    severity: critical
    when: listed("stolen_cards", card_id)
    then: { points: 800, outcome: block, reason: STOLEN_CARD }
    tests:
      - { given: { card_id: TOK_STOLEN_0002 }, expect: { hit: true, outcome: block } }
      - description: It was found again in January.
        given: { card_id: tok_stolen_0003 }
        as_of: 2026-01-15T00:00:00Z
        expect: { hit: false }

  - id: blocked_device
    description: The device was used for fraud before.
    category: fraud
    severity: high
    when: listed("blocked_devices", device_id)
    then: { points: 400, outcome: decline, reason: BLOCKED_DEVICE }
    tests:
      - { given: { device_id: dev-farm-17 }, expect: { hit: true, outcome: decline } }
      - { given: { device_id: dev-farm-170 }, expect: { hit: false } }

  - id: risky_bin
    description: Cards of this issuer are often used for fraud.
    category: fraud
    severity: medium
    when: listed("high_risk_bins", bin)
    then: { points: 120, reason: HIGH_RISK_BIN }
    tests:
      - { given: { bin: "49990000" }, expect: { hit: true } }
      - { given: { bin: "40011122" }, expect: { hit: false } }

  - id: trusted_merchant
    description: We have audited this merchant.
    # An allow suppresses a decline, never a block or sanctions.
    category: fraud
    severity: low
    when: listed("trusted_merchants", merchant_id)
    then: { points: -100, allow: true, reason: TRUSTED_MERCHANT }
    tests:
      - { given: { merchant_id: m-rail-07 }, expect: { hit: true, points: -100 } }
      - { given: { merchant_id: m-gym-55 }, expect: { hit: false } }

  - id: regular_payment
    description: This is a recurring payment of an account in good standing.
    category: fraud
    severity: low
    when: channel == "recurring" && chargebacks == 0 && account_age_days > 90
    then: { cap: 250, reason: REGULAR_PAYMENT }
    tests:
      - { given: { channel: recurring, chargebacks: 0, account_age_days: 91 }, expect: { hit: true } }
      - { given: { channel: recurring, chargebacks: 0, account_age_days: 90 }, expect: { hit: false } }

  # --- tables -------------------------------------------------------------------------------------
  - id: amount_band
    description: The size of the payment affects the risk.
    category: high_risk
    severity: medium
    table: { name: payment_bands, hit_policy: unique }
    then: {}
    tests:
      - { given: { amount: "29.99" }, expect: { points: -20 } }
      - { given: { amount: 30, channel: online }, expect: { points: 0 } }
      - { given: { amount: 1000, channel: online }, expect: { points: 100, reasons: [LARGE_REMOTE_AMOUNT] } }
      - { given: { amount: 9000 }, expect: { points: 180 } }

  - id: verification
    description: The checks of the security code and the billing address affect the risk.
    category: fraud
    severity: medium
    table: { name: verification_results, hit_policy: unique }
    then: {}
    tests:
      - { given: { cvv_result: mismatch }, expect: { points: 160, reasons: [CVV_MISMATCH] } }
      - { given: { cvv_result: mismatch, strong_authentication: true }, expect: { points: -80 } }
      - { given: { cvv_result: match, address_result: none }, expect: { points: 70 } }

  # --- velocity -----------------------------------------------------------------------------------
  - id: card_fast
    description: The card was used many times in the last hour.
    category: fraud
    severity: high
    when: window_count("1h", card_id) >= 6
    then: { points: 200, outcome: challenge, reason: CARD_VELOCITY }
    tests:
      - { windows: { 'window_count("1h", card_id)': 6 }, expect: { hit: true } }
      - { windows: { 'window_count("1h", card_id)': 5 }, expect: { hit: false } }

  - id: card_busy_day
    description: The card was used many times in the last 24 hours.
    category: fraud
    severity: medium
    when: window_count("24h", card_id) >= 25
    then: { points: 150, reason: CARD_VELOCITY }
    tests:
      - { windows: { 'window_count("24h", card_id)': 25 }, expect: { hit: true } }
      - { windows: { 'window_count("24h", card_id)': 24 }, expect: { hit: false } }

  - id: card_day_sum
    description: The card's payments in the last 24 hours add up to a large amount.
    category: fraud
    severity: high
    when: window_sum("24h", card_id, amount) + amount > 5000
    then: { points: 180, outcome: challenge, reason: CARD_DAILY_SUM }
    tests:
      - { given: { amount: 1001 }, windows: { 'window_sum("24h", card_id, amount)': "4000" }, expect: { hit: true } }
      - { given: { amount: 1000 }, windows: { 'window_sum("24h", card_id, amount)': "4000" }, expect: { hit: false } }

  - id: amount_out_of_habit
    description: The amount is much higher than usual for this card.
    category: fraud
    severity: medium
    when: amount > window_mean("30d", card_id, amount) * 5 && amount > 200
    then: { points: 110, reason: AMOUNT_OUT_OF_HABIT }
    tests:
      - { given: { amount: 251 }, windows: { 'window_mean("30d", card_id, amount)': "50" }, expect: { hit: true } }
      - { given: { amount: 250 }, windows: { 'window_mean("30d", card_id, amount)': "50" }, expect: { hit: false } }
      - description: A card without a past has no habits.
        given: { amount: 251 }
        expect: { unknown: true }

  - id: amount_beyond_record
    description: The amount is much higher than any recent payment with this card.
    category: fraud
    severity: medium
    when: amount > window_max("30d", card_id, amount) * 3 && window_count("30d", card_id) >= 5
    then: { points: 90, reason: AMOUNT_RECORD }
    tests:
      - given: { amount: 301 }
        windows: { 'window_max("30d", card_id, amount)': "100", 'window_count("30d", card_id)': 5 }
        expect: { hit: true }
      - given: { amount: 301 }
        windows: { 'window_max("30d", card_id, amount)': "100", 'window_count("30d", card_id)': 4 }
        expect: { hit: false }

  - id: card_testing
    description: The card made several very small payments in the last hour.
    category: fraud
    severity: high
    when: window_count("1h", card_id) >= 3 && window_max("1h", card_id, amount) < 5
    then: { points: 250, outcome: review, reason: CARD_TESTING }
    tests:
      - windows: { 'window_count("1h", card_id)': 3, 'window_max("1h", card_id, amount)': "4.99" }
        expect: { hit: true }
      - windows: { 'window_count("1h", card_id)': 3, 'window_max("1h", card_id, amount)': "5" }
        expect: { hit: false }

  - id: probe_then_large
    description: This large payment follows a very small one with the same card.
    category: fraud
    severity: high
    when: window_min("24h", card_id, amount) < 2 && amount > 500
    then: { points: 170, reason: PROBE_THEN_LARGE }
    tests:
      - { given: { amount: 501 }, windows: { 'window_min("24h", card_id, amount)': "1" }, expect: { hit: true } }
      - { given: { amount: 501 }, windows: { 'window_min("24h", card_id, amount)': "2" }, expect: { hit: false } }

  - id: card_many_merchants
    description: The card was used at many merchants in the last 24 hours.
    category: fraud
    severity: medium
    when: window_distinct("24h", card_id, merchant_id) >= 8
    then: { points: 140, reason: MANY_MERCHANTS }
    tests:
      - { windows: { 'window_distinct("24h", card_id, merchant_id)': 8 }, expect: { hit: true } }
      - { windows: { 'window_distinct("24h", card_id, merchant_id)': 7 }, expect: { hit: false } }

  - id: device_many_cards
    description: The device was used with several cards in the last 24 hours.
    category: fraud
    severity: high
    when: window_distinct("24h", device_id, card_id) >= 4
    then: { points: 260, outcome: review, reason: DEVICE_MANY_CARDS }
    tests:
      - { windows: { 'window_distinct("24h", device_id, card_id)': 4 }, expect: { hit: true } }
      - { windows: { 'window_distinct("24h", device_id, card_id)': 3 }, expect: { hit: false } }

  - id: account_many_countries
    description: The account was used from several countries in the last 24 hours.
    category: fraud
    severity: high
    when: window_distinct("24h", account_id, ip_country) >= 3
    then: { points: 180, outcome: challenge, reason: MANY_COUNTRIES }
    tests:
      - { windows: { 'window_distinct("24h", account_id, ip_country)': 3 }, expect: { hit: true } }
      - { windows: { 'window_distinct("24h", account_id, ip_country)': 2 }, expect: { hit: false } }

  - id: structuring
    description: Many smaller payments in the last week add up to a large amount.
    category: tbml
    severity: high
    when: >-
      window_sum("7d", account_id, amount) + amount > 9000 && amount < 1000
      && window_count("7d", account_id) >= 10
    then: { points: 200, outcome: review, reason: STRUCTURING }
    tests:
      - given: { amount: 990 }
        windows: { 'window_sum("7d", account_id, amount)': "9500", 'window_count("7d", account_id)': 10 }
        expect: { hit: true }
      - given: { amount: 990 }
        windows: { 'window_sum("7d", account_id, amount)': "9500", 'window_count("7d", account_id)': 9 }
        expect: { hit: false }

  # --- geography ----------------------------------------------------------------------------------
  - id: impossible_travel
    description: The card was used in a distant place within the last hour.
    category: fraud
    severity: high
    when: channel == "present" && distance_km > 1000 && window_count("1h", card_id) >= 1
    then: { points: 300, outcome: decline, reason: IMPOSSIBLE_TRAVEL }
    tests:
      - given: { channel: present, distance_km: 1500 }
        windows: { 'window_count("1h", card_id)': 1 }
        expect: { hit: true }
      - given: { channel: present, distance_km: 1500 }
        windows: { 'window_count("1h", card_id)': 0 }
        expect: { hit: false }

  - id: buyer_elsewhere
    description: The payment was made from outside the card's country.
    category: fraud
    severity: low
    when: ip_country != card_country
    then: { points: 60, reason: BUYER_ELSEWHERE }
    tests:
      - { given: { ip_country: FR, card_country: DE }, expect: { hit: true } }
      - { given: { ip_country: DE, card_country: DE }, expect: { hit: false } }

  - id: buyer_on_another_continent
    description: The payment was made from a region far from the card's country.
    category: fraud
    severity: medium
    when: lookup("countries", "region", ip_country) != lookup("countries", "region", card_country)
    then: { points: 110, reason: BUYER_FAR_AWAY }
    tests:
      - { given: { ip_country: NG, card_country: DE }, expect: { hit: true } }
      - { given: { ip_country: FR, card_country: DE }, expect: { hit: false } }
      - description: A country that the table does not know is unknown.
        given: { ip_country: QQ, card_country: DE }
        expect: { unknown: true }

  - id: delivered_elsewhere
    description: The delivery address is outside the card's country.
    category: fraud
    severity: medium
    when: shipping_country != card_country && amount > 300 && channel == "online"
    then: { points: 90, reason: DELIVERED_ELSEWHERE }
    tests:
      - { given: { shipping_country: PL, card_country: GB, amount: 301, channel: online }, expect: { hit: true } }
      - { given: { shipping_country: PL, card_country: GB, amount: 300, channel: online }, expect: { hit: false } }

  - id: risky_issuer_country
    description: The card was issued in a high-risk country.
    category: high_risk
    severity: medium
    when: listed("high_risk_countries", card_country)
    then: { points: 120, reason: HIGH_RISK_COUNTRY }
    tests:
      - { given: { card_country: SO }, expect: { hit: true } }
      - { given: { card_country: SI }, expect: { hit: false } }

  - id: foreign_currency_at_home
    description: The currency is not that of the country of the card and the merchant.
    category: fraud
    severity: low
    when: merchant_country == card_country && lookup("countries", "currency", card_country) != currency
    then: { points: 50, reason: ODD_CURRENCY }
    tests:
      - { given: { merchant_country: SE, card_country: SE, currency: USD }, expect: { hit: true } }
      - { given: { merchant_country: SE, card_country: SE, currency: SEK }, expect: { hit: false } }

  # --- device and account -------------------------------------------------------------------------
  - id: emulator
    description: The payment came from an emulated device.
    category: fraud
    severity: high
    when: emulator
    then: { points: 180, reason: EMULATOR }
    tests:
      - { given: { emulator: true }, expect: { hit: true } }
      - { given: { emulator: false }, expect: { hit: false } }

  - id: hidden_new_device
    description: The payment came from a new device through an anonymous network.
    category: fraud
    severity: medium
    when: anonymous_network && device_age_days < 1
    then: { points: 130, reason: HIDDEN_NEW_DEVICE }
    tests:
      - { given: { anonymous_network: true, device_age_days: 0 }, expect: { hit: true } }
      - { given: { anonymous_network: true, device_age_days: 1 }, expect: { hit: false } }

  - id: new_account_large
    description: The amount is large for an account that is less than a week old.
    category: fraud
    severity: medium
    when: account_age_days < 7 && amount > 500
    then: { points: 140, reason: NEW_ACCOUNT_LARGE }
    tests:
      - { given: { account_age_days: 6, amount: 501 }, expect: { hit: true } }
      - { given: { account_age_days: 7, amount: 501 }, expect: { hit: false } }

  - id: account_takeover
    description: The password was changed recently, and the device is new.
    category: fraud
    severity: high
    when: password_age_hours < 24 && device_age_days < 1 && amount > 300
    unknown: no_match
    then: { points: 220, outcome: challenge, reason: ACCOUNT_TAKEOVER }
    tests:
      - { given: { password_age_hours: 2, device_age_days: 0, amount: 400 }, expect: { hit: true, outcome: challenge } }
      - { given: { password_age_hours: 2, device_age_days: 30, amount: 400 }, expect: { hit: false } }

  - id: disposable_email
    description: The email address belongs to a temporary email service.
    category: fraud
    severity: medium
    when: listed("disposable_email_domains", email_domain)
    then: { points: 140, reason: DISPOSABLE_EMAIL }
    tests:
      - { given: { email_domain: tempmail.example }, expect: { hit: true } }
      - { given: { email_domain: example.org }, expect: { hit: false } }

  - id: many_failures
    description: Several payment attempts were declined in the last hour.
    category: fraud
    severity: high
    when: failed_attempts >= 3
    then: { points: 170, outcome: challenge, reason: FAILED_ATTEMPTS }
    tests:
      - { given: { failed_attempts: 3 }, expect: { hit: true } }
      - { given: { failed_attempts: 2 }, expect: { hit: false } }

  - id: chargebacks
    description: The account has had several chargebacks.
    category: fraud
    severity: high
    when: chargebacks >= 2
    then: { floor: 560, points: 150, reason: CHARGEBACKS }
    tests:
      - { given: { chargebacks: 2 }, expect: { hit: true, points: 150 } }
      - { given: { chargebacks: 1 }, expect: { hit: false } }

  # --- what is bought -------------------------------------------------------------------------------
  - id: gift_cards
    description: The purchase is large and includes gift cards or vouchers.
    category: fraud
    severity: medium
    when: basket.matches(r"(?i)\b(gift ?cards?|vouchers?|top-?ups?)\b") && amount > 200
    then: { points: 120, reason: GIFT_CARDS }
    tests:
      - { given: { basket: "Giftcard 100 x 3", amount: 300 }, expect: { hit: true } }
      - { given: { basket: "Gift wrapped toaster", amount: 300 }, expect: { hit: false } }

  - id: like_cash
    description: The purchase is large and is easily turned into cash.
    category: high_risk
    severity: medium
    when: listed("cashlike_mccs", mcc) && amount > 500
    then: { points: 110, reason: LIKE_CASH }
    tests:
      - { given: { mcc: "6051", amount: 501 }, expect: { hit: true } }
      - { given: { mcc: "5411", amount: 501 }, expect: { hit: false } }

  - id: drugs_in_basket
    description: The purchase or its reference mentions illegal drugs.
    category: illegal
    severity: critical
    when: keywords("illegal_drugs", basket) || keywords("illegal_drugs", reference)
    then: { points: 500, outcome: block, reason: KW_DRUGS }
    tests:
      - { given: { basket: "legal highs, 5 g" }, expect: { hit: true } }
      - { given: { basket: "coca cola", reference: "party" }, expect: { hit: false } }

  - id: unlicensed_bet
    description: We cannot accept bets from this country.
    category: prohibited
    severity: high
    when: mcc == "7995" && ip_country in ["US", "CN", "TR", "AE"]
    then: { points: 300, outcome: decline, reason: BET_NOT_ALLOWED }
    tests:
      - { given: { mcc: "7995", ip_country: US }, expect: { hit: true } }
      - { given: { mcc: "7995", ip_country: GB }, expect: { hit: false } }

  - id: sweetheart_transfer
    description: The payment reference resembles those of romance scams.
    category: fraud
    severity: medium
    when: keywords("romance_words", reference) && has(beneficiary_name)
    then: { points: 150, outcome: challenge, reason: ROMANCE_SCAM }
    tests:
      - { given: { reference: "visa fees my dear", beneficiary_name: "J. Stone" }, expect: { hit: true } }
      - { given: { reference: "rent May", beneficiary_name: "J. Stone" }, expect: { hit: false } }

  - id: redirected_invoice
    description: The payment reference suggests a changed bank account or pressure to pay.
    category: fraud
    severity: high
    when: keywords("payment_pressure_words", reference) && amount > 1000
    then: { points: 180, outcome: review, reason: REDIRECTED_INVOICE }
    tests:
      - { given: { reference: "inv 88, bank details have changed", amount: 4200 }, expect: { hit: true } }
      - { given: { reference: "inv 88", amount: 4200 }, expect: { hit: false } }

  - id: large_at_night
    description: This large payment was made at night.
    # On trial: the flag gives it to half of the accounts.
    category: fraud
    severity: low
    flag: rule-night-payments-on
    when: as_of.getHours() < 5 && amount > 1000
    then: { points: 60, reason: LARGE_AT_NIGHT }
    tests:
      - { given: { amount: 1001 }, as_of: 2026-03-01T03:00:00Z, expect: { hit: true } }
      - { given: { amount: 1001 }, as_of: 2026-03-01T05:00:00Z, expect: { hit: false } }

  # --- with the models ------------------------------------------------------------------------------
  - id: model_is_sure
    description: The payment closely resembles earlier fraudulent payments.
    category: fraud
    severity: high
    when: scores.risk >= 0.90
    then: { floor: 560, outcome: review, reason: MODEL_SURE }
    tests:
      - { facts: { scores.risk: 0.9 }, expect: { hit: true, outcome: review } }
      - { facts: { scores.risk: 0.89 }, expect: { hit: false } }
      - { expect: { unknown: true } }

  - id: unusual_and_new
    description: The payment is unusual, and the account is less than 30 days old.
    category: fraud
    severity: medium
    when: scores.anomaly >= 0.70 && account_age_days < 30
    then: { points: 130, reason: UNUSUAL_PAYMENT }
    tests:
      - { given: { account_age_days: 3 }, facts: { scores.anomaly: 0.75 }, expect: { hit: true } }
      - { given: { account_age_days: 30 }, facts: { scores.anomaly: 0.75 }, expect: { hit: false } }
