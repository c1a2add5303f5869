"""The checks of `scripts/verify-valkey --failover`."""
