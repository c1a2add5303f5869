model: calls-1
