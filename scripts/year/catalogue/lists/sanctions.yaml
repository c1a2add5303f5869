managed_by: publisher
purpose: Release 0.
