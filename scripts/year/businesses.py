"""The businesses that apply in the simulated year, and the ledger of what became of them.

The texts are phrases of the NAICS index, from the outside data. A hash of each text decides its use.
"""

import csv
import os
import random
import zlib
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

INDEX = "naics2022/index.csv"
# Mining and health care. The first model has never seen them.
NEW_SECTORS = ("21", "62")
NEW_SHARE = 0.3
WRONG_REVIEW_SHARE = 0.05
TRUNCATED_CHARS = 12

FIRST_TABLE_PERCENT = 15
TEST_PERCENT = 10
# A single sector needs a larger share for a test of over a hundred texts.
NEW_TEST_PERCENT = 30
# The group of all sectors that are not new.
ORDINARY = "ordinary"


@dataclass(frozen=True, slots=True)
class Example:
    text: str
    sector: str

    @property
    def group(self) -> str:
        return self.sector if self.sector in NEW_SECTORS else ORDINARY


@dataclass(slots=True)
class Business:
    id: str
    at: int
    text: str
    sector: str
    # The class that a reviewer gives, if the business gets a case.
    reviewed_sector: str
    is_truncated: bool
    # The model as `NAME@VERSION`, and its class. Both are absent if a rule decided, or the model failed.
    model: str | None = None
    answer: str | None = None


@dataclass(frozen=True)
class Reading:
    """A day's reported range, and the true accuracy of the decisions that the report covers."""

    low: float
    high: float
    truth: float


@dataclass
class Day:
    champion: str
    # It is absent if the report calls the accuracy unknown.
    reading: Reading | None
    # The corrections to each new sector so far.
    corrections: Counter[str]
    is_healthy: bool


@dataclass
class SeenAlert:
    name: str
    subject: str
    severity: str
    summary: str
    day: int
    # The number of all businesses when the alert was first seen.
    decisions: int
    is_false: bool


@dataclass
class BusinessLedger:
    businesses: list[Business] = field(default_factory=list)
    days: list[Day] = field(default_factory=list)
    # For each version that has served, its share of right answers in each group of held-out texts.
    versions: dict[str, dict[str, float]] = field(default_factory=dict)
    alerts: dict[tuple[str, str, str], SeenAlert] = field(default_factory=dict)
    reviews: int = 0
    corrections: Counter[str] = field(default_factory=Counter)

    def count_review(self, business: Business) -> None:
        self.reviews += 1

        is_corrected = business.answer != business.reviewed_sector == business.sector
        if is_corrected and business.sector in NEW_SECTORS and not business.is_truncated:
            self.corrections[business.sector] += 1

    def true_accuracy(self, model: str, since: int) -> float | None:
        answered = [business for business in self.businesses if business.at >= since and business.model == model]
        right = sum(business.answer == business.sector for business in answered)
        return right / len(answered) if answered else None


def find_index() -> Path | None:
    folder = os.environ.get("VERDICT_TESTDATA")
    return Path(folder, INDEX) if folder and Path(folder, INDEX).is_file() else None


class Applicants:
    """Three sets without a common text: the firm's first table, the traffic, and a test that no job sees."""

    def __init__(self, index: Path, seed: int) -> None:
        self.random = random.Random(seed)
        self.first_table: list[Example] = []
        self.test: list[Example] = []
        self.traffic: dict[str, list[Example]] = {group: [] for group in (ORDINARY, *NEW_SECTORS)}

        with index.open(newline="", encoding="utf-8") as file:
            for row in csv.DictReader(file):
                example = Example(row["text"], row["sector"])
                self.choose_set(example).append(example)

        self.ordinary_sectors = sorted({example.sector for example in self.first_table})

    def choose_set(self, example: Example) -> list[Example]:
        percentile = zlib.crc32(example.text.lower().encode()) % 100
        is_new = example.sector in NEW_SECTORS

        if percentile >= 100 - (NEW_TEST_PERCENT if is_new else TEST_PERCENT):
            return self.test
        if percentile < FIRST_TABLE_PERCENT and not is_new:
            return self.first_table
        return self.traffic[example.group]

    def draw(self, number: int, at: int, has_new_kinds: bool, is_truncated: bool) -> Business:
        is_new = has_new_kinds and self.random.random() < NEW_SHARE
        group = self.random.choice(NEW_SECTORS) if is_new else ORDINARY
        example = self.random.choice(self.traffic[group])

        reviewed_sector = example.sector
        if self.random.random() < WRONG_REVIEW_SHARE:
            sectors = [*self.ordinary_sectors, *(NEW_SECTORS if has_new_kinds else ())]
            reviewed_sector = self.random.choice([sector for sector in sectors if sector != example.sector])

        text = example.text[:TRUNCATED_CHARS] if is_truncated else example.text
        return Business(f"business-{number}", at, text, example.sector, reviewed_sector, is_truncated)
