# The CSV file has invented samples. Load editions with `verdict import sanctions --list`.
managed_by: publisher
