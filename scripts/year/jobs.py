"""Waits for jobs and rollouts. They take real time, during which weeks would pass here."""

from .cluster import Node
from .common import Json, eventually, expect

# The default of a job's `budget.time`.
JOB_SECONDS_MAX = 3_600
PREPARING = (None, "registered", "distributed", "validated")
LIVE = ("shadow", "canary", "champion")


def wait_for_jobs(node: Node, model: str) -> list[Json]:
    """Returns the jobs of a model, once none of them is at work."""

    def check() -> list[Json]:
        jobs = [job for job in node.get("/v1/learning/jobs")["jobs"] if job["model"] == model]
        expect("the jobs at work", [job for job in jobs if is_at_work(job)], [])
        return jobs

    return eventually(check, JOB_SECONDS_MAX)


def wait_for_rollouts(node: Node, flow: str) -> None:
    def check() -> None:
        rollouts = [rollout for rollout in node.get("/v1/rollouts")["rollouts"] if rollout["flow"] == flow]
        loading = [rollout for rollout in rollouts if is_loading(node, rollout)]
        expect("the rollouts that have not begun", loading, [])

        # The log rejects a step if the clock jumps between its plan and its commit.
        for key in [rollout["rollout"] for rollout in rollouts if rollout["phase"] in LIVE]:
            expect(f"the step of {key} that is due", node.get(f"/v1/rollouts/{key}")["next_action"], None)

    eventually(check)


def is_at_work(job: Json) -> bool:
    """A job that has passed and must wait gets another reason."""
    return job["phase"] in ("queued", "running") or job["reason"] == "the challenger has passed its gates"


def is_loading(node: Node, rollout: Json) -> bool:
    """The cool-down after a rollback passes only with the calendar, so nothing may wait for it."""
    if rollout["phase"] not in PREPARING:
        return False

    waits = node.get(f"/v1/rollouts/{rollout['rollout']}").get("waits", [])
    return all(wait["kind"] != "cool_down" for wait in waits)
