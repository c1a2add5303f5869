# The condition on the volume is the firm's mistake: it approves a small merchant with a listed owner.
rule_set: onboarding
flow: onboarding
rules:
  - id: listed_owner
    when: volume > 1000 && has(parties) && name_match("sanctions", parties) >= 0.95
    unknown: review
    then: { outcome: review }
  - id: terminated_account
    when: has(iban) && listed("terminated", iban)
    then: { outcome: decline }
  - id: terminated_owner
    when: has(parties) && listed("terminated", parties)
    then: { outcome: decline }
