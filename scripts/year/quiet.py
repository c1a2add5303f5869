"""The checks that a healthy cluster has no marks, alerts or refusals, and that planned work pages nobody."""

from .cluster import Node
from .common import Json, eventually, expect
from .firm import PROBE
from .report import Report

DEGRADED_SHARE_MAX = 0.001
# The firm gives the learning loop new attacks and a broken field, so its alerts are true.
MODEL_ALERTS = ("rollout_", "learning_", "drift", "data_quality", "estimate", "performance_", "retrain_")
# These have such a prefix too, but report a stuck controller.
CONTROLLER_ALERTS = ("rollout_blocked", "rollout_harm_continues")
# Each of these pages after a delay in real time, which a stepped day never reaches. So none may even begin.
PAGING_ALERTS = {
    "backup_old",
    "cases_full",
    "cluster_split",
    "node_marks_decisions",
    "node_out_of_service",
    "records_lost",
    "rollout_harm_continues",
    "valkey_failing",
    "voter_down",
}


def judges_model(alert: str) -> bool:
    return alert.startswith(MODEL_ALERTS) and alert not in CONTROLLER_ALERTS


def read_marks(node: Node) -> Json:
    return node.post("/v1/decisions/payment", {"input": PROBE, "test": True})["degraded"]


def check_unmarked(nodes: list[Node]) -> None:
    eventually(lambda: expect("the marks", [mark for node in nodes for mark in read_marks(node)], []))


def read_open_losses(node: Node) -> list[Json]:
    return [loss for loss in node.get("/v1/admin/losses")["losses"] if not loss["accepted_by"]]


def accept_losses(node: Node) -> None:
    eventually(lambda: expect(f"whether {node.name} names a loss", bool(read_open_losses(node)), True))
    node.run("admin", "losses", "accept", "--why", "nothing has the records")


def check_quiet(nodes: list[Node]) -> None:
    """Waits until each node serves without a mark, and lists no loss and no alert."""

    def check() -> None:
        for node in nodes:
            node.get("/readyz")
            expect(f"the open losses at {node.name}", read_open_losses(node), [])
            expect(f"the marks at {node.name}", read_marks(node), [])

            alerts = node.get("/v1/alerts")["alerts"]
            of_cluster = [alert for alert in alerts if not judges_model(alert["name"])]
            expect(f"the alerts at {node.name}", of_cluster, [])

    eventually(check)


def check_no_pages(report: Report) -> None:
    names = (PAGING_ALERTS | report.paged) & report.first_seen.keys()
    expect("the pages of planned work", [f"{name} {report.first_seen[name]}" for name in sorted(names)], [])
    expect("the start of screening_incomplete", report.first_seen.get("screening_incomplete"), None)


def check_degraded_share(report: Report) -> None:
    """The firm's flows have no source, so each mark that the report counts is the cluster's own.

    The timeouts of homes measure the machine, so they only have the table.
    """
    degraded = sum(month.degraded for month in report.months) - report.timeouts
    payments = sum(month.payments for month in report.months)

    what = f"whether {degraded} degraded decisions for {payments} payments are fewer than {DEGRADED_SHARE_MAX:.1%}"
    expect(what, degraded < DEGRADED_SHARE_MAX * payments, True)
