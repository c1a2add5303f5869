"""The bridge between Kafka and a cluster of Verdict. `python -m verdict.kafka --help` describes it."""

import importlib.util

if importlib.util.find_spec("confluent_kafka") is None:
    raise ImportError("verdict.kafka needs the extra `kafka` of the package verdict-client")
