"""One upgrade by the procedure of docs/guide/backup-and-upgrade.md, with all its checks."""

import random
import time
from contextlib import ExitStack
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from deploy_checks.common import Json, require, wait
from valkey_failover.processes import Server

from . import backups, folder, partition
from .cluster import Cluster, Node, Shape
from .ledger import DURABLE, EXACT, PLAIN, VALKEY, Ledger, Payment, check_records
from .partition import FLAG, Crossing

# The changes that a lagging node misses, and the settings by which its leader then has only a snapshot for it.
MISSED_CHANGES = 60
EARLY_SNAPSHOTS = {"cluster.snapshot_entries": 20, "cluster.entries_kept": 5}
# The first kill comes at most this long after the start. Each further one waits longer by the factor.
FIRST_KILL_S = 0.02
KILL_FACTOR = 1.6


class Lag(Enum):
    """What a node needs that was down before the upgrade."""

    ENTRIES = auto()
    SNAPSHOT = auto()


@dataclass(frozen=True)
class Scenario:
    about: str
    shape: Shape
    is_leader_first: bool = False
    # The lagging node is upgraded first, so the new majority needs it for the migration entry.
    lag: Lag | None = None
    has_kills: bool = False
    has_valkey: bool = False
    has_restores: bool = False


@dataclass(frozen=True)
class Programs:
    old: Path
    new: Path


