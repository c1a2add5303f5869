# Trade-based money laundering: goods whose price, route or papers tell another story than the money.
#
# One sign is noise. The points are small, so that it takes several of them to reach a person.
rule_set: merchant_tbml
flow: merchant_onboarding
description: Prices, routes, payers and structures that do not fit the goods.
rules:
  - id: over_invoiced
    description: The price of the goods is more than twice the market price.
    category: tbml
    severity: high
    when: unit_price > market_unit_price * 2
    then: { points: 200, reason: OVER_INVOICED }
    tests:
      - { given: { unit_price: "21.00", market_unit_price: 10 }, expect: { hit: true } }
      - { given: { unit_price: 20, market_unit_price: 10 }, expect: { hit: false } }
      - { given: { unit_price: 20 }, expect: { unknown: true } }

  - id: under_invoiced
    description: The price of the goods is less than half the market price.
    category: tbml
    severity: high
    when: unit_price < market_unit_price * 0.5
    then: { points: 200, reason: UNDER_INVOICED }
    tests:
      - { given: { unit_price: 4, market_unit_price: 10 }, expect: { hit: true } }
      - { given: { unit_price: 5, market_unit_price: 10 }, expect: { hit: false } }

  - id: vague_price_of_easy_goods
    description: The goods are hard to value and cost well above the market price.
    category: tbml
    severity: medium
    when: keywords("tbml_goods", goods) && unit_price > market_unit_price * 1.3
    then: { points: 120, reason: MISPRICED_GOODS }
    tests:
      - { given: { goods: "Scrap metal, mixed", unit_price: 14, market_unit_price: 10 }, expect: { hit: true } }
      - { given: { goods: "Scrap metal, mixed", unit_price: 13, market_unit_price: 10 }, expect: { hit: false } }

  - id: third_party_payer
    description: The payment comes from a country other than the seller's or the buyer's.
    category: tbml
    severity: medium
    when: payer_country != destination_country && payer_country != country
    then: { points: 110, reason: THIRD_PARTY_PAYER }
    tests:
      - { given: { payer_country: PA, destination_country: DE, country: PL }, expect: { hit: true } }
      - { given: { payer_country: DE, destination_country: DE, country: PL }, expect: { hit: false } }

  - id: through_a_hub
    description: The goods are hard to value and go to a transit country.
    category: tbml
    severity: medium
    when: listed("trade_hubs", destination_country) && keywords("tbml_goods", goods)
    then: { points: 100, reason: HUB_TRANSIT }
    tests:
      - { given: { destination_country: AE, goods: "gold bars" }, expect: { hit: true } }
      - { given: { destination_country: AE, goods: "office chairs" }, expect: { hit: false } }

  - id: paid_from_secrecy
    description: The payment comes from a country without public company registers.
    category: tbml
    severity: high
    when: listed("secrecy_countries", payer_country)
    then: { points: 150, outcome: review, reason: SECRECY_PAYER }
    tests:
      - { given: { payer_country: MH }, expect: { hit: true } }
      - { given: { payer_country: NL }, expect: { hit: false } }

  - id: shell_by_its_words
    description: The business appears to be a shell company with several layers of ownership.
    category: tbml
    severity: medium
    when: keywords("shell_words", description) && ownership_layers >= 3
    then: { points: 140, reason: SHELL_COMPANY }
    tests:
      - { given: { description: "General trading and consultancy services", ownership_layers: 3 }, expect: { hit: true } }
      - { given: { description: "General trading", ownership_layers: 2 }, expect: { hit: false } }

  - id: shell_without_staff
    description: The business appears to be a shell company with a large volume and almost no staff.
    category: tbml
    severity: high
    when: keywords("shell_words", description) && employees <= 1 && expected_monthly_volume >= 250000
    then: { points: 180, outcome: review, reason: SHELL_COMPANY }
    tests:
      - { given: { description: "import/export", employees: 1, expected_monthly_volume: 250000 }, expect: { hit: true } }
      - { given: { description: "import/export", employees: 12, expected_monthly_volume: 250000 }, expect: { hit: false } }

  - id: phantom_shipment
    description: The goods cross a border without a bill of lading.
    category: tbml
    severity: high
    when: has(goods) && origin_country != destination_country && !freight_known
    then: { points: 160, outcome: review, reason: PHANTOM_SHIPMENT }
    tests:
      - { given: { goods: cotton bales, origin_country: IN, destination_country: DE, freight_known: false }, expect: { hit: true } }
      - { given: { goods: cotton bales, origin_country: IN, destination_country: DE, freight_known: true }, expect: { hit: false } }

  - id: bearer_shares
    description: The business has bearer shares, so we cannot identify its owners.
    category: tbml
    severity: high
    when: bearer_shares
    then: { points: 150, outcome: review, reason: BEARER_SHARES }
    tests:
      - { given: { bearer_shares: true }, expect: { hit: true } }
      - { given: { bearer_shares: false }, expect: { hit: false } }

  - id: cash_for_goods
    description: The goods are hard to value and are mostly paid for in cash.
    category: tbml
    severity: medium
    when: cash_share > 0.5 && keywords("tbml_goods", goods)
    then: { points: 130, reason: CASH_FOR_GOODS }
    tests:
      - { given: { cash_share: 0.6, goods: "used cars" }, expect: { hit: true } }
      - { given: { cash_share: 0.6, goods: "bread" }, expect: { hit: false } }

  - id: round_trip
    description: The goods start and end in one country but are invoiced from another.
    category: tbml
    severity: high
    when: has(goods) && origin_country == destination_country && origin_country != country
    then: { points: 170, outcome: review, reason: ROUND_TRIP }
    tests:
      - { given: { goods: mobile phones, origin_country: AE, destination_country: AE, country: GB }, expect: { hit: true } }
      - { given: { goods: mobile phones, origin_country: CN, destination_country: AE, country: GB }, expect: { hit: false } }

  - id: nominee_above_layers
    description: The business has a nominee director and several layers of ownership.
    category: tbml
    severity: medium
    when: nominee_director && ownership_layers >= 2
    then: { points: 120, reason: NOMINEE_STRUCTURE }
    tests:
      - { given: { nominee_director: true, ownership_layers: 2 }, expect: { hit: true } }
      - { given: { nominee_director: true, ownership_layers: 1 }, expect: { hit: false } }

  - id: goods_without_price
    description: The goods are hard to value, and the application gives no price.
    category: tbml
    severity: low
    when: keywords("tbml_goods", goods) && !has(unit_price)
    then: { points: 50, reason: GOODS_WITHOUT_PRICE }
    tests:
      - { given: { goods: "rough diamonds" }, expect: { hit: true } }
      - { given: { goods: "rough diamonds", unit_price: 900 }, expect: { hit: false } }
