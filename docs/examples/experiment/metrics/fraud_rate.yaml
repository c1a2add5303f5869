metric: fraud_rate
description: The share of cards with a fraudulent payment.
type: binary
source: { label: fraud }
direction: decrease
