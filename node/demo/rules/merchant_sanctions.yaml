# Names and countries under sanctions. Every name on the list is invented.
#
# name_match answers how alike two names are, 0 to 1: 0.70 is a match, and only from 0.95 on does a
# match settle the decision. Country and identifier push a score up or down, so pass them where the
# flow knows them. Rules of this category cannot be overruled by an audited allow.
#
# A sanctions rule that is unknown asks for a review. Most fields here are optional, so their rules
# say `unknown: no_match`. The rules for near matches review each name that cannot be compared.
rule_set: merchant_sanctions
flow: merchant_onboarding
description: Sanctioned owners, businesses, countries and goods.
rules:
  - id: owner_sanctioned
    description: The owner matches an entry on a sanctions list.
    category: sanctions
    severity: critical
    when: name_match("sanctioned_names", owner_name, owner_country, owner_identifier) >= 0.95
    unknown: no_match
    then: { points: 1000, outcome: block, reason: SANCTIONED_OWNER }
    tests:
      - given: { owner_name: "Morozenko, Viktor Andreyevich", owner_country: RU }
        expect: { hit: true, outcome: block }
      - description: An equal identifier is certain, whatever the spelling.
        given: { owner_name: "V. A. Morosenko", owner_identifier: "RU 771204/88" }
        expect: { hit: true }
      - description: A different country leaves doubt.
        given: { owner_name: "Viktor Andreyevich Morozenko", owner_country: CA }
        expect: { hit: false }

  - id: owner_resembles_sanctioned
    description: The owner's name needs a manual check against a sanctions list.
    category: sanctions
    severity: high
    when: >-
      has(owner_name)
      && name_match("sanctioned_names", owner_name, owner_country, owner_identifier) >= 0.70
      && name_match("sanctioned_names", owner_name, owner_country, owner_identifier) < 0.95
    # A name that cannot be compared (another script, too long) is unknown: a person looks at it.
    unknown: review
    then: { floor: 700, outcome: review, reason: SANCTIONS_NEAR_MATCH }
    tests:
      - { given: { owner_name: "山田太郎" }, expect: { unknown: true } }
      - { given: {}, expect: { hit: false } }
      - given: { owner_name: "Hosein Farokhzad Tehrani", owner_country: DE }
        expect: { hit: true, outcome: review }
      - given: { owner_name: "Maria Lindqvist", owner_country: SE }
        expect: { hit: false }

  - id: party_resembles_sanctioned
    description: An owner or a director needs a manual check against a sanctions list.
    category: sanctions
    severity: high
    when: has(parties) && name_match("sanctioned_names", parties) >= 0.70
    unknown: review
    then: { floor: 700, outcome: review, reason: SANCTIONS_NEAR_MATCH }
    tests:
      - { given: { parties: [{ name: Ann Lee }, { name: Viktor Morozenko, born: "1971" }] }, expect: { hit: true } }
      - { given: { parties: [{ name: Viktor Morozenko, born: "1999" }] }, expect: { hit: false } }
      - { given: {}, expect: { hit: false } }

  - id: linked_to_terminated
    description: A terminated merchant had this number, owner, account, phone or address.
    category: fraud
    severity: high
    when: >-
      (has(iban) && listed("terminated", iban)) || (has(phone) && listed("terminated", phone))
      || (has(address) && listed("terminated", address))
      || (has(registration_number) && listed("terminated", registration_number))
      || (has(parties) && listed("terminated", parties))
      || (has(owner_name) && listed("terminated", owner_name))
      || (has(owner_identifier) && listed("terminated", owner_identifier))
    then: { floor: 700, outcome: review, reason: LINKED_TO_TERMINATED }
    tests:
      - { given: { iban: xx00 1234 5678 }, expect: { hit: true } }
      - { given: {}, expect: { hit: false } }

  - id: business_sanctioned
    description: The business matches an entry on a sanctions list.
    category: sanctions
    severity: critical
    when: name_match("sanctioned_names", name, country, registration_number) >= 0.95
    unknown: no_match
    then: { points: 1000, outcome: block, reason: SANCTIONED_BUSINESS }
    tests:
      - given: { name: "Zagros Petrochemical Export LLC", country: IR }
        expect: { hit: true, outcome: block }
      - description: In another script.
        given: { name: "Остров Точные Приборы" }
        expect: { hit: true }
      - description: The entry expired when the listing was lifted on appeal.
        given: { name: "Old Harbour Shipping", country: CU }
        expect: { hit: false }
      - description: It was listed then.
        given: { name: "Old Harbour Shipping", country: CU }
        as_of: 2025-06-01T00:00:00Z
        expect: { hit: true }

  - id: business_resembles_sanctioned
    description: The name of the business needs a manual check against a sanctions list.
    category: sanctions
    severity: high
    when: >-
      name_match("sanctioned_names", name, country, registration_number) >= 0.70
      && name_match("sanctioned_names", name, country, registration_number) < 0.95
    unknown: review
    then: { floor: 700, outcome: review, reason: SANCTIONS_NEAR_MATCH }
    tests:
      - given: { name: "Boreallis Maritime", country: SG }
        expect: { hit: true }
      - given: { name: "BoreallisMaritime" }
        expect: { hit: true }
      - description: A name without letters cannot be compared.
        given: { name: "..." }
        expect: { unknown: true }
      - given: { name: "Harbour Lane Bakery", country: GB }
        expect: { hit: false }

  - id: registered_under_embargo
    description: The business is registered in a country under embargo.
    category: sanctions
    severity: critical
    when: listed("embargoed_countries", country)
    unknown: no_match
    then: { points: 500, outcome: block, reason: EMBARGOED_COUNTRY }
    tests:
      - { given: { country: kp }, expect: { hit: true, outcome: block } }
      - { given: { country: KR }, expect: { hit: false } }
      - { given: {}, expect: { unknown: true } }

  - id: owner_under_embargo
    description: The owner is from a country under embargo.
    category: sanctions
    severity: high
    when: listed("embargoed_countries", owner_country)
    unknown: no_match
    then: { points: 250, outcome: review, reason: EMBARGOED_OWNER }
    tests:
      - { given: { owner_country: SY }, expect: { hit: true } }
      - { given: { owner_country: LB }, expect: { hit: false } }

  - id: serves_embargoed
    description: The business serves a country under embargo.
    category: sanctions
    severity: critical
    when: '"KP" in countries_served || "IR" in countries_served || "SY" in countries_served'
    unknown: no_match
    then: { points: 400, outcome: decline, reason: SERVES_EMBARGOED }
    tests:
      - { given: { countries_served: [DE, IR] }, expect: { hit: true, outcome: decline } }
      - { given: { countries_served: [DE, FR] }, expect: { hit: false } }

  - id: ships_under_embargo
    description: The goods travel from or to a country under embargo.
    category: sanctions
    severity: critical
    when: listed("embargoed_countries", destination_country) || listed("embargoed_countries", origin_country)
    unknown: no_match
    then: { points: 500, outcome: block, reason: EMBARGOED_ROUTE }
    tests:
      - description: One end is enough, the other may be unknown.
        given: { destination_country: KP }
        expect: { hit: true }
      - { given: { destination_country: JP, origin_country: IR }, expect: { hit: true } }
      - { given: { destination_country: JP, origin_country: VN }, expect: { hit: false } }

  - id: dual_use_to_conflict
    description: The goods can have a military use and go to a high-risk country.
    category: sanctions
    severity: high
    when: keywords("dual_use_goods", goods) && listed("high_risk_countries", destination_country)
    unknown: no_match
    then: { points: 300, outcome: review, reason: DUAL_USE_EXPORT }
    tests:
      - given: { goods: "12 vacuum pumps, used", destination_country: LY }
        expect: { hit: true }
      - given: { goods: "12 vacuum pumps, used", destination_country: NL }
        expect: { hit: false }

  - id: talks_of_embargoed_places
    description: The description mentions a place under embargo.
    category: sanctions
    severity: medium
    when: description.matches(r"(?i)\b(north korea|dprk|pyongyang|tehran|damascus|havana)\b")
    unknown: no_match
    then: { points: 150, outcome: review, reason: EMBARGOED_PLACE_NAMED }
    tests:
      - { given: { description: "Tours from Beijing to Pyongyang" }, expect: { hit: true } }
      - { given: { description: "Damascusware knives" }, expect: { hit: false } }
