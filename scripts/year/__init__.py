"""The simulated year. README.md describes it."""
