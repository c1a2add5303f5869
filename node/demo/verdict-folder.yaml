# The cluster remembers under this name what the folder last applied.
name: demo
