# The cluster remembers under this name what the folder last applied.
name: demo
# `verdict check` lists what has changed since this cluster version.
version: 14
