# Messages that want money, passwords or a click.
#
# Words prove little alone. The points are such that two families of words together, or one with a
# link from a stranger, reach a person; the model of the flow sees what no list has.
rule_set: message_fraud
flow: message
description: Words, senders, links and attachments.
rules:
  - id: phishing
    description: The message has a link and wording that is typical of phishing.
    category: fraud
    severity: high
    when: keywords("phishing_words", text) && links >= 1
    then: { points: 300, reason: PHISHING }
    tests:
      - { given: { text: "Your account has been locked. Click the link below.", links: 1 }, expect: { hit: true } }
      - { given: { text: "Your account has been locked.", links: 0 }, expect: { hit: false } }

  - id: asks_for_credentials
    description: The message asks for a password or a security code.
    category: fraud
    severity: critical
    when: keywords("credential_words", text) && text.matches(r"(?i)\b(send|tell|give|forward|reply with|enter)\b")
    then: { points: 280, outcome: review, reason: CREDENTIAL_REQUEST }
    tests:
      - { given: { text: "Please forward the verification code to our agent" }, expect: { hit: true } }
      - { given: { text: "Your verification code is 112233. Never share it." }, expect: { hit: false } }

  - id: advance_fee
    description: The message promises money in return for a fee.
    category: fraud
    severity: high
    when: keywords("advance_fee_words", text)
    then: { points: 300, outcome: review, reason: ADVANCE_FEE }
    tests:
      - { given: { text: "As next of kin you inherit; a small release fee is due" }, expect: { hit: true } }
      - { given: { text: "A fee for late release of books" }, expect: { hit: false } }

  - id: prize
    description: The message claims that the reader has won a prize.
    category: fraud
    severity: medium
    when: keywords("prize_words", text)
    then: { points: 220, reason: PRIZE }
    tests:
      - { given: { text: "CONGRATULATIONS YOU are the LUCKY WINNER" }, expect: { hit: true } }
      - { given: { text: "The prize was won by Ada" }, expect: { hit: false } }

  - id: urgency_with_link
    description: An unknown sender urges the reader to follow a link.
    category: fraud
    severity: medium
    when: keywords("urgency_words", text) && links >= 1 && !known_contact
    unknown: no_match
    then: { points: 140, reason: URGENCY }
    tests:
      - { given: { text: "Final notice, act now", links: 2, known_contact: false }, expect: { hit: true } }
      - { given: { text: "Final notice, act now", links: 2, known_contact: true }, expect: { hit: false } }

  - id: payment_pressure
    description: The message puts pressure on the reader to pay.
    category: fraud
    severity: high
    when: keywords("payment_pressure_words", text)
    then: { points: 240, reason: PAYMENT_PRESSURE }
    tests:
      - { given: { text: "Buy gift-cards and text me the numbers" }, expect: { hit: true } }
      - { given: { text: "Thanks for the gift and the card" }, expect: { hit: false } }

  - id: redirected_invoice
    description: The message asks to pay an invoice urgently or to another account.
    category: fraud
    severity: critical
    when: keywords("invoice_words", text) && keywords("payment_pressure_words", text)
    then: { points: 250, outcome: review, reason: REDIRECTED_INVOICE }
    tests:
      - { given: { text: "See the attached invoice. Our bank details have changed." }, expect: { hit: true } }
      - { given: { text: "See the attached invoice." }, expect: { hit: false } }

  - id: impersonation
    description: The sender may be pretending to be someone else.
    category: fraud
    severity: high
    when: keywords("impersonation_words", text)
    then: { points: 200, reason: IMPERSONATION }
    tests:
      - { given: { text: "Hi mum, this is my new phone number" }, expect: { hit: true } }
      - { given: { text: "Mum says hi" }, expect: { hit: false } }

  - id: family_emergency
    description: The message claims to be from a relative who needs money.
    category: fraud
    severity: critical
    when: text.matches(r"(?i)\bhi (mum|dad)\b") && text.matches(r"(?i)\b(transfer|pay|send|bill|rent)\b")
    then: { points: 220, outcome: review, reason: FAMILY_EMERGENCY }
    tests:
      - { given: { text: "Hi dad, can you pay a bill for me today?" }, expect: { hit: true } }
      - { given: { text: "Hi dad, dinner at eight?" }, expect: { hit: false } }

  - id: romance
    description: The message combines romantic wording with a request for money.
    category: fraud
    severity: medium
    when: keywords("romance_words", text) && amount_requested > 0
    then: { points: 220, reason: ROMANCE_SCAM }
    tests:
      - { given: { text: "My love, I am stuck at the airport", amount_requested: 450 }, expect: { hit: true } }
      - { given: { text: "My love, I am at the airport", amount_requested: 0 }, expect: { hit: false } }

  - id: job_offer
    description: The message resembles a fake job offer.
    category: fraud
    severity: medium
    when: keywords("job_scam_words", text) && !known_contact
    unknown: match
    then: { points: 180, reason: JOB_SCAM }
    tests:
      - { given: { text: "Work from home, earn per day 300" }, expect: { hit: true, unknown: true } }
      - { given: { text: "Work from home, earn per day 300", known_contact: false }, expect: { hit: true } }
      - { given: { text: "I work from home", known_contact: true }, expect: { hit: false } }

  - id: money_mule
    description: The message offers a job that consists of forwarding money or parcels.
    category: tbml
    severity: high
    when: text.matches(r"(?i)\b(reshipping|payment processing|receive (the )?(funds|parcels?)) ?(agent|for us|and forward)?") && keywords("job_scam_words", text)
    then: { points: 200, outcome: review, reason: MONEY_MULE }
    tests:
      - { given: { text: "Part time job offer: receive funds and forward them" }, expect: { hit: true } }
      - { given: { text: "Part time job offer: baker" }, expect: { hit: false } }

  - id: investment
    description: The message promises unrealistic returns on an investment.
    category: prohibited
    severity: high
    when: keywords("investment_scam_words", text) || keywords("financial_promises", text)
    then: { points: 260, reason: INVESTMENT_SCAM }
    tests:
      - { given: { text: "Guaranteed profit, minimum deposit 250" }, expect: { hit: true } }
      - { given: { text: "Profit and loss statement attached" }, expect: { hit: false } }

  - id: threat
    description: The message threatens the reader.
    category: illegal
    severity: critical
    when: keywords("threat_words", text)
    then: { points: 300, outcome: review, reason: EXTORTION }
    tests:
      - { given: { text: "I recorded you. Pay or I will send it to your friends." }, expect: { hit: true } }
      - { given: { text: "I recorded the concert" }, expect: { hit: false } }

  - id: drug_offer
    description: The message mentions illegal drugs.
    category: illegal
    severity: high
    when: keywords("illegal_drugs", text)
    then: { points: 350, outcome: block, reason: KW_DRUGS }
    tests:
      - { given: { text: "mdma, stealth shipping" }, expect: { hit: true, outcome: block } }
      - { given: { text: "shipping is free" }, expect: { hit: false } }

  - id: sanctioned_sender
    description: The sender's domain belongs to a country under embargo.
    category: sanctions
    severity: high
    when: sender_domain.matches(r"(?i)\.(kp|ir|sy)$")
    unknown: no_match
    then: { points: 200, outcome: review, reason: EMBARGOED_SENDER }
    tests:
      - { given: { sender_domain: trade.kp }, expect: { hit: true } }
      - { given: { sender_domain: kp.example }, expect: { hit: false } }

  - id: short_link
    description: The message has a shortened link that hides its destination.
    category: high_risk
    severity: low
    # Whether the sender is known may be left out; a message without a link has none to be short.
    when: has(link_domain) && listed("shortener_domains", link_domain) && !known_contact
    unknown: match
    then: { points: 120, reason: SHORT_LINK }
    tests:
      - { given: { text: hello }, expect: { hit: false } }
      - { given: { link_domain: lnk.example }, expect: { hit: true } }
      - { given: { link_domain: lnk.example, known_contact: false }, expect: { hit: true } }
      - { given: { link_domain: lnk.example, known_contact: true }, expect: { hit: false } }

  - id: lookalike_link
    description: The link or the sender imitates a well-known domain.
    category: fraud
    severity: critical
    when: listed("lookalike_domains", link_domain) || listed("lookalike_domains", sender_domain)
    then: { points: 500, outcome: block, reason: LOOKALIKE_DOMAIN }
    tests:
      - { given: { link_domain: my-parcel-track.example }, expect: { hit: true, outcome: block } }
      - { given: { link_domain: parcel.example, sender_domain: parcel.example }, expect: { hit: false } }

  - id: reply_goes_elsewhere
    description: Replies go to a domain other than the sender's.
    category: fraud
    severity: medium
    when: channel == "email" && reply_domain != sender_domain
    then: { points: 100, reason: REPLY_ELSEWHERE }
    tests:
      - { given: { channel: email, reply_domain: freemail.example, sender_domain: corp.example }, expect: { hit: true } }
      - { given: { channel: email, reply_domain: corp.example, sender_domain: corp.example }, expect: { hit: false } }

  - id: new_and_loud
    description: A new sender wrote to many recipients at once.
    category: high_risk
    severity: medium
    when: sender_age_days < 2 && recipients > 50
    then: { points: 150, reason: MASS_FROM_NEW_SENDER }
    tests:
      - { given: { sender_age_days: 1, recipients: 51 }, expect: { hit: true } }
      - { given: { sender_age_days: 2, recipients: 51 }, expect: { hit: false } }

  - id: repeats_itself
    description: The sender sent many messages in the last hour.
    category: fraud
    severity: medium
    when: window_count("1h", sender) >= 30
    then: { points: 130, reason: SENDER_VELOCITY }
    tests:
      - { windows: { 'window_count("1h", sender)': 30 }, expect: { hit: true } }
      - { windows: { 'window_count("1h", sender)': 29 }, expect: { hit: false } }

  - id: many_texts_one_link
    description: Many senders sent the same link in the last 24 hours.
    category: fraud
    severity: medium
    when: window_count("24h", link_domain) >= 20 && window_distinct("24h", link_domain, sender) >= 10
    then: { points: 120, reason: LINK_CAMPAIGN }
    tests:
      - windows: { 'window_count("24h", link_domain)': 20, 'window_distinct("24h", link_domain, sender)': 10 }
        expect: { hit: true }
      - windows: { 'window_count("24h", link_domain)': 20, 'window_distinct("24h", link_domain, sender)': 9 }
        expect: { hit: false }

  - id: program_attached
    description: The message has a program or an archive attached.
    category: fraud
    severity: critical
    when: attachment == "program" || attachment == "archive" && !known_contact
    then: { points: 350, outcome: review, reason: PROGRAM_ATTACHED }
    tests:
      - { given: { attachment: program }, expect: { hit: true } }
      - { given: { attachment: archive, known_contact: false }, expect: { hit: true } }
      - { given: { attachment: archive, known_contact: true }, expect: { hit: false } }

  - id: stranger_asks_for_money
    description: A new and unknown sender asks for money.
    category: fraud
    severity: high
    when: amount_requested > 100 && !known_contact && sender_age_days < 30
    then: { points: 200, reason: STRANGER_ASKS }
    tests:
      - { given: { amount_requested: 101, known_contact: false, sender_age_days: 3 }, expect: { hit: true } }
      - { given: { amount_requested: 101, known_contact: true, sender_age_days: 3 }, expect: { hit: false } }

  - id: friends
    description: The sender is a long-standing contact.
    category: high_risk
    severity: low
    when: known_contact && sender_age_days > 180 && attachment != "program"
    then: { cap: 450, points: -100, reason: KNOWN_CONTACT }
    tests:
      - { given: { known_contact: true, sender_age_days: 181, attachment: none }, expect: { hit: true, points: -100 } }
      - { given: { known_contact: true, sender_age_days: 181, attachment: program }, expect: { hit: false } }

  - id: model_is_sure
    description: The message closely resembles earlier fraudulent messages.
    category: fraud
    severity: high
    when: scores.fraud >= 0.97
    then: { floor: 520, outcome: review, reason: MODEL_SURE }
    tests:
      - { facts: { scores.fraud: 0.98 }, expect: { hit: true } }
      - { facts: { scores.fraud: 0.96 }, expect: { hit: false } }
