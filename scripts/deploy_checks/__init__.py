"""The parts of scripts/verify-deploy."""
