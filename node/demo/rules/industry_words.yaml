# Words that leave no doubt about an industry. A hit at or above the flow's accept_from makes the model
# unnecessary; two that disagree leave the question to it. A word that also names customers or
# places ("software for a hotel", "near the university") belongs in no list. A long text mentions side lines
# too, so the model reads it.
#
# Labels are NAICS 2022 sectors (31 stands for 31-33, 44 for 44-45, 48 for 48-49).
rule_set: industry_words
flow: merchant_onboarding
description: Classification by high-precision words.
rules:
  - id: farming
    description: The description names a kind of farming.
    when: size(description) <= 200 && keywords("words_farming", description)
    then: { label: "11", confidence: 0.95 }
    tests:
      - { given: { description: "A small dairy farm in the hills" }, expect: { hit: true, label: "11" } }
      - { given: { description: "A farmhouse to let" }, expect: { hit: false } }

  - id: construction
    description: The description names a building trade.
    when: size(description) <= 200 && keywords("words_construction", description)
    then: { label: "23", confidence: 0.95 }
    tests:
      - { given: { description: "Roofing contractor since 1990" }, expect: { hit: true, label: "23" } }
      - { given: { description: "A shop for roof boxes" }, expect: { hit: false } }

  - id: manufacturing
    description: The description names manufacturing.
    when: size(description) <= 200 && keywords("words_manufacturing", description)
    then: { label: "31", confidence: 0.93 }
    tests:
      - { given: { description: "Manufacturer of door handles" }, expect: { hit: true, label: "31" } }
      - { given: { description: "We sell door handles" }, expect: { hit: false } }

  - id: wholesale
    description: The description names wholesale trade.
    when: size(description) <= 200 && keywords("words_wholesale", description)
    then: { label: "42", confidence: 0.91 }
    tests:
      - { given: { description: "Wholesaler of fruit" }, expect: { hit: true, label: "42" } }
      - { given: { description: "Fruit at the market" }, expect: { hit: false } }

  - id: retail
    description: The description names a kind of shop.
    when: size(description) <= 200 && keywords("words_retail", description)
    then: { label: "44", confidence: 0.91 }
    tests:
      - { given: { description: "A bookshop with a children's corner" }, expect: { hit: true, label: "44" } }
      - { given: { description: "We print books" }, expect: { hit: false } }

  - id: transport
    description: The description names a transport service.
    when: size(description) <= 200 && keywords("words_transport", description)
    then: { label: "48", confidence: 0.94 }
    tests:
      - { given: { description: "Courier service by bicycle" }, expect: { hit: true, label: "48" } }
      - { given: { description: "Bicycle repair" }, expect: { hit: false } }

  - id: software
    description: The description names a software or hosting product.
    when: size(description) <= 200 && keywords("words_software", description)
    then: { label: "51", confidence: 0.94 }
    tests:
      - { given: { description: "Mobile apps for beekeepers" }, expect: { hit: true, label: "51" } }
      - { given: { description: "Phones for the hard of hearing" }, expect: { hit: false } }

  - id: finance
    description: The description names a financial service.
    when: size(description) <= 200 && keywords("words_finance", description)
    then: { label: "52", confidence: 0.94 }
    tests:
      - { given: { description: "Independent insurance broker" }, expect: { hit: true, label: "52" } }
      - { given: { description: "Insured parcels" }, expect: { hit: false } }

  - id: property
    description: The description names a real estate service.
    when: size(description) <= 200 && keywords("words_property", description)
    then: { label: "53", confidence: 0.94 }
    tests:
      - { given: { description: "Letting agent for student flats" }, expect: { hit: true, label: "53" } }
      - { given: { description: "Students tutor students" }, expect: { hit: false } }

  - id: professional
    description: The description names a professional service.
    when: size(description) <= 200 && keywords("words_professional", description)
    then: { label: "54", confidence: 0.94 }
    tests:
      - { given: { description: "Two tax advisers and a notary" }, expect: { hit: true, label: "54" } }
      - { given: { description: "Advice on gardens" }, expect: { hit: false } }

  - id: support
    description: The description names a support service.
    when: size(description) <= 200 && keywords("words_support", description)
    then: { label: "56", confidence: 0.92 }
    tests:
      - { given: { description: "Cleaning company for offices" }, expect: { hit: true, label: "56" } }
      - { given: { description: "Clean office chairs" }, expect: { hit: false } }

  - id: education
    description: The description names a kind of teaching.
    when: size(description) <= 200 && keywords("words_education", description)
    then: { label: "61", confidence: 0.95 }
    tests:
      - { given: { description: "Driving school, all classes" }, expect: { hit: true, label: "61" } }
      - { given: { description: "School uniforms" }, expect: { hit: false } }

  - id: health
    description: The description names a health service.
    when: size(description) <= 200 && keywords("words_health", description)
    then: { label: "62", confidence: 0.95 }
    tests:
      - { given: { description: "Dental practice, new patients welcome" }, expect: { hit: true, label: "62" } }
      - { given: { description: "Dental floss by post" }, expect: { hit: false } }

  - id: leisure
    description: The description names a leisure business.
    when: size(description) <= 200 && keywords("words_leisure", description)
    then: { label: "71", confidence: 0.93 }
    tests:
      - { given: { description: "Fitness studio open day and night" }, expect: { hit: true, label: "71" } }
      - { given: { description: "Sports shoes" }, expect: { hit: false } }

  - id: food
    description: The description names a place to eat or to stay.
    when: size(description) <= 200 && keywords("words_food", description)
    then: { label: "72", confidence: 0.94 }
    tests:
      - { given: { description: "Family restaurant by the harbour" }, expect: { hit: true, label: "72" } }
      - { given: { description: "Kitchens for canteens" }, expect: { hit: false } }

  - id: personal
    description: The description names a personal or repair service.
    when: size(description) <= 200 && keywords("words_personal", description)
    then: { label: "81", confidence: 0.93 }
    tests:
      - { given: { description: "Barber shop" }, expect: { hit: true, label: "81" } }
      - { given: { description: "Barbecue shop" }, expect: { hit: false } }
