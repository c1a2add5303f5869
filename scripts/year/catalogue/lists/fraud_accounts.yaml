managed_by: reviewers
purpose: Release 0.
