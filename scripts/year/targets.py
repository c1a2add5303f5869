"""The six targets of the classifier, judged on the ledger of its businesses."""

from collections import Counter
from dataclasses import dataclass
from statistics import median

from .businesses import NEW_SECTORS, ORDINARY, BusinessLedger, Reading

CHECKS = (
    "ordinary businesses",
    "a new class",
    "the reported range",
    "truncated texts",
    "new kinds",
    "a healthy model",
)

ACCURACY_FALL_MAX = 0.02
CORRECTIONS = 100
FOUND_SHARE_MIN = 0.8
# At this traffic, the labels for the next job take up to a week, and so does its rollout.
LEARNING_DAYS = 14
MONTHS = 12
MONTHS_HELD_MIN = 10
TRUNCATION_DECISIONS_MAX = 200
NEW_KINDS_DECISIONS_MAX = 1_000
FALSE_ALERTS_MAX = 2


@dataclass(frozen=True)
class Result:
    # It is `None` if the calendar ended before the target could be judged.
    is_met: bool | None
    text: str

    def describe(self) -> str:
        return {True: "", False: "FAILED: ", None: "NOT RUN, the calendar ended too early: "}[self.is_met] + self.text


def version_of(model: str) -> str:
    """Returns the version of `NAME@VERSION`. A challenger changes its name at the promotion, and keeps its version."""
    return model.rpartition("@")[2]


def describe_reading(reading: Reading | None) -> str:
    if not reading:
        return "the accuracy is unknown"
    return f"{reading.low:.3f} to {reading.high:.3f} reported, {reading.truth:.3f} true"


def judge(ledger: BusinessLedger) -> dict[str, Result]:
    first_new = next(at for at, business in enumerate(ledger.businesses) if business.sector in NEW_SECTORS)
    first_truncated = next(at for at, business in enumerate(ledger.businesses) if business.is_truncated)

    results = (
        judge_ordinary(ledger),
        judge_new_classes(ledger),
        judge_ranges(ledger),
        judge_alert(ledger, "truncated", first_truncated, TRUNCATION_DECISIONS_MAX),
        judge_alert(ledger, "new kinds of text", first_new, NEW_KINDS_DECISIONS_MAX),
        judge_false_alerts(ledger),
    )
    return dict(zip(CHECKS, results, strict=True))


def judge_ordinary(ledger: BusinessLedger) -> Result:
    served = {version_of(business.model) for business in ledger.businesses if business.model}
    untested = sorted(served - ledger.versions.keys())
    if untested or not served:
        return Result(False, f"{len(served)} versions have served, and the test has not reached {untested}")

    accuracies = {version: shares[ORDINARY] for version, shares in ledger.versions.items()}
    first, *_ = accuracies.values()
    worst = min(accuracies, key=lambda version: accuracies[version])
    fall = first - accuracies[worst]

    return Result(
        fall <= ACCURACY_FALL_MAX,
        f"the accuracy falls by {fall:.3f} (limit {ACCURACY_FALL_MAX}), from {first:.3f} to {accuracies[worst]:.3f}"
        f" with version {worst}, the worst of {len(served)} that have served",
    )


def judge_new_classes(ledger: BusinessLedger) -> Result:
    results = [judge_new_class(ledger, sector) for sector in NEW_SECTORS]
    states = {result.is_met for result in results}
    is_met = False if False in states else None if None in states else True

    return Result(is_met, "; ".join(result.text for result in results) + f" (least {FOUND_SHARE_MIN})")


def judge_new_class(ledger: BusinessLedger, sector: str) -> Result:
    """The champion must find the class once its corrections have had time to be learnt, and so must all later ones."""
    found = [ledger.versions.get(day.champion, {}).get(sector) for day in ledger.days]
    corrected = [at for at, day in enumerate(ledger.days) if day.corrections[sector] >= CORRECTIONS]
    deadline = corrected[0] + LEARNING_DAYS if corrected else len(found)

    # A version that was promoted on the last day has had no test.
    tested = {at: share for at, share in enumerate(found) if share is not None}
    due = [share for at, share in tested.items() if at >= deadline]
    if due:
        text = (
            f"sector {sector}: at least {min(due):.2f} found from {LEARNING_DAYS} days after correction {CORRECTIONS}"
        )
        return Result(min(due) >= FOUND_SHARE_MIN, f"{text} (day {corrected[0] + 1}) on")

    # A model that learns early gets few corrections.
    last = tested[max(tested)] if tested else 0
    text = f"sector {sector}: {last:.2f} found at the end, after {ledger.corrections[sector]} corrections"
    return Result(True if last >= FOUND_SHARE_MIN else None, text)


def judge_ranges(ledger: BusinessLedger) -> Result:
    """A month counts if most of its days have a range, and the last of these holds the true accuracy."""
    count = len(ledger.days)
    misses = []

    for month in range(MONTHS):
        days = ledger.days[count * month // MONTHS : count * (month + 1) // MONTHS]
        readings = [day.reading for day in days if day.reading]
        last = readings[-1] if 2 * len(readings) > len(days) else None
        if not (last and last.low <= last.truth <= last.high):
            misses.append(f"month {month + 1}: {describe_reading(last)}")

    held = MONTHS - len(misses)
    parts = [f"it holds the true accuracy in {held} of {MONTHS} months (least {MONTHS_HELD_MIN})"]
    widths = [day.reading.high - day.reading.low for day in ledger.days if day.reading]
    if widths:
        parts += [f"{len(widths)} of {count} days have a range, {median(widths):.2f} wide in the median", *misses]

    return Result(held >= MONTHS_HELD_MIN, "; ".join(parts))


def judge_alert(ledger: BusinessLedger, words: str, decisions_before: int, decisions_max: int) -> Result:
    """An alert must begin after the change, and name it."""
    later = [alert for alert in ledger.alerts.values() if alert.decisions > decisions_before]
    naming = [alert for alert in later if words in alert.summary]
    if not naming:
        others = sorted({alert.name for alert in later if alert.decisions - decisions_before <= decisions_max})
        return Result(False, f"no alert says {words!r}; others within {decisions_max} decisions: {others}")

    first = naming[0]
    decisions = first.decisions - decisions_before
    return Result(
        decisions <= decisions_max,
        f"{first.name} within {decisions} decisions (limit {decisions_max}): {first.summary}",
    )


def judge_false_alerts(ledger: BusinessLedger) -> Result:
    """The alerts of jobs and rollouts judge a challenger, so only a critical one counts."""
    while_healthy = [alert for alert in ledger.alerts.values() if alert.is_false]
    critical = [alert for alert in while_healthy if alert.severity == "critical"]
    of_model = [alert for alert in while_healthy if alert.subject.startswith("model/") or alert in critical]
    of_challengers = Counter(alert.name for alert in while_healthy if alert not in of_model)

    healthy_days = sum(day.is_healthy for day in ledger.days)
    parts = [f"{len(of_model)} alerts (limit {FALSE_ALERTS_MAX}), {len(critical)} critical, in {healthy_days} days"]
    parts += [f"{alert.name} on day {alert.day}" for alert in of_model]
    parts += [f"about challengers: {name} {count}" for name, count in of_challengers.most_common()]

    return Result(not critical and len(of_model) <= FALSE_ALERTS_MAX, "; ".join(parts))
