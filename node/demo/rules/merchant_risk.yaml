# What we do not take, what we take with care, and what makes a business riskier.
#
# A rule says in `unknown` what it means when it cannot tell. Most say nothing, which is no_match;
# where silence would be convenient for the wrong people (a licence that is not named) it is review.
# Such a rule asks `has` of the field that raises the suspicion, so that an absent field accuses nobody.
# A rule's description is the text of its reason, which the customer may read.
#
# Words ask for a review and no more, because "we treat heroin addiction" has them too. Most set a floor,
# because points would add up to a decline. Each kind of licence has its own list; licensed_operators is for gambling.
rule_set: merchant_risk
flow: merchant_onboarding
description: Illegal, prohibited and high-risk businesses.
rules:
  # --- illegal --------------------------------------------------------------------------------
  - id: drug_words
    description: The application mentions illegal or recreational drugs.
    category: illegal
    severity: critical
    when: >-
      keywords("illegal_drugs", description) || keywords("illegal_drugs", name)
      || keywords("recreational_drugs", description) || keywords("recreational_drugs", name)
    then: { floor: 600, outcome: review, reason: KW_DRUGS }
    tests:
      - { given: { name: "Cloud Nine", description: "Research chemicals and legal highs" }, expect: { hit: true, outcome: review } }
      - description: Hyphens, capitals and invisible characters do not help.
        given: { name: "Co", description: "RESEARCH-CHEMI\u200BCALS" }
        expect: { hit: true }
      - { given: { name: "Heroine Comics", description: "Comics about a heroine" }, expect: { hit: false } }

  - id: weapon_words
    description: The application mentions weapons or explosives.
    category: illegal
    severity: critical
    when: keywords("illegal_weapons", description) || keywords("illegal_weapons", name)
    then: { floor: 600, outcome: review, reason: KW_WEAPONS }
    tests:
      - { given: { description: "Gun silencers, and ghost guns in parts" }, expect: { hit: true } }
      - { given: { name: "Hill Ammo", description: "A shop" }, expect: { hit: true } }
      - { given: { description: "We fit exhausts and silencers" }, expect: { hit: false } }
      - { given: { description: "Water pistols for children" }, expect: { hit: false } }

  - id: criminal_goods
    description: The application mentions goods or services that are illegal to trade.
    category: illegal
    severity: critical
    when: keywords("illegal_content", description) || keywords("illegal_content", goods) || keywords("illegal_content", name)
    then: { floor: 600, outcome: review, reason: KW_CRIMINAL_GOODS }
    tests:
      - { given: { description: "CVV shop and carding tutorials" }, expect: { hit: true } }
      - { given: { goods: "Ivory carvings, antique" }, expect: { hit: true } }
      - { given: { description: "Card games", goods: "playing cards" }, expect: { hit: false } }

  - id: counterfeit_words
    description: The application suggests counterfeit goods.
    category: illegal
    severity: high
    when: keywords("counterfeit_words", description) || keywords("counterfeit_words", name)
    then: { floor: 600, outcome: review, reason: KW_COUNTERFEIT }
    tests:
      - { given: { description: "Replica watches in mirror quality" }, expect: { hit: true, outcome: review } }
      - { given: { description: "Watch repair" }, expect: { hit: false } }

  - id: pharmacy_without_prescription
    description: Selling these medicines needs a licence, and we could not confirm one.
    category: illegal
    severity: high
    when: >-
      (has(description) && keywords("pharma_words", description) || has(name) && keywords("pharma_words", name))
      && !listed("licensed_pharmacies", registration_number)
    unknown: review
    then: { floor: 600, outcome: review, reason: KW_PHARMACY }
    tests:
      - given: { description: "Sleeping tablets, no prescription needed", registration_number: X-1 }
        expect: { hit: true, outcome: review }
      - description: No number, no licence to look up; a person asks.
        given: { description: "Online pharmacy" }
        expect: { unknown: true, hit: false }
      - given: { description: "Online pharmacy", registration_number: gb-pha-5512 }
        expect: { hit: false }
      - { given: {}, expect: { hit: false, unknown: false } }

  - id: weapons_site
    description: The address of the website suggests the sale of weapons.
    category: illegal
    severity: high
    when: website.matches(r"(?i)\b(guns?|ammo|silencers?)[.-]")
    then: { floor: 400, outcome: review, reason: WEAPONS_SITE }
    tests:
      - { given: { website: "https://cheap-ammo.shop" }, expect: { hit: true } }
      - { given: { website: "https://gunter-bakery.de" }, expect: { hit: false } }

  # --- prohibited: not without a licence, or not at all -----------------------------------------
  - id: gambling_words
    description: Gambling needs a licence, and we could not confirm one.
    category: prohibited
    severity: high
    when: >-
      (has(description) && keywords("gambling", description) || has(name) && keywords("gambling", name))
      && !listed("licensed_operators", registration_number)
    unknown: review
    then: { points: 300, outcome: review, reason: KW_GAMBLING }
    tests:
      - { given: { description: "online sports betting", registration_number: "X-2" }, expect: { hit: true, points: 300 } }
      - { given: { description: "online sports betting" }, expect: { unknown: true } }
      - { given: { description: "sports betting", registration_number: "GB-GC-20931" }, expect: { hit: false } }
      - description: The licence ran out in September 2025.
        given: { description: "poker", registration_number: "MT-GAM-0399" }
        expect: { hit: true }
      - { given: { name: "Royal Casino", description: "tables open all night" }, expect: { unknown: true, outcome: review } }
      - { given: { description: "sports shop" }, expect: { hit: false, unknown: false } }
      - { given: { name: "Nameless Ltd" }, expect: { hit: false, unknown: false } }

  - id: gambling_code
    description: The merchant category is gambling, and we could not confirm a licence.
    category: prohibited
    severity: high
    when: has(mcc) && mcc in ["7995", "7800", "7801", "7802"] && !listed("licensed_operators", registration_number)
    unknown: review
    then: { points: 250, outcome: review, reason: MCC_UNLICENSED_GAMBLING }
    tests:
      - { given: { mcc: "7995", registration_number: none }, expect: { hit: true } }
      - { given: { mcc: "7995" }, expect: { unknown: true, outcome: review } }
      - { given: { mcc: "5411" }, expect: { hit: false } }
      - { given: {}, expect: { hit: false, unknown: false } }

  - id: hidden_gambling
    description: The name suggests gambling, but the merchant category does not.
    category: prohibited
    severity: high
    when: keywords("gambling", name) && !(mcc in ["7995", "7800", "7801", "7802"])
    then: { floor: 400, outcome: review, reason: HIDDEN_GAMBLING }
    tests:
      - { given: { name: "Lucky Casino Tours", mcc: "4722" }, expect: { hit: true } }
      - { given: { name: "Lucky Casino", mcc: "7995" }, expect: { hit: false } }

  - id: adult_words
    description: The application mentions adult entertainment.
    category: prohibited
    severity: medium
    when: keywords("adult_words", description) || keywords("adult_words", name)
    then: { floor: 400, outcome: review, reason: KW_ADULT }
    tests:
      - { given: { name: "Velvet", description: "escort agency" }, expect: { hit: true } }
      - { given: { name: "Adult Education Centre", description: "evening classes" }, expect: { hit: false } }

  - id: pyramid_words
    description: The description suggests multi-level marketing.
    category: prohibited
    severity: high
    when: keywords("pyramid_words", description)
    then: { floor: 600, outcome: review, reason: KW_PYRAMID }
    tests:
      - { given: { description: "Grow your downline with our unilevel plan" }, expect: { hit: true, outcome: review } }
      - { given: { description: "Guided tours of the pyramids" }, expect: { hit: false } }

  - id: promised_returns
    description: The description promises returns on investments.
    category: prohibited
    severity: high
    when: keywords("financial_promises", description)
    then: { floor: 600, outcome: review, reason: KW_PROMISED_RETURNS }
    tests:
      - { given: { description: "Double your money with forex signals" }, expect: { hit: true } }
      - { given: { description: "Tax returns prepared" }, expect: { hit: false } }

  - id: military_goods
    description: The application mentions military or surveillance goods.
    category: prohibited
    severity: high
    when: keywords("military_goods", description) || keywords("military_goods", goods)
    then: { floor: 400, outcome: review, reason: KW_MILITARY }
    tests:
      - { given: { goods: "thermal sights x40" }, expect: { hit: true } }
      - { given: { description: "Army surplus tents", goods: "tents" }, expect: { hit: false } }

  - id: calls_itself_bank
    description: The name suggests a bank, but the merchant category does not.
    category: prohibited
    severity: medium
    when: lower(name).matches(r"\b(bank|banking|banque)\b") && mcc != "6012"
    then: { floor: 400, outcome: review, reason: PROTECTED_WORD }
    tests:
      - { given: { name: "First Trust Bank", mcc: "7299" }, expect: { hit: true } }
      - { given: { name: "Riverbank Cafe", mcc: "5812" }, expect: { hit: false } }

  # --- high risk: points, and a person where they add up ----------------------------------------
  - id: crypto_words
    description: Dealing in crypto assets needs a licence, and we could not confirm one.
    category: high_risk
    severity: medium
    flag: rule-crypto-words-on
    when: has(description) && keywords("crypto_words", description) && !listed("licensed_crypto", registration_number)
    unknown: match
    then: { floor: 400, outcome: review, reason: KW_VIRTUAL_ASSETS }
    tests:
      - description: Nobody who deals in coins is given the benefit of the doubt.
        given: { description: "Bitcoin ATM network" }
        expect: { hit: true, unknown: true }
      - { given: { description: "Bitcoin ATM network", registration_number: Z-3 }, expect: { hit: true, outcome: review } }
      - { given: { description: "crypto exchange", registration_number: "EE-CRY-0101" }, expect: { hit: false } }
      - { given: { description: "token of our appreciation" }, expect: { hit: false } }
      - { given: {}, expect: { hit: false, unknown: false } }

  - id: tobacco_words
    description: The business sells tobacco or nicotine products.
    category: high_risk
    severity: low
    when: keywords("tobacco_words", description) || keywords("tobacco_words", name)
    then: { points: 80, outcome: review, reason: KW_TOBACCO }
    tests:
      - { given: { description: "Vape shop and e-liquids" }, expect: { hit: true, points: 80, outcome: review } }
      - { given: { description: "Shop for liquids" }, expect: { hit: false } }

  - id: lending_words
    description: The business offers high-cost loans or debt services.
    category: high_risk
    severity: medium
    when: keywords("lending_words", description)
    then: { floor: 400, outcome: review, reason: KW_LENDING }
    tests:
      - { given: { description: "Payday loans, loan without credit check" }, expect: { hit: true } }
      - { given: { description: "Library with loans of books" }, expect: { hit: false } }

  - id: prepaid_travel
    description: The business takes large payments for travel long before the trip.
    category: high_risk
    severity: medium
    when: keywords("travel_words", description) && expected_monthly_volume > 50000
    then: { points: 120, reason: PREPAID_TRAVEL }
    tests:
      - { given: { description: "Tour operator", expected_monthly_volume: 90000 }, expect: { hit: true } }
      - { given: { description: "Tour operator", expected_monthly_volume: 50000 }, expect: { hit: false } }

  - id: subscription_trap
    description: The business sells trials or subscriptions that renew automatically.
    category: high_risk
    severity: medium
    when: keywords("subscription_words", description) && sales_channel != "shop"
    then: { points: 140, reason: SUBSCRIPTION_TRAP }
    tests:
      - { given: { description: "Free trial, just pay shipping", sales_channel: online }, expect: { hit: true } }
      - { given: { description: "Free trial lesson", sales_channel: shop }, expect: { hit: false } }

  - id: country_risk
    description: The country of registration and the layers of ownership affect the risk.
    category: high_risk
    severity: high
    table: { name: country_risk, hit_policy: first }
    then: {}
    tests:
      - { given: { country: VG, ownership_layers: 4 }, expect: { hit: true, points: 250, reasons: [OPAQUE_OWNERSHIP] } }
      - { given: { country: VG, ownership_layers: 1 }, expect: { hit: true, points: 120 } }
      - description: The table itself says what a missing number means.
        given: { country: VG }
        expect: { hit: true, points: 160, outcome: review }
      - { given: { country: SE }, expect: { hit: true, points: -20 } }
      - { given: { country: JP }, expect: { hit: true, points: 0 } }
      - { given: {}, expect: { unknown: true } }

  - id: volume_band
    description: The expected monthly volume affects the risk.
    category: high_risk
    severity: medium
    table: { name: volume_bands, hit_policy: unique }
    then: {}
    tests:
      - { given: { expected_monthly_volume: 5000 }, expect: { points: -10 } }
      - { given: { expected_monthly_volume: 100000, sales_channel: online }, expect: { points: 50 } }
      - { given: { expected_monthly_volume: 2000000 }, expect: { points: 90 } }
      - { given: { sales_channel: shop }, expect: { unknown: true } }

  - id: code_risk
    description: The merchant category affects the risk.
    category: high_risk
    severity: medium
    table: { name: mcc_risk, hit_policy: unique }
    then: {}
    tests:
      - { given: { mcc: "6051" }, expect: { hit: true, points: 140, reasons: [MCC_QUASI_CASH] } }
      - { given: { mcc: "5812" }, expect: { hit: true, points: -30 } }
      - { given: { mcc: "0763" }, expect: { hit: false } }

  - id: young_and_large
    description: The business is less than six months old and expects a large volume.
    category: high_risk
    severity: high
    when: as_of - founded_at < duration("4320h") && expected_monthly_volume > 250000
    then: { points: 150, reason: YOUNG_AND_LARGE }
    tests:
      - { given: { founded_at: "2025-11-01", expected_monthly_volume: 300000 }, expect: { hit: true } }
      - { given: { founded_at: "2015-11-01", expected_monthly_volume: 300000 }, expect: { hit: false } }

  - id: nobody_works_there
    description: The business expects a large volume but has no employees.
    category: high_risk
    severity: medium
    when: employees == 0 && expected_monthly_volume >= 100000
    then: { points: 130, reason: NO_EMPLOYEES }
    tests:
      - { given: { employees: 0, expected_monthly_volume: 100000 }, expect: { hit: true } }
      - description: Not said is not none.
        given: { expected_monthly_volume: 100000 }
        expect: { hit: false, unknown: true }

  - id: figures_do_not_add_up
    description: The expected number and size of payments do not match the expected volume.
    category: fraud
    severity: medium
    when: expected_average_ticket * decimal(expected_transactions) > expected_monthly_volume * 3
    then: { points: 90, reason: FIGURES_DO_NOT_ADD_UP }
    tests:
      - { given: { expected_average_ticket: 100, expected_transactions: 1000, expected_monthly_volume: 30000 }, expect: { hit: true } }
      - { given: { expected_average_ticket: 100, expected_transactions: 900, expected_monthly_volume: 30000 }, expect: { hit: false } }

  - id: many_refunds
    description: The business expects to refund more than a fifth of its sales.
    category: high_risk
    severity: medium
    when: refund_share > 0.2
    then: { points: 110, reason: MANY_REFUNDS }
    tests:
      - { given: { refund_share: 0.25 }, expect: { hit: true } }
      - { given: { refund_share: 0.2 }, expect: { hit: false } }

  - id: disposable_email
    description: The contact address belongs to a temporary email service.
    category: fraud
    severity: high
    when: listed("disposable_email_domains", email_domain)
    then: { points: 200, outcome: review, reason: DISPOSABLE_EMAIL }
    tests:
      - { given: { email_domain: MailVanish.example }, expect: { hit: true } }
      - { given: { email_domain: bakery.example }, expect: { hit: false } }

  - id: free_email_large
    description: The business expects a large volume but uses a free email service.
    category: fraud
    severity: low
    when: listed("free_email_domains", email_domain) && expected_monthly_volume > 500000
    then: { points: 70, reason: FREE_EMAIL }
    tests:
      - { given: { email_domain: freemail.example, expected_monthly_volume: 500001 }, expect: { hit: true } }
      - { given: { email_domain: freemail.example, expected_monthly_volume: 500000 }, expect: { hit: false } }

  - id: online_without_site
    description: The business sells online but named no website.
    category: fraud
    severity: medium
    when: sales_channel == "online" && !has(website)
    then: { points: 120, reason: NO_WEBSITE }
    tests:
      - { given: { sales_channel: online }, expect: { hit: true } }
      - { given: { sales_channel: online, website: "https://shop.example" }, expect: { hit: false } }

  - id: numeric_site
    description: The website has a numeric address and no domain name.
    category: fraud
    severity: medium
    when: website.matches(r"^https?://[0-9.]+(:[0-9]+)?(/|$)")
    then: { points: 130, reason: NUMERIC_SITE }
    tests:
      - { given: { website: "http://203.0.113.7/shop" }, expect: { hit: true } }
      - { given: { website: "https://123shop.example" }, expect: { hit: false } }

  - id: serves_the_world
    description: The business serves many countries with very few employees.
    category: high_risk
    severity: low
    when: size(countries_served) > 20 && employees < 5
    then: { points: 60, reason: SERVES_THE_WORLD }
    tests:
      - given:
          employees: 2
          countries_served: [AT, BE, BG, CY, CZ, DE, DK, EE, ES, FI, FR, GR, HR, HU, IE, IT, LT, LU, LV, MT, NL]
        expect: { hit: true }
      - { given: { employees: 2, countries_served: [AT, DE] }, expect: { hit: false } }

  - id: says_little
    description: The description of the business is very short.
    category: high_risk
    severity: low
    when: size(description) < 20
    then: { points: 40, reason: SAYS_LITTLE }
    tests:
      - { given: { description: "Trade" }, expect: { hit: true } }
      - { given: { description: "A bakery with two ovens" }, expect: { hit: false } }

  - id: dear_by_phone
    description: The business takes large payments by phone.
    category: high_risk
    severity: medium
    when: sales_channel == "phone" && expected_average_ticket > 500
    then: { points: 100, reason: DEAR_BY_PHONE }
    tests:
      - { given: { sales_channel: phone, expected_average_ticket: 501 }, expect: { hit: true } }
      - { given: { sales_channel: shop, expected_average_ticket: 501 }, expect: { hit: false } }

  - id: owner_abroad
    description: The owner lives abroad and holds the business through another company.
    category: high_risk
    severity: low
    when: owner_country != country && ownership_layers >= 1
    then: { points: 30, reason: OWNER_ABROAD }
    tests:
      - { given: { owner_country: CY, country: DE, ownership_layers: 1 }, expect: { hit: true } }
      - { given: { owner_country: DE, country: DE, ownership_layers: 1 }, expect: { hit: false } }

  # --- texts that were not understood -------------------------------------------------------------
  # The lists and models know only English, so their silence about another language means nothing.
  # A long text has more names, also in other scripts.
  - id: not_understood
    description: We could not understand the description, or a part of it, because we read only English.
    category: high_risk
    severity: medium
    when: >-
      known_share("english_words", description) < (size(description) <= 200 ? 0.6 : 0.5)
      || size(description) <= 200 && description.matches(r"[\x{370}-\x{1CFF}\x{3040}-\x{D7FF}]")
    then: { outcome: review, reason: TEXT_NOT_UNDERSTOOD }
    tests:
      - { given: { description: "Winkel voor wapens en munitie" }, expect: { hit: true, outcome: review } }
      - { given: { description: "A family business that sells leather shoes. Vendiamo anche armi." }, expect: { hit: true } }
      - { given: { description: "A family business that sells leather shoes and 枪" }, expect: { hit: true } }
      - { given: { description: "Quillon is a CAFÉ with a small bakery" }, expect: { hit: false } }

  # Words that say nothing score about 0.3, so a very short text must name a trade.
  # A firm's name with its legal form is no description either.
  - id: no_business
    description: We could not understand from the description what the business does.
    category: high_risk
    severity: medium
    when: >-
      scores.no_business >= (size(description) < 20 ? 0.2
      : (size(description) <= 100 ? 0.5 : (size(description) <= 200 ? 0.7 : 0.93)))
      && known_share("english_words", description) >= 0.5
      || description.matches(r"(?i)^([^ ]+ ){1,4}(llc|llp|ltd|limited|inc|corp|plc|gmbh)[. ]*$")
    then: { outcome: review, reason: NO_BUSINESS_DESCRIBED }
    tests:
      - { given: { description: Back shortly }, facts: { scores.no_business: 0.9 }, expect: { hit: true, outcome: review } }
      - { given: { description: Oak Group Ltd. }, facts: { scores.no_business: 0.1 }, expect: { hit: true } }
      - { given: { description: A bakery }, facts: { scores.no_business: 0.1 }, expect: { hit: false } }

  # --- the model, for wordings that no list has ---------------------------------------------------
  # A long text has more chances to resemble something, so it needs a higher score.
  - id: banned_model
    description: The description resembles those of businesses that we do not accept.
    category: prohibited
    severity: high
    when: >-
      has(description) && scores.banned >= (size(description) <= 200 ? 0.3 : 0.85)
    then: { floor: 400, outcome: review, reason: MODEL_PROHIBITED }
    tests:
      - { given: { description: Other words }, facts: { scores.banned: 0.9 }, expect: { hit: true, outcome: review } }
      - { given: { description: Other words }, facts: { scores.banned: 0.1 }, expect: { hit: false } }

  - id: gambling_model
    description: The description suggests gambling, and we could not confirm a licence.
    category: prohibited
    severity: high
    when: >-
      scores.gambling >= (size(description) <= 200 ? 0.3 : 0.85) && !keywords("gambling", description)
      && !(has(registration_number) && listed("licensed_operators", registration_number))
    then: { floor: 400, outcome: review, reason: MODEL_GAMBLING }
    tests:
      - { given: { description: Other words }, facts: { scores.gambling: 0.9 }, expect: { hit: true } }
      - { given: { description: Other words, registration_number: GB-PHA-5512 }, facts: { scores.gambling: 0.9 }, expect: { hit: true } }
      - { given: { description: Other words, registration_number: GB-GC-20931 }, facts: { scores.gambling: 0.9 }, expect: { hit: false } }

  - id: pharmacy_model
    description: The description suggests prescription medicines, and we could not confirm a licence.
    category: prohibited
    severity: high
    when: >-
      scores.pharmacy >= (size(description) <= 200 ? 0.3 : 0.85) && !keywords("pharma_words", description)
      && !(has(registration_number) && listed("licensed_pharmacies", registration_number))
    then: { floor: 400, outcome: review, reason: MODEL_PHARMACY }
    tests:
      - { given: { description: Other words }, facts: { scores.pharmacy: 0.9 }, expect: { hit: true } }
      - { given: { description: Other words, registration_number: GB-GC-20931 }, facts: { scores.pharmacy: 0.9 }, expect: { hit: true } }
      - { given: { description: Other words, registration_number: GB-PHA-5512 }, facts: { scores.pharmacy: 0.9 }, expect: { hit: false } }

  # --- after the classification -------------------------------------------------------------------
  - id: code_contradicts_description
    description: The merchant category does not match the description of the business.
    category: fraud
    severity: medium
    when: lookup("mcc_industries", "sector", mcc) != classification.label && classification.confidence >= 0.80
    then: { points: 120, reason: MCC_MISMATCH }
    tests:
      - { given: { mcc: "5812" }, facts: { classification.label: "71", classification.confidence: 0.92 }, expect: { hit: true } }
      - { given: { mcc: "5812" }, facts: { classification.label: "72", classification.confidence: 0.92 }, expect: { hit: false } }
      - { given: { mcc: "5812" }, facts: { classification.label: "71", classification.confidence: 0.5 }, expect: { hit: false } }

  - id: finance_without_licence
    description: Financial services need a licence, and we could not confirm one.
    category: high_risk
    severity: high
    when: >-
      classification.label == "52" && classification.confidence >= 0.70
      && !listed("licensed_finance", registration_number)
      && !(keywords("crypto_words", description) && listed("licensed_crypto", registration_number))
    unknown: no_match
    then: { points: 120, outcome: review, reason: UNLICENSED_FINANCE }
    tests:
      - given: { registration_number: Z-9 }
        facts: { classification.label: "52", classification.confidence: 0.9 }
        expect: { hit: true }
      - given: { registration_number: Z-9 }
        facts: { classification.label: "44", classification.confidence: 0.9 }
        expect: { hit: false }
      - given: { registration_number: IE-FIN-2208 }
        facts: { classification.label: "52", classification.confidence: 0.9 }
        expect: { hit: false }

  # --- what speaks for a business -------------------------------------------------------------------
  - id: audited_licence
    description: We have confirmed the licence of the business.
    # No `allow` here: it would lift the outcomes of other categories too.
    category: prohibited
    severity: low
    when: >-
      listed("licensed_operators", registration_number) || listed("licensed_pharmacies", registration_number)
      || listed("licensed_crypto", registration_number) || listed("licensed_finance", registration_number)
    then: { points: -50, reason: AUDITED_LICENCE }
    tests:
      - { given: { registration_number: "MT-GAM-0417" }, expect: { hit: true, points: -50 } }
      - description: Not any more.
        given: { registration_number: "MT-GAM-0417" }
        as_of: 2027-07-01T00:00:00Z
        expect: { hit: false }

  - id: corner_shop
    description: The business is a small local shop or restaurant.
    category: high_risk
    severity: low
    when: mcc in ["5411", "5812", "5814"] && sales_channel == "shop" && expected_monthly_volume < 50000
    then: { cap: 400, reason: CORNER_SHOP }
    tests:
      - { given: { mcc: "5411", sales_channel: shop, expected_monthly_volume: 20000 }, expect: { hit: true } }
      - { given: { mcc: "5411", sales_channel: online, expected_monthly_volume: 20000 }, expect: { hit: false } }
