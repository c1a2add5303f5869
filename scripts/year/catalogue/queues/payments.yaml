queue: payments
lists: [fraud_accounts]
