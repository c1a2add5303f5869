# The CSV file only starts the list. Change it in the console, or with `verdict admin list add`.
managed_by: reviewers
