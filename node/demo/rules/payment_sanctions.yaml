# Transfers to names and places under sanctions; the list of names is that of merchant_sanctions.
#
# A sanctions rule that is unknown asks for a review. Most fields here are optional, so their rules
# say `unknown: no_match`. The rules for near matches review each name that cannot be compared.
rule_set: payment_sanctions
flow: payment
description: Sanctioned beneficiaries and embargoed places.
rules:
  - id: beneficiary_sanctioned
    description: The recipient matches an entry on a sanctions list.
    category: sanctions
    severity: critical
    when: name_match("sanctioned_names", beneficiary_name, beneficiary_country) >= 0.95
    unknown: no_match
    then: { points: 1000, outcome: block, reason: SANCTIONED_BENEFICIARY }
    tests:
      - { given: { beneficiary_name: "Aung Thet Khine Zaw", beneficiary_country: MM }, expect: { hit: true, outcome: block } }
      - { given: { beneficiary_name: "Aung Myint", beneficiary_country: MM }, expect: { hit: false } }

  - id: beneficiary_resembles_sanctioned
    description: The recipient's name needs a manual check against a sanctions list.
    category: sanctions
    severity: high
    when: >-
      has(beneficiary_name)
      && name_match("sanctioned_names", beneficiary_name, beneficiary_country) >= 0.70
      && name_match("sanctioned_names", beneficiary_name, beneficiary_country) < 0.95
    # A name that cannot be compared (another script, too long) is unknown: a person looks at it.
    unknown: review
    then: { floor: 600, outcome: review, reason: SANCTIONS_NEAR_MATCH }
    tests:
      - { given: { beneficiary_name: "Mostafa Omar Ghareeb", beneficiary_country: EG }, expect: { hit: true, outcome: review } }
      - { given: { beneficiary_name: "Anna Keller", beneficiary_country: DE }, expect: { hit: false } }
      - { given: { beneficiary_name: "山田太郎" }, expect: { unknown: true } }
      - { given: {}, expect: { hit: false } }

  - id: beneficiary_under_embargo
    description: The recipient is in a country under embargo.
    category: sanctions
    severity: critical
    when: listed("embargoed_countries", beneficiary_country)
    unknown: no_match
    then: { points: 500, outcome: block, reason: EMBARGOED_BENEFICIARY }
    tests:
      - { given: { beneficiary_country: IR }, expect: { hit: true } }
      - { given: { beneficiary_country: IE }, expect: { hit: false } }

  - id: buyer_under_embargo
    description: The payment was made from a country under embargo.
    category: sanctions
    severity: high
    when: listed("embargoed_countries", ip_country)
    unknown: no_match
    then: { points: 300, outcome: decline, reason: EMBARGOED_BUYER }
    tests:
      - { given: { ip_country: SY }, expect: { hit: true, outcome: decline } }
      - { given: { ip_country: SE }, expect: { hit: false } }

  - id: ships_under_embargo
    description: The delivery address is in a country under embargo.
    category: sanctions
    severity: critical
    when: listed("embargoed_countries", shipping_country)
    unknown: no_match
    then: { points: 500, outcome: block, reason: EMBARGOED_DELIVERY }
    tests:
      - { given: { shipping_country: KP }, expect: { hit: true } }
      - { given: { shipping_country: KR }, expect: { hit: false } }

  - id: reference_names_embargo
    description: The payment reference mentions a place under embargo.
    category: sanctions
    severity: medium
    when: reference.matches(r"(?i)\b(pyongyang|tehran|damascus|dprk)\b")
    unknown: no_match
    then: { points: 200, outcome: review, reason: EMBARGOED_PLACE_NAMED }
    tests:
      - { given: { reference: "invoice 7 Tehran office" }, expect: { hit: true } }
      - { given: { reference: "invoice 7" }, expect: { hit: false } }
