queue: payments