class Upgrade:
    def __init__(self, stack: ExitStack, programs: Programs, scenario: Scenario) -> None:
        self.programs = programs
        self.scenario = scenario
        self.flags: list[str] = []
        self.crossings: list[Crossing] = []
        self.kills = 0

        flows = [PLAIN, DURABLE, EXACT]
        settings: dict[str, Json] = {}
        if scenario.lag is Lag.SNAPSHOT:
            settings |= EARLY_SNAPSHOTS
        if scenario.has_valkey:
            flows.append(VALKEY)
            settings |= {"windows.valkey": [Server(stack).url], "windows.valkey_timeout_ms": 900}

        self.cluster = Cluster(stack, programs.old, scenario.shape, settings)
        self.ledger = Ledger(self.cluster.nodes, flows)
        folder.apply(self.cluster.voters[0])
        objects = [item for flow in flows for item in flow.objects()]
        self.cluster.wait_served(self.cluster.voters[0].change(*objects))
        for node in self.cluster.nodes:
            self.ledger.check_counts(node)

    def run(self) -> str:
        leader = self.cluster.find_leader()
        others = [node for node in self.cluster.voters if node is not leader]
        order = [leader, *others] if self.scenario.is_leader_first else [*others, leader]
        order += self.cluster.learners
        old_version = leader.get("/v1/admin/members")["version"]

        with self.ledger.traffic():
            self.ledger.wait_for_payments()
            if self.scenario.lag:
                self.let_lag(order[0], leader)
            elif len(order) > 1:
                self.crossings = [Crossing(order[0], order[-1]), Crossing(order[-1], order[0])]

            backed_up = list(self.ledger.payments)
            backup = backups.back_up(leader)
            if self.scenario.has_restores:
                backups.check_restore(self.cluster, self.programs.new, ["--drill"], backed_up)

            leader.admin("freeze", "--all", "--why", "upgrade")
            for position, node in enumerate(order, start=1):
                self.replace_program(node)
                self.ledger.wait_for_payments()
                if position < len(order):
                    self.check_partition(order[:position], order[position:])

            self.release_freeze(order[0], old_version)
            self.ledger.wait_for_payments()

        self.check_result()
        if self.scenario.has_restores:
            self.check_way_back(backup, backed_up)

        marked = sum(bool(payment.decision["degraded"]) for payment in self.ledger.payments)
        kills = f", {self.kills} kills" if self.kills else ""
        return f"{len(self.ledger.payments)} decisions, {marked} marked, {len(self.flags)} changes{kills}"

    def put_flag(self, node: Node) -> None:
        name = f"flag-{len(self.flags)}"
        node.change(("flag", name, FLAG))
        self.flags.append(name)

    def let_lag(self, lagging: Node, leader: Node) -> None:
        last_index = lagging.get("/v1/admin/members")["last_index"]
        lagging.stop()
        for _ in range(MISSED_CHANGES):
            self.put_flag(leader)

        def has_purged(node: Node) -> bool:
            return bool(node.get("/v1/admin/members")["purged_index"] > last_index + 1)

        running = [node for node in self.cluster.nodes if node is not lagging]
        if self.scenario.lag is Lag.SNAPSHOT:
            wait("the logs lack what the lagging node needs", lambda: all(map(has_purged, running)))
        else:
            require(not any(map(has_purged, running)), "the logs have what the lagging node needs")

    def replace_program(self, node: Node) -> None:
        if node.is_serving:
            node.stop()

        node.program = self.programs.new
        if self.scenario.has_kills:
            self.kill_during_starts(node)
        node.start()

    def kill_during_starts(self, node: Node) -> None:
        """Kills each start later than the one before, until one has become ready."""
        delay_s = random.uniform(0, FIRST_KILL_S) + FIRST_KILL_S / 10
        was_ready = False
        while not was_ready:
            node.launch()
            deadline = time.monotonic() + delay_s
            while not was_ready and time.monotonic() < deadline:
                was_ready = node.is_ready()
                time.sleep(FIRST_KILL_S / 10)

            node.kill()
            self.kills += 1
            delay_s *= KILL_FACTOR
            require(delay_s < 600, f"{node.name} becomes ready between the kills")

    def check_partition(self, upgraded: list[Node], waiting: list[Node]) -> None:
        voters = self.cluster.voters
        new_leads = 2 * sum(node in voters for node in upgraded) > len(voters)
        old_leads = 2 * sum(node in voters for node in waiting) > len(voters)

        for node in upgraded + waiting:
            partition.check_marked(node)

        for side, leads in ((upgraded, new_leads), (waiting, old_leads)):
            if leads:
                self.put_flag(side[0])
            else:
                partition.check_minority(side[0])
        partition.check_explained(upgraded[0])

        if len(upgraded) == 1:
            for crossing in self.crossings:
                crossing.check_during(has_leader=old_leads and crossing.asked in waiting)

    def release_freeze(self, node: Node, old_version: int) -> None:
        def has_migrated(member: Node) -> bool:
            return bool(member.get("/v1/admin/members")["version"] > old_version)

        wait("every node has the migration entry", lambda: all(map(has_migrated, self.cluster.nodes)))
        require(node.get("/v1/status")["frozen"], "the freeze outlasts the restarts")

        node.admin("freeze", "--release")
        wait(
            "the freeze ends", lambda: not any(member.get("/v1/status").get("frozen") for member in self.cluster.nodes)
        )

    def check_result(self) -> None:
        self.ledger.check_marks()
        for crossing in self.crossings:
            crossing.check_afterwards()

        for node in self.cluster.nodes:
            self.ledger.check_counts(node)
            partition.check_ended(node)
            for name in self.flags:
                node.get(f"/v1/objects/flag/{name}")

            losses = node.get("/v1/admin/losses")["losses"]
            require(not losses, f"{node.name} reports losses: {losses}")
        check_records(self.cluster.nodes, self.ledger.payments)
        folder.check_after_upgrade(self.cluster.find_leader())

        # The refused start must leave the folder as it was.
        node = self.cluster.nodes[-1]
        node.stop()
        backups.check_no_downgrade(node, self.programs.old)
        node.start()
        self.ledger.check_counts(node)

    def check_way_back(self, backup: str, payments: list[Payment]) -> None:
        """Restores with the old program, after the new one has written to the store."""
        backups.back_up(self.cluster.voters[0])
        for node in self.cluster.nodes:
            node.stop()

        backups.check_restore(self.cluster, self.programs.old, [backup], payments)
