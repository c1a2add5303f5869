"""The generator and the shapes of scripts/verify-streams."""
