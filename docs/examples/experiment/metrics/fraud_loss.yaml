metric: fraud_loss
description: Euros in chargebacks for each card.
type: sum
source: { outcome: chargeback }
direction: decrease
