managed_by: reviewers
