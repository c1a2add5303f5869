"""The list of checks, each with its own folder and processes."""

import os
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from . import labels, losses, lost_disks, outages, primaries, restores

CHECKS: dict[str, Callable[[ExitStack, Path], None]] = {
    "sentinel": primaries.check_sentinel,
    "absent-sentinel": primaries.check_absent_sentinel,
    "two-primaries": primaries.check_two_primaries,
    "credentials": primaries.check_credentials,
    "hidden-policy": primaries.check_hidden_policy,
    "hung-primary": primaries.check_hung_primary,
    "local-limit": outages.check_local_limit,
    "moved-name": outages.check_moved_name,
    "shards-by-address": outages.check_shards_by_address,
    "refill": losses.check_refill,
    "double-in-backfill": losses.check_double_in_backfill,
    "pending-label": labels.check_pending_label,
    "erased-label": labels.check_erased_label,
    "erased-pair": labels.check_erased_pair,
    "erased-replica": labels.check_erased_replica,
    "erased-before-unit": labels.check_erased_before_unit,
    "erased-before-restore": restores.check_erased_before_restore,
    "resent-label": restores.check_resent_label,
    "resent-payment": restores.check_resent_payment,
    "import-after-restore": restores.check_import_after_restore,
    "refill-without-room": restores.check_refill_without_room,
    "restored-node-replaced": restores.check_restored_node_replaced,
    "retry-at-new-node": restores.check_retry_at_new_node,
    "backfill-after-restore": restores.check_backfill_after_restore,
    "resend-after-loss": lost_disks.check_resend_after_loss,
    "resend-after-backfill": lost_disks.check_resend_after_backfill,
    "resent-label-after-loss": lost_disks.check_resent_label_after_loss,
    "frozen-buckets": lost_disks.check_frozen_buckets,
    "zone-with-replica": losses.check_zone_with_replica,
    "zone-without-replica": losses.check_zone_without_replica,
}


def check_failovers(program: Path, names: list[str]) -> None:
    for name in names or CHECKS:
        with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            os.chdir(folder)
            try:
                CHECKS[name](stack, program)
            except BaseException:
                for log in Path().glob("*/log"):
                    print(f"{log}:\n{log.read_text()[-1500:]}")
                raise
        print(f"ok: {CHECKS[name].__doc__}", flush=True)
