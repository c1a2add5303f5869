"""The calendar of the simulated year. A shorter calendar has the same kinds of events, closer together."""

import sys
import time
from collections import Counter, deque
from collections.abc import Callable
from typing import ParamSpec

from . import (
    accuracy,
    ageing,
    blocks,
    checks,
    drafts,
    events,
    flood,
    imports,
    incidents,
    learning,
    merchants,
    mistakes,
    quiet,
    restores,
    shadow_mode,
    subsidiary,
    targets,
    team,
)
from .businesses import INDEX, find_index
from .classifier import Classifier
from .common import DAY, HOUR, Mismatch, expect
from .firm import Firm
from .ledger import RETENTION, Payment, read_traffic
from .policy import check_policy
from .scored import ScoredFlow

DAYS_MIN = 14
# Duties catch up at these hours. Six hours is the time after which a segment of the journal closes.
HOURS = (6, 12, 18, 24)
# Without payments the clock takes longer steps, which must not outlast a certificate or the sanctions list.
QUIET_STEP_DAYS = 12
PROGRESS_SECONDS = 30
# With --keep-going, a step is left out after so many failures in a row, because each can take minutes.
FAILURES_MAX = 3

Arguments = ParamSpec("Arguments")
Event = Callable[[Firm], None]
# These follow the report's last row, because they are no planned work or end the cluster.
LAST_EVENTS = (incidents.crash_node, incidents.lose_journal, restores.restore_after_disaster, subsidiary.run_subsidiary)


