"""Parts of scripts/train-demo-models."""
