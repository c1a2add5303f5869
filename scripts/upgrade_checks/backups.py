"""The rehearsal and the way back: both restore the backup that the old program made."""

import json
from contextlib import ExitStack
from pathlib import Path

from deploy_checks.common import attempt, require, run, wait

from .cluster import OPERATOR_SETTINGS, Cluster, Node
from .ledger import Payment, check_records


def back_up(node: Node) -> str:
    """Returns the id of a new backup in the store."""
    return str(json.loads(node.admin("--json", "backup"))["id"])


def check_restore(cluster: Cluster, program: Path, arguments: list[str], payments: list[Payment]) -> None:
    """Restores a backup on a spare node, which must have the payments."""
    with ExitStack() as stack:
        spare = Node(stack, "spare", program, cluster.settings | OPERATOR_SETTINGS)
        spare.write_settings()
        run(program, "check-config", "--config", spare.config)
        run(program, "restore", "--config", spare.config, *arguments)

        spare.start()
        wait("the restored node reads its journals", lambda: spare.get(payments[0].path))
        check_records([spare], payments)


def check_no_downgrade(node: Node, old_program: Path) -> None:
    """Starts the old program on the folder of a stopped node."""
    done = attempt("timeout", "60", old_program, "node", "--config", node.config)
    output = done.stdout + done.stderr
    require(done.returncode == 1 and "VD0702" in output, f"the old program refuses a migrated folder: {output}")
