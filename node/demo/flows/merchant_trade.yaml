# Which merchant category code (MCC) fits this business?
#
# The label is a suggestion. It is `none` for activities without a code of their own, such as mining.
flow: merchant_trade
description: Suggests the merchant category code from the description of a business.

fields:
  description: { type: string, need: required, max_chars: 2000 }

classify:
  scheme: mcc
  model: mcc
  min_confidence: 0.6

tests:
  - { input: { description: A hotel with forty rooms by the lake }, expect: { label: "7011" } }
  - { input: { description: Online sports betting and casino }, expect: { label: "7995" } }
  - { input: { description: A supermarket selling groceries }, expect: { label: "5411" } }
  - { input: { description: A dental practice with three dentists }, expect: { label: "8021" } }
