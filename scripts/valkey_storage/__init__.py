"""Checks of what Verdict stores in Valkey, which call its Lua scripts directly."""
