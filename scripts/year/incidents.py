"""Unplanned failures after the year. They prove that marks and pages work, so that their absence means something."""

import re
import shutil

from .cluster import Node
from .common import eventually, expect, expect_text
from .firm import PROBE, Firm
from .quiet import accept_losses, check_quiet

MINUTE = 60_000
# The alert about degraded decisions needs marks in three minutes, and ends after a hundred clean decisions.
MINUTES = 4
DECISIONS = 100
METRIC = re.compile(r'verdict_decisions_degraded_total\{flow="payment",cause="windows_lag"\} (\d+)')


def decide(node: Node, count: int) -> set[str]:
    """Returns the marks of some real decisions."""
    response = node.post("/v1/decisions/payment:batch", {"items": [{"input": PROBE}] * count})
    return {mark for decision in response["items"] for mark in decision["degraded"]}


def crash_node(firm: Firm) -> None:
    """The status, the metric and the alert name the cause of the marks, which end with the node's return."""
    survivor, _, crashed = firm.cluster.nodes
    crashed.kill()
    eventually(lambda: expect("the marks beside a crashed node", decide(survivor, 1), {"windows_partial"}))

    for _ in range(MINUTES):
        decide(survivor, DECISIONS)
        firm.clock.step_to(firm.clock.now() + MINUTE)
        survivor.wake()

    def check_reported() -> None:
        counts = survivor.get("/v1/status")["runtime"]["flows"]["payment"].get("degraded_by_cause", {})
        expect(f"whether {counts} has the marks", counts.get("windows_lag", 0) > MINUTES * DECISIONS, True)

        metric = METRIC.search(survivor.request_text("GET", "/metrics"))
        expect("whether the metric has the marks", metric is not None and int(metric[1]) >= counts["windows_lag"], True)
        expect_text("the alerts", str(survivor.get("/v1/alerts")["alerts"]), "decisions_degraded", "windows_lag")

    eventually(check_reported)

    crashed.start()
    crashed.wait_ready()
    eventually(lambda: expect("the marks after the node's return", decide(survivor, DECISIONS), set()))
    check_quiet(firm.cluster.nodes)


def lose_journal(firm: Firm) -> None:
    """A journal goes with its replica. That pages once, and the cluster is quiet after the acceptance."""
    nodes = firm.cluster.nodes
    lost, survivor, _ = nodes

    for node in nodes:
        node.kill()
        shutil.rmtree(node.folder / "data/copies", ignore_errors=True)
    shutil.rmtree(lost.folder / "data")

    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()

    def check_paged() -> None:
        alerts = survivor.get("/v1/alerts")["alerts"]
        pages = [(alert["name"], bool(alert.get("action"))) for alert in alerts if alert.get("page")]
        expect(f"the pages among {alerts}, with an action", pages, [("records_lost", True)])

    eventually(check_paged)
    accept_losses(survivor)
    check_quiet(nodes)
