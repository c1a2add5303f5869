"""The time zone of a Spark session, under a name that the program knows."""

import warnings
from typing import Any

from pyspark.sql import SparkSession

# Offsets without a zone `Etc/GMT`, each with a zone that has had only this offset for years.
ZONES_BY_OFFSET = {
    "-09:30": "Pacific/Marquesas",
    "+04:30": "Asia/Kabul",
    "+05:30": "Asia/Kolkata",
    "+05:45": "Asia/Kathmandu",
    "+06:30": "Asia/Yangon",
    "+09:30": "Australia/Darwin",
}


def find_session_zone(session: SparkSession) -> str:
    """Spark also takes `PST`, `GMT+8` and `+08:00`, so its own code resolves the setting."""
    java: Any = session.sparkContext._jvm
    setting = session.conf.get("spark.sql.session.timeZone")
    name: str = java.org.apache.spark.sql.catalyst.util.DateTimeUtils.getZoneId(setting).normalized().getId()
    if not name.startswith(("+", "-")):
        return "UTC" if name == "Z" else name

    hours, _, minutes = name.partition(":")
    if minutes == "00":
        # These zones have the opposite sign.
        return f"Etc/GMT{-int(hours):+d}"

    if name not in ZONES_BY_OFFSET:
        warnings.warn(f"times without a zone are read as UTC, not as {name}: give time_zone", stacklevel=2)
    return ZONES_BY_OFFSET.get(name, "UTC")
