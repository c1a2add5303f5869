"""A flow that classifies businesses, as `verdict quickstart` writes it. Reviewers only resolve its cases."""

import csv
import subprocess
from collections import Counter
from pathlib import Path
from statistics import mean

from . import jobs, targets
from .businesses import NEW_SECTORS, ORDINARY, Applicants, Business, BusinessLedger, Day, Reading, SeenAlert
from .cluster import COMMAND_SECONDS_MAX
from .common import HOUR, Json, eventually, expect, from_text
from .firm import Firm
from .merchants import resolve

# The name of the flow, and of its model, queue and learning object.
NAME = "sector"
# A batch arrives every six hours. With fewer businesses, the 48 hours of a report would often lack five audits.
BATCH_BUSINESSES = 25
# The broken day has as many decisions as its alert may take.
BROKEN_BATCH_BUSINESSES = targets.TRUNCATION_DECISIONS_MAX // 4
TEST_BATCH_TEXTS = 100
# Spring and autumn, as shares of the calendar.
NEW_KINDS_FROM = 0.25
BROKEN_AT = 0.8
# The reports of so many later days still have truncated texts.
AFTERMATH_DAYS = 2
# An alert that still fires after so many healthy decisions is false too.
RECOVERY_DECISIONS = 1_000


class Classifier:
    def __init__(self, firm: Firm, index: Path, days: int) -> None:
        self.firm = firm
        self.folder = firm.cluster.folder / NAME
        self.applicants = Applicants(index, firm.seed)
        self.ledger = BusinessLedger()
        self.first_new_day = round(days * NEW_KINDS_FROM)
        self.broken_day = round(days * BROKEN_AT)

        self.decided: dict[str, Business] = {}
        self.awaiting_case: set[str] = set()
        self.last_reviewed: str | None = None
        self.healthy_decisions = 0
        # The last summary of each job. The catalogue deletes old jobs.
        self.jobs: dict[str, Json] = {}

    def set_up(self) -> None:
        self.folder.mkdir()
        with (self.folder / "businesses.csv").open("w", newline="", encoding="utf-8") as file:
            writer = csv.writer(file)
            writer.writerow(["description", NAME])
            writer.writerows((example.text, example.sector) for example in self.applicants.first_table)

        self.run_quickstart()
        self.firm.any_node().run("apply", self.folder / "catalogue", "--why", "the first classifier")
        self.firm.cluster.wait_for_change()

    def run_quickstart(self) -> None:
        """Runs the command until its own node is ready, as the guide does before it starts a cluster."""
        cluster = self.firm.cluster
        laptop = cluster.add_spare("quickstart")
        words = ["quickstart", "catalogue", "--data=businesses.csv", f"--label={NAME}"]
        file = self.folder / "quickstart.log"

        with file.open("wb") as log:
            process = subprocess.Popen(
                [cluster.program, *words, f"--set=http.address=127.0.0.1:{laptop.port}"],
                cwd=self.folder,
                env=cluster.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        laptop.process = process

        def check_ready() -> None:
            if process.poll() is not None:
                raise ChildProcessError(f"`verdict quickstart` exits with {process.returncode}: {file.read_text()}")
            expect(f"whether {file} names a node", f"http://127.0.0.1:{laptop.port}" in file.read_text(), True)

        eventually(check_ready, COMMAND_SECONDS_MAX)
        laptop.stop()

    def send_businesses(self, day: int, until: int) -> None:
        """Sends the batch of the six hours before `until`, and tests each version that answers for the first time."""
        self.firm.clock.step_to(until - HOUR // 2)
        now = self.firm.clock.now()
        is_broken = day == self.broken_day

        first = len(self.ledger.businesses)
        numbers = range(first, first + (BROKEN_BATCH_BUSINESSES if is_broken else BATCH_BUSINESSES))
        batch = [self.applicants.draw(number, now, day >= self.first_new_day, is_broken) for number in numbers]
        decisions = self.decide([{"input": {"id": business.id, "description": business.text}} for business in batch])

        for business, decision in zip(batch, decisions, strict=True):
            self.record_decision(business, decision)
        self.healthy_decisions = self.healthy_decisions + len(batch) if self.is_healthy(day) else 0

        for business in batch:
            if business.model and targets.version_of(business.model) not in self.ledger.versions:
                self.test_version(business.id, targets.version_of(business.model))

    def decide(self, items: list[Json]) -> list[Json]:
        decisions: list[Json] = self.firm.any_node().post(f"/v1/decisions/{NAME}:batch", {"items": items})["items"]
        expect("the refused businesses", [item for item in decisions if "decision_id" not in item], [])
        return decisions

    def record_decision(self, business: Business, decision: Json) -> None:
        for call in decision["models"]:
            if not call["failure"]:
                business.model = call["model"]
                business.answer = call["label"]

        self.ledger.businesses.append(business)
        self.decided[decision["decision_id"]] = business
        if decision["outcome"] == "review":
            self.awaiting_case.add(decision["decision_id"])

    def test_version(self, unit: str, version: str) -> None:
        """Sends the held-out texts as tests. They have the id of a business that got the version, to reach a canary."""
        is_right: dict[str, list[bool]] = {group: [] for group in (ORDINARY, *NEW_SECTORS)}
        test = self.applicants.test

        for start in range(0, len(test), TEST_BATCH_TEXTS):
            examples = test[start : start + TEST_BATCH_TEXTS]
            decisions = self.decide_tests(unit, [example.text for example in examples])

            # The rollout has moved meanwhile. The next business that gets the version repeats the test.
            calls = [call for decision in decisions for call in decision["models"]]
            if any(targets.version_of(call["model"]) != version for call in calls):
                return

            for example, decision in zip(examples, decisions, strict=True):
                is_right[example.group].append((decision["classification"] or {}).get("label") == example.sector)

        self.ledger.versions[version] = {group: mean(results) for group, results in is_right.items()}
        shares = ", ".join(f"{group} {share:.3f}" for group, share in self.ledger.versions[version].items())
        self.log(f"version {version} serves: {shares}")

    def decide_tests(self, unit: str, texts: list[str]) -> list[Json]:
        """Repeats the batch while a model times out, because a busy machine is no loss of accuracy."""

        def attempt() -> list[Json]:
            decisions = self.decide([{"input": {"id": unit, "description": text}, "test": True} for text in texts])
            failures = {call["failure"] for decision in decisions for call in decision["models"] if call["failure"]}
            expect("the failures of the classifier", failures, set())
            return decisions

        return eventually(attempt)

    def review_cases(self) -> None:
        """Resolves the cases of unsure answers, of audits and of rollouts. No other business gets a label."""
        node = self.firm.any_node()

        def find_cases() -> list[Json]:
            cases = list(node.read_pages("/v1/cases", "cases", queue=NAME))
            decisions = {decision for case in cases for decision in case["decisions"]}
            expect("the unsure answers without a case", self.awaiting_case - decisions, set())
            return cases

        cases = eventually(find_cases)
        self.awaiting_case.clear()

        for case in cases:
            decision = case["decisions"][0]
            expect(f"whether the case {case['id']} is about a business", decision in self.decided, True)
            business = self.decided[decision]

            resolve(node, case["id"], {"reason": "classified", "code": business.reviewed_sector})
            self.ledger.count_review(business)
            self.last_reviewed = decision

    def settle(self) -> None:
        node = self.firm.cluster.nodes[0]

        changed = [job for job in jobs.wait_for_jobs(node, NAME) if job != self.jobs.get(job["id"])]
        for job in changed:
            self.jobs[job["id"]] = job
            self.log(f"job {job['id']} {job['phase']}: {job['reason']}")

        jobs.wait_for_rollouts(node, NAME)
        expect("the failed jobs of the classifier", [job for job in changed if job["phase"] == "failed"], [])

    def is_healthy(self, day: int) -> bool:
        """Returns whether the texts are whole, and the model knows all kinds of business that arrive."""
        if self.broken_day <= day <= self.broken_day + AFTERMATH_DAYS:
            return False
        if day < self.first_new_day:
            return True

        shares = self.ledger.versions.get(self.ledger.days[-1].champion, {}) if self.ledger.days else {}
        return all(shares.get(sector, 0) >= targets.FOUND_SHARE_MIN for sector in NEW_SECTORS)

    def observe_alerts(self, day: int) -> None:
        response = self.firm.cluster.nodes[0].get("/v1/alerts")

        for alert in response["alerts"] + response["resolved"]:
            # The names of jobs and their rollouts begin with that of the model.
            if not alert["subject"].partition("/")[2].startswith(NAME):
                continue

            identity = (alert["name"], alert["subject"], alert["since"])
            if identity not in self.ledger.alerts:
                self.record_alert(identity, alert, day)
            if alert in response["alerts"] and self.healthy_decisions > RECOVERY_DECISIONS:
                self.ledger.alerts[identity].is_false = True

    def record_alert(self, identity: tuple[str, str, str], alert: Json, day: int) -> None:
        self.ledger.alerts[identity] = SeenAlert(
            name=alert["name"],
            subject=alert["subject"],
            severity=alert["severity"],
            summary=alert["summary"],
            day=day,
            decisions=len(self.ledger.businesses),
            is_false=self.is_healthy(day),
        )
        self.log(f"alert {alert['name']} ({alert['severity']}) of {alert['subject']}: {alert['summary']}")

    def close_day(self, day: int) -> None:
        """Reads the model's report, once it can have the day's last review."""
        if self.last_reviewed:
            eventually(self.check_delivered)

        report = self.firm.any_node().get(f"/v1/models/{NAME}/monitoring")
        bounds = report.get("accuracy", {}).get("range")
        truth = self.ledger.true_accuracy(f"{report['model']}@{report['version']}", from_text(report["from"]))
        reading = Reading(bounds["low"], bounds["high"], truth) if bounds and truth is not None else None

        described = targets.describe_reading(reading)
        self.log(f"version {report['version']}: {described}; {self.ledger.reviews} reviews so far")
        self.ledger.days.append(Day(report["version"], reading, self.ledger.corrections.copy(), self.is_healthy(day)))

    def check_delivered(self) -> None:
        observed = self.firm.any_node().get(f"/v1/decisions/{self.last_reviewed}")["observed"]
        is_delivered = any(outcome["metric"] == "verdict:resolution" for outcome in observed)
        expect(f"whether the decision {self.last_reviewed} has its review", is_delivered, True)

    def log(self, text: str) -> None:
        with (self.folder / "timeline.txt").open("a") as file:
            print(f"day {len(self.ledger.days) + 1}: {text}", file=file)

    def judge(self) -> None:
        """Writes the result of each target into the report, after the last business."""
        results = self.firm.report.classifier
        results.update({name: result.describe() for name, result in targets.judge(self.ledger).items()})

        phases = Counter(job["phase"] for job in self.jobs.values())
        results["work"] = f"{len(self.ledger.businesses)} businesses, {self.ledger.reviews} reviews"
        results["jobs"] = ", ".join(f"{count} {phase}" for phase, count in phases.most_common()) or "none"

    def check(self) -> None:
        missed = [name for name, result in targets.judge(self.ledger).items() if result.is_met is False]
        expect("the missed targets of the classifier", missed, [])

    def pause(self) -> None:
        """Stops the jobs when the traffic ends."""
        self.firm.cluster.nodes[0].admin("learning", "pause", NAME)
        self.firm.cluster.wait_for_change()
