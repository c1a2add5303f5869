"""What the benchmarks of decisions share."""
