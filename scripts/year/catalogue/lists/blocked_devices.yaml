purpose: Release 0.
