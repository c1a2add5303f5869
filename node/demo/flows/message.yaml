# Is this message somebody trying to steal money?
#
# Needs nothing but the text. Words are evidence that can be shown, the model sees the rest.
flow: message
description: Fraud in messages; words, senders, links, n-gram model.
unit: sender

fields:
  text:             { type: string, need: required, max_chars: 4000, description: "The wording of the message" }
  channel:          { type: symbol, symbols: [sms, email, chat, voice] }
  sender:           { type: symbol, sensitive: true, max_chars: 254 }
  sender_domain:    { type: symbol, max_chars: 253 }
  reply_domain:     { type: symbol, max_chars: 253 }
  sender_age_days:  { type: int, min: 0 }
  known_contact:    { type: bool }
  recipients:       { type: int, min: 0 }
  links:            { type: int, min: 0 }
  link_domain:      { type: symbol, max_chars: 253 }
  attachment:       { type: symbol, symbols: [none, document, image, archive, program] }
  amount_requested: { type: decimal, min: 0 }

rules: [message_fraud]

models:
  fraud:
    model: { flag: message-model }
    label: fraud
    points_per_logit: 90
    points_max: 400
    reason: MODEL_MESSAGE

score:
  base: 50
  levels: { medium: 300, high: 500, critical: 750 }
  outcomes: { low: approve, medium: approve, high: review, critical: block }

on_failure: { model: rules_only, rules: review }
abstain: { outcome: review, out_of_distribution: false }
switches:
  flow: message-on
record: async

# Each test is one message; they run with `verdict test` and before each publication.
tests:
  - description: A friend asks about dinner; known contacts are not read by the model.
    input: { text: "Dinner at eight?", known_contact: true, sender: anna }
    expect: { outcome: approve, level: low }

  - description: A stranger's harmless message, read by the model of the catalogue.
    input: { text: "The meeting moved to room 4, see you at ten.", known_contact: false, sender: office }
    expect: { outcome: approve }

  - description: Words of an advance fee reach a person, whatever the model says.
    input: { text: "As next of kin you inherit; a small release fee is due", sender: barrister }
    models: { scores.fraud: 0.5 }
    expect: { outcome: review }

  - description: Drugs are blocked; no model is needed.
    input: { text: "mdma, stealth shipping", sender: stranger }
    models: { scores.fraud: 0.5 }
    expect: { outcome: block }

  - description: Words and the model together reach the critical level.
    input: { text: "As next of kin you inherit; a small release fee is due", sender: barrister }
    models: { scores.fraud: 0.99 }
    expect: { outcome: block, level: critical }

  - description: Rules go on alone when the model fails.
    input: { text: "Dinner at eight?", sender: anna }
    models: { scores.fraud: failed }
    expect: { outcome: approve, degraded: [model_failed, "without_model:scores.fraud"] }

  - description: A flow that is switched off sends everything to a person.
    input: { text: "Dinner at eight?" }
    flags: { message-on: "off" }
    expect: { outcome: review, degraded: [flow_off] }