def calendar_of(day: int, days: int) -> list[tuple[int, bool, Event]]:
    """Returns each kind of event with its hour, and whether it is due on a day. The first day is 1."""

    def is_after(share: float) -> bool:
        return day == round(days * share)

    month = min(30, days // 2)
    return [
        (6, True, Firm.review_cases),
        (6, True, Firm.report_chargebacks),
        (6, day % month == 1, merchants.onboard_merchants),
        (6, day == 1, merchants.onboard_dormant),
        (6, day == 1, merchants.ban_merchant),
        (6, is_after(0.4), merchants.terminate_merchant),
        (6, is_after(0.75), merchants.reinstate_merchant),
        (6, True, team.import_sanctions),
        (6, True, blocks.plan_blocks(days)),
        (6, day == month // 2, events.rotate_secret),
        (6, day > month and day % month == month // 2, events.restart_nodes),
        (12, day % 7 == 2, team.release),
        (12, day % 10 == 4, team.edit_rules),
        (12, is_after(0.2), shadow_mode.launch_payouts),
        (12, is_after(0.2), flood.plan_flood(days)),
        (12, is_after(0.35), mistakes.publish_mistake),
        (18, is_after(0.35), mistakes.roll_back),
        # On a later day, this would also undo a promotion of the learning loop.
        (18, day == 1, mistakes.roll_back_everything),
        (18, is_after(0.15), mistakes.commit_conflict),
        (18, is_after(0.3), mistakes.import_bad_editions),
        (18, is_after(0.5), mistakes.roll_back_release),
        (18, is_after(0.8), mistakes.outdate_test),
        (12, day == round(days * 0.6) - 2, imports.interrupt_import),
        (18, abs(day - round(days * 0.6)) == 2, imports.repeat_import),
        (18, is_after(0.6), accuracy.review_sample),
        (18, True, Firm.review_cases),
        (18, day % 3 == 0, team.block_devices),
        (24, True, merchants.review_hits),
        (24, is_after(0.45), Firm.review_cases),
        (24, is_after(0.45), events.erase_account),
        (24, is_after(0.55), drafts.propose_rule),
        (24, is_after(0.6), events.replace_volume),
        (24, is_after(0.6), events.try_window),
        (24, is_after(0.6), accuracy.swap_classifier),
        (24, is_after(0.85), restores.restore_beside_production),
    ]


class Year:
    CLASSIFIER_DAYS_MIN = learning.DAYS_MIN
    SUCCESS = "decisions, outcomes, cases, windows, lists and retention equal the ledger"

    def __init__(self, firm: Firm, start: int, days: int, keeps_going: bool) -> None:
        self.firm = firm
        self.cluster = firm.cluster
        self.start = start
        self.days = days
        self.day = 0
        self.waiting: deque[Payment] = deque()
        self.progress_at = time.monotonic()

        self.keeps_going = keeps_going
        self.failures: list[str] = []
        self.failures_in_a_row: Counter[str] = Counter()

        self.learning: learning.Learning | None = None
        self.classifier: Classifier | None = None
        self.plan_payments()
        self.plan_classifier()

    def plan_payments(self) -> None:
        firm = self.firm
        days = self.days

        if days >= learning.DAYS_MIN:
            self.learning = learning.Learning(ScoredFlow(firm, self.start, days), days)
        reason = "the run ended early" if self.learning else f"it needs --days {learning.DAYS_MIN} or more"
        firm.report.learning = dict.fromkeys(learning.CHECKS, f"NOT RUN, {reason}")

        reason = "the run ended early" if days >= ageing.DAYS_MIN else f"it needs --days {ageing.DAYS_MIN} or more"
        firm.report.ageing = dict.fromkeys(ageing.CHECKS, f"NOT RUN, {reason}")

    def plan_classifier(self) -> None:
        index = find_index()
        if self.days < self.CLASSIFIER_DAYS_MIN:
            reason = f"it needs --days {self.CLASSIFIER_DAYS_MIN} or more, or --classifier-only"
        elif not index:
            reason = f"it needs {INDEX} in VERDICT_TESTDATA"
        else:
            reason = "the run ended early"
            self.classifier = Classifier(self.firm, index, self.days)

        self.firm.report.classifier = dict.fromkeys(targets.CHECKS, f"NOT RUN, {reason}")

    def set_up(self) -> None:
        self.cluster.clock.step_to(self.start - HOUR)
        self.cluster.start()

        self.set_up_payments()
        if self.classifier:
            self.classifier.set_up()

    def set_up_payments(self) -> None:
        folder = self.cluster.folder
        self.cluster.nodes[0].run("demo-data", folder, f"--days={self.days}", f"--seed={self.firm.seed}")
        self.waiting.extend(read_traffic(folder / "traffic.jsonl", self.start))

        team.set_up(self.firm)
        if self.learning:
            self.learning.flow.set_up()

    def run(self, pause_day: int | None) -> bool:
        """Returns whether the calendar has ended."""
        report = self.firm.report
        months = max(1, round(self.days * 12 / 365))

        for month in range(len(report.months) + 1, months + 1):
            while self.day < self.days * month // months:
                self.run_day(self.waiting)
                if self.day == pause_day:
                    return False
            report.close_month(self.cluster, self.day)

        self.finish()
        return True

    def finish(self) -> None:
        # A failed check of one loop must not hide the results of the other.
        if self.classifier:
            self.classifier.judge()
        if self.learning:
            self.attempt(self.learning.check)
            self.learning.pause()
        if self.classifier:
            self.attempt(self.classifier.check)
            self.classifier.pause()
        self.run_out()

        # An event that never came would check nothing.
        names = {event.__name__ for _, _, event in calendar_of(1, self.days)}
        expect("the events that never came", names - self.firm.report.events.keys(), set())
        self.attempt(quiet.check_degraded_share, self.firm.report)

        for event in LAST_EVENTS:
            self.run_event(event)

        if self.days >= ageing.DAYS_MIN:
            self.attempt(ageing.check_growth, self.firm.report)

    def attempt(self, step: Callable[Arguments, None], *values: Arguments.args, **named: Arguments.kwargs) -> None:
        """Runs an event or a check without which the calendar can go on."""
        name = step.__qualname__
        if self.failures_in_a_row[name] == FAILURES_MAX:
            return

        try:
            step(*values, **named)
            self.failures_in_a_row[name] = 0
        except Mismatch as error:
            if not self.keeps_going:
                raise

            self.failures.append(f"day {self.day}: {name}: {str(error).strip()}")
            self.failures_in_a_row[name] += 1
            sequel = f" without {name}" if self.failures_in_a_row[name] == FAILURES_MAX else ""
            print(f"FAILED on {self.failures[-1]}\nThe run goes on{sequel}.", file=sys.stderr, flush=True)

    def run_event(self, event: Event) -> None:
        self.attempt(event, self.firm)
        # A failed event may have left its own cluster running.
        for node in self.cluster.spares:
            node.kill()

        self.firm.report.events[event.__name__] += 1
        self.firm.report.last_event = f"{event.__name__} on day {self.day}"

    def run_day(self, waiting: deque[Payment]) -> None:
        firm = self.firm
        midnight = self.start + self.day * DAY
        self.advance(1)

        for hour in HOURS:
            until = midnight + hour * HOUR

            processor_seconds = self.cluster.processor_seconds()
            while waiting and waiting[0].at < until:
                payment = waiting.popleft()
                firm.pay(payment)
                if self.learning:
                    self.learning.flow.pay(payment)
            firm.report.day.deciding_seconds += self.cluster.processor_seconds() - processor_seconds

            if self.classifier:
                self.classifier.send_businesses(self.day, until)

            self.cluster.catch_up(until)
            if until == midnight + DAY:
                self.attempt(checks.check_records, firm.any_node(), firm.ledger, midnight)
                self.attempt(checks.check_id_index, firm.any_node())

            for event_hour, is_due, event in calendar_of(self.day, self.days):
                if is_due and event_hour == hour:
                    self.run_event(event)

            if self.learning:
                self.attempt(self.learning.run_events, self.day, hour)
            self.tend_classifier(hour)
            self.attempt(firm.report.observe, self.cluster)

        firm.report.close_day()
        self.attempt(check_policy, firm.any_node(), firm.ledger)
        self.attempt(quiet.check_no_pages, firm.report)

        if self.day % 7 == 0 or self.day == self.days:
            self.attempt(checks.check_counts, firm.any_node(), firm.ledger)
            self.attempt(checks.check_erased, firm.any_node(), firm.ledger)
            self.attempt(merchants.check_files, firm.any_node(), firm.ledger)
            self.attempt(checks.check_backups, firm.any_node())
            self.attempt(quiet.check_quiet, self.cluster.nodes)

    def tend_classifier(self, hour: int) -> None:
        if not self.classifier:
            return

        self.attempt(self.classifier.observe_alerts, self.day)
        self.attempt(self.classifier.settle)
        self.attempt(self.classifier.review_cases)
        if hour == HOURS[-1]:
            self.classifier.close_day(self.day)

    def run_out(self) -> None:
        """Goes on without payments, until the last chargeback has come and the last record has expired."""
        firm = self.firm
        firm.review_cases()
        firm.report.last_event = f"the last payment, when the clock steps {QUIET_STEP_DAYS} days at a time"

        while (self.day - self.days - 1) * DAY < RETENTION + checks.EXPIRY_SLACK:
            self.advance(QUIET_STEP_DAYS)
            self.cluster.catch_up(self.start + self.day * DAY)

            if self.learning:
                self.attempt(self.learning.settle)
                self.learning.flow.report_chargebacks()
            if self.classifier:
                self.attempt(self.classifier.settle)
                self.attempt(self.classifier.review_cases)

            firm.report_chargebacks()
            team.import_sanctions(firm)
            self.attempt(checks.check_counts, firm.any_node(), firm.ledger)
            self.attempt(firm.report.observe, self.cluster)

        self.attempt(imports.import_expired, firm)
        self.run_event(merchants.list_dormant)
        # The history has dropped the last release by now, but the folder's base must remain.
        self.run_event(team.release)

        # After an election, the next backup waits for some minutes.
        self.cluster.catch_up(firm.clock.now() + HOUR)
        self.attempt(quiet.check_quiet, self.cluster.nodes)
        self.attempt(quiet.check_no_pages, firm.report)
        firm.report.close_month(self.cluster, self.day)

    def advance(self, days: int) -> None:
        self.day += days

        if time.monotonic() - self.progress_at > PROGRESS_SECONDS:
            self.progress_at = time.monotonic()
            stage = f"of {self.days}" if self.day <= self.days else "without payments"
            print(f"day {self.day} {stage}", file=sys.stderr, flush=True)
