"""The checks of the learning loop: new attacks, the replay, a broken field and a blind model."""

import re
from collections import Counter

from .common import DAY, Json, Mismatch, eventually, expect, from_text, to_text
from .jobs import wait_for_jobs, wait_for_rollouts
from .scored import BROKEN_FIELD, FLOW, MODEL, ScoredFlow

# The second attack has the last quarter, and needs a month for enough chargebacks and a weekly job.
DAYS_MIN = 180
CHECKS = ("new attacks", "the replay", "a broken field", "a blind model", "the watches")
ATTACKS = ("carousel", "phone_order")
REPLAY_TOLERANCE = 0.1
# Twice the review share of `train`, so that no attack counts as learnt by a flood of alarms.
FALSE_ALARM_SHARE_MAX = 0.02
BAD_DATA_ALERTS = ("data_quality", "learning_held")
BLIND = "blind"
# A withdrawal for latency or errors would be luck.
BLINDNESS = ("lost_declines", "missed_rate", "the challenger reviews or declines")
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")


class Learning:
    def __init__(self, flow: ScoredFlow, days: int) -> None:
        self.flow = flow
        self.firm = flow.firm
        self.blind_from_day = round(days * 0.1)
        self.blind_at: int | None = None
        # The catalogue deletes old jobs.
        self.jobs: dict[str, Json] = {}
        self.has_warned_of_field = False

    def get(self, path: str) -> Json:
        return self.firm.cluster.nodes[0].get(path)

    def run_events(self, day: int, hour: int) -> None:
        self.settle()
        self.flow.report_chargebacks()

        # At noon, this could come between the team's mistake and its `rollback --last`.
        if hour == 6 and day % 7 == 2:
            self.apply_folder(day)

        is_flow_free = all(job["phase"] not in ("passed", "rolling_out") for job in self.jobs.values())
        if day >= self.blind_from_day and self.blind_at is None and is_flow_free:
            self.roll_out_blind_model()

        if self.firm.clock.now() in self.flow.broken_week:
            warnings = [alert for alert in self.get("/v1/alerts")["alerts"] if alert["name"] in BAD_DATA_ALERTS]
            self.has_warned_of_field |= any(BROKEN_FIELD in alert["summary"] for alert in warnings)

    def settle(self) -> None:
        node = self.firm.cluster.nodes[0]

        for job in wait_for_jobs(node, MODEL):
            if job["phase"] == "failed":
                raise Mismatch(f"the job {job['id']} has failed: {job['reason']}")
            if job["reason"] != self.jobs.get(job["id"], {}).get("reason"):
                self.record_job(self.get(f"/v1/learning/jobs/{job['id']}"))

        wait_for_rollouts(node, FLOW)

    def record_job(self, job: Json) -> None:
        self.jobs[job["id"]] = job
        with (self.flow.folder / "jobs.txt").open("a") as log:
            print(to_text(self.firm.clock.now()), job["id"], job["phase"], job["reason"], file=log)

        if job["phase"] == "promoted":
            self.check_promotion(job)

    def check_promotion(self, job: Json) -> None:
        """The challenger and its tested thresholds begin to serve in the same revision."""
        result = job["job"]["result"]
        served = self.get(f"/v1/objects/model/{MODEL}")
        expect(f"the model after {job['id']}", served["body"]["content_hash"], result["content_hash"])

        flows = self.get(f"/v1/history?kind=flow&name={FLOW}&limit=5")["entries"]
        flow = next(entry for entry in flows if entry["revision"] <= served["revision"])
        levels = flow["after"]["body"]["score"]["levels"]
        expect(
            f"the thresholds with which {job['id']} began",
            [levels[name] for name in ("medium", "high", "critical")],
            result["report"]["comparison"]["challenger"]["thresholds"],
        )

    def apply_folder(self, day: int) -> None:
        """Applies an edit from a folder that still has the first model and its thresholds."""
        file = self.flow.catalogue / f"flows/{FLOW}.yaml"
        file.write_text(re.sub(r"Release \d+", f"Release {day}", file.read_text()))

        # A promotion at the same time causes a conflict, after which a pipeline tries again.
        eventually(lambda: self.firm.any_node().run("apply", self.flow.catalogue, "--why", f"release {day}"))
        self.firm.cluster.wait_for_change()

        # The history shows what the apply itself has changed, also if a promotion came at the same time.
        entries = [entry for entry in self.get("/v1/history?limit=50")["entries"] if entry["why"] == f"release {day}"]
        expect("the kinds that the weekly apply changes", [entry["kind"] for entry in entries], ["flow"])

        before, after = (entries[0][side]["body"]["score"] for side in ("before", "after"))
        expect("the thresholds after the weekly apply", after, before)

    def roll_out_blind_model(self) -> None:
        """Rolls out a model whose labels were joined to the wrong payments, with the default steps and guardrails."""
        past = self.flow.past
        pairs = zip(past, reversed(past), strict=True)
        lines = [f"{payment.input['amount']},{int(other.fraud is not None)}\n" for payment, other in pairs]
        data = self.flow.folder / "blind.csv"
        data.write_text("amount,fraud\n" + "".join(lines))

        node = self.firm.cluster.nodes[0]
        folder = self.flow.folder / BLIND
        node.run("train", "--data", data, "--label=fraud", "--network=trees", "--rounds=5", "--out", folder)
        node.admin("rollout", "create", BLIND, f"--flow={FLOW}", f"--model={MODEL}={folder}")

        self.blind_at = self.firm.clock.now()
        self.settle()

    def pause(self) -> None:
        """Stops the jobs when the payments end. Without traffic, a rollout rightly fails."""
        self.firm.cluster.nodes[0].admin("learning", "pause", MODEL)
        self.firm.cluster.wait_for_change()

    def check(self) -> None:
        """Runs all checks after the last payment. One that fails does not hide the others."""
        self.settle()
        results = self.firm.report.learning
        phases = Counter(job["phase"] for job in self.jobs.values())
        results["jobs"] = ", ".join(f"{count} {phase}" for phase, count in phases.most_common())

        failures = []
        checks = (
            self.check_attacks,
            self.check_replay,
            self.check_broken_field,
            self.check_blind_model,
            self.check_watches,
        )
        for name, check in zip(CHECKS, checks, strict=True):
            try:
                results[name] = check()
            except Mismatch as error:
                results[name] = f"FAILED: {error}"
                failures.append(name)

        expect("the failed checks of learning", failures, [])

    def check_attacks(self) -> str:
        """In the last third of each attack, the loop misses at most half as much as the first model."""
        live = self.flow.live
        frozen = list(zip(live, self.flow.backtest("frozen"), strict=True))
        results = []

        for attack in ATTACKS:
            frauds = [(payment.outcome, outcome) for payment, outcome in frozen if payment.fraud == attack]
            late = frauds[len(frauds) * 2 // 3 :]
            missed = sum(outcome == "approve" for outcome, _ in late)
            missed_frozen = sum(outcome == "approve" for _, outcome in late)

            results.append(f"{attack}: {missed} of the last {len(late)} missed, and {missed_frozen} by the first model")
            require(0 < missed_frozen >= 2 * missed, "; ".join(results))

        honest = [payment for payment in live if not payment.fraud and payment.at not in self.flow.broken_week]
        share = sum(payment.outcome != "approve" for payment in honest) / len(honest)
        return require(share <= FALSE_ALARM_SHARE_MAX, "; ".join([*results, f"{share:.2%} false alarms"]))

    def check_replay(self) -> str:
        replayed = zip(self.flow.live, self.flow.backtest("replay", "--learning"), strict=True)
        frauds = [(payment.outcome, outcome) for payment, outcome in replayed if payment.fraud]
        missed = sum(outcome == "approve" for outcome, _ in frauds)
        missed_replay = sum(outcome == "approve" for _, outcome in frauds)

        return require(
            abs(missed - missed_replay) <= REPLAY_TOLERANCE * missed_replay,
            f"the nodes missed {missed} of {len(frauds)} frauds, and the replay {missed_replay}",
        )

    def check_broken_field(self) -> str:
        """No job of the broken week is promoted, and those of the next two months leave that week out."""
        week = self.flow.broken_week
        require(self.has_warned_of_field, f"no alert has named {BROKEN_FIELD}")

        # A job of the first hours has too few broken rows to detect them, or to learn from them.
        period = range(week.start + DAY // 2, week.stop + 60 * DAY)
        jobs = [job for job in self.jobs.values() if from_text(job["started_at"]) in period]
        promoted = [job for job in jobs if job["job"].get("promoted_at")]

        for job in promoted:
            require(from_text(job["started_at"]) not in week, f"{job['id']} was promoted from the broken week")

            notes = [note for note in job["job"]["result"]["report"].get("notes", []) if BROKEN_FIELD in note]
            require(any(covers(note, week) for note in notes), f"{job['id']} has learnt from the broken week: {notes}")

        return require(bool(promoted), f"{len(promoted)} later promotions have left the week out")

    def check_blind_model(self) -> str:
        if self.blind_at is None:
            raise Mismatch("the flow was never free for the rollout")

        rollout = self.get(f"/v1/rollouts/{BLIND}")
        days = (from_text(rollout["since"]) - self.blind_at) / DAY
        is_for_fraud = any(reason in rollout["reason"] for reason in BLINDNESS)

        return require(
            rollout["phase"] == "rolled_back" and is_for_fraud,
            f"{rollout['phase']} after {days:.1f} days: {rollout['reason']}",
        )

    def check_watches(self) -> str:
        """A watch lasts until its labels are mature, although later jobs replace its version."""
        rollouts = self.get("/v1/rollouts")["rollouts"]
        completed = [rollout for rollout in rollouts if rollout["phase"] == "completed" and rollout["flow"] == FLOW]

        for rollout in completed:
            promoted_at = from_text(self.jobs[rollout["rollout"]]["job"]["promoted_at"])
            days = (from_text(rollout["since"]) - promoted_at) / DAY
            require(days >= self.flow.maturity_days, f"the watch {rollout['rollout']} has ended after {days:.1f} days")

        return require(bool(completed), f"{len(completed)} have lasted until their labels were mature")


def require(holds: bool, result: str) -> str:
    if not holds:
        raise Mismatch(result)
    return result


def covers(note: str, week: range) -> bool:
    """Returns whether a note names a period with the whole week, to within half a day."""
    times = [from_text(text) for text in TIME.findall(note)]
    return bool(times) and min(times) <= week.start + DAY // 2 and max(times) >= week.stop - DAY // 2
