metric: approval_rate
description: The share of cards with an approved payment.
type: binary
source: { decision: outcome, outcomes: [approve] }
