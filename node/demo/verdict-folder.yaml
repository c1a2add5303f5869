# The cluster remembers under this name what the folder last applied.
name: demo
# With true, `verdict apply` keeps what others have changed in the cluster since.
merge: true
