managed_by: folder
