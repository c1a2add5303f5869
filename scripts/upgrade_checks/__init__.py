"""The parts of scripts/verify-upgrade."""
