"""Upgrades by the chart's Jobs and by the .deb. The nodes begin with the program in OLD_PROGRAM, if that is set."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from .chart import render
from .client import Client, await_cluster
from .common import Json, attempt, find_deb, require, run, wait
from .hosts import IMAGE, Host, make_volume
from .pods import DATA, Release, finish

PROGRAM = "/usr/bin/verdict"
# Stand-ins for systemd, which runs in no chroot. Like the unit, a start returns when the node is ready.
SYSTEMD = {
    "systemctl": 'case "$*" in *MainPID*) cat /run/verdict.pid ;; esac',
    "deb-systemd-invoke": """
        if [ -s /run/verdict.pid ]; then
            kill "$(cat /run/verdict.pid)"
            while [ -e "/proc/$(cat /run/verdict.pid)/exe" ]; do sleep 0.1; done
        fi
        cd /var/lib/verdict
        setpriv --reuid verdict --regid verdict --clear-groups verdict node --config /etc/verdict/node.toml \\
            </dev/null >>/node.log 2>&1 &
        echo $! >/run/verdict.pid
        [ "$1" = start ] || until verdict --json status --key operator.key --node "$(cat /admin-address)" 2>&1 |
            grep -q '"ready":true'; do kill -0 $!; sleep 0.5; done""",
}


def find_old_program() -> Path:
    return Path(os.environ.get("OLD_PROGRAM", IMAGE / PROGRAM[1:]))


def run_job(release: Release, job: Json, volume: Path) -> None:
    """Runs the containers of a Job in their order, as a kubelet would."""
    spec = job["spec"]["template"]["spec"]
    for container in spec.get("initContainers", []) + spec["containers"]:
        host = release.pod(0, {"spec": spec | {"containers": [container]}})
        host.name = job["metadata"]["name"]
        host.writable[DATA] = volume
        host.connect()
        host.execute(*host.command)
        host.disconnect()


def is_frozen(node: Host) -> bool:
    return bool(node.get("/v1/status").get("frozen"))


def check_pods() -> str:
    # No Service runs here. The first pod is the last to be replaced.
    url = "http://verdict-0.verdict-peers.payments.svc.cluster.local:7700"
    values = {"upgrade": {"hooks": "always", "url": url}, "settings": {"node": {"drain_delay_ms": 500}}}
    # An upgraded release may still serve plain HTTP.
    values |= {"existingSecret": "own", "tls": {"enabled": False}}
    release = Release(values | {"backup": {"existingClaim": "backups"}})
    nodes = [release.pod(number) for number in range(3)]
    for node in nodes:
        node.read_only[PROGRAM] = find_old_program()
        node.start()
    first, client = await_cluster(nodes), Client(nodes)

    def replace(node: Host) -> None:
        node.stop()
        del node.read_only[PROGRAM]
        node.start()
        wait("a new pod becomes ready, with or without a leader", lambda: node.get("/readyz") is not None)

    def upgrade() -> None:
        without_store = render(values)["Job/verdict-prepare"]
        for job in (release.objects["Job/verdict-prepare"], without_store):
            scratch = make_volume(Path("scratch"))
            run_job(release, job, scratch)
            require((scratch / "data/raft").is_dir(), "the drill has restored the backup")
        require(is_frozen(nodes[0]), "the first Job freezes the cluster")

        for node in reversed(nodes):
            replace(node)
        require(is_frozen(nodes[0]), "the freeze outlasts the restarts")

        run_job(release, release.objects["Job/verdict-finish"], make_volume(Path("scratch")))
        wait("the second Job releases the freeze", lambda: not is_frozen(nodes[0]))

    client.run_during(upgrade)
    return f"checked, backed up, froze, restarted and released; {finish(client, nodes, first)}"


class Machine:
    """A Debian system with the package. All machines share this network, so each has its own ports."""

    def __init__(self, number: int, count: int) -> None:
        self.root = Path(f"machine-{number}")
        run("cp", "--archive", os.environ["DEBIAN_SYSTEM"], self.root)
        run("mount", "-t", "proc", "proc", self.root / "proc")
        shutil.copy(find_deb(), self.root / "new.deb")
        self.run("dpkg --install /new.deb")
        shutil.copy(find_old_program(), self.root / PROGRAM[1:])

        for name, text in SYSTEMD.items():
            (self.root / "usr/local/bin" / name).write_text(f"#!/bin/sh -e\n{text}\n")
            (self.root / "usr/local/bin" / name).chmod(0o755)
        (self.root / "run/systemd/system").mkdir(parents=True)

        self.admin_address = f"127.0.0.1:77{number}2"
        (self.root / "admin-address").write_text(self.admin_address)
        peers = [f"127.0.0.1:77{other}1" for other in range(1, count + 1)]
        self.settings = self.root / "etc/verdict/node.toml"
        self.edit_settings("peers = []", f"peers = {json.dumps(peers)}")
        self.edit_settings('"0.0.0.0:7701"', f'"127.0.0.1:77{number}1"')
        self.edit_settings('"127.0.0.1:7700"', f'"127.0.0.1:77{number}0"')
        self.edit_settings("[admin]", f'[archive]\nurl = "/store"\n\n[admin]\naddress = "{self.admin_address}"')
        self.edit_settings("[node]", f'[node]\nname = "machine-{number}"')
        self.run("echo 0123456789abcdef0123456789abcdef | install -m 640 -g verdict /dev/stdin /etc/verdict/secret")

        (self.root / "store").mkdir()
        run("mount", "--bind", "store", self.root / "store")
        self.run("chown verdict /store")
        (self.root / "node.log").touch()
        Path(f"{self.root}.log").hardlink_to(self.root / "node.log")

    def edit_settings(self, old: str, new: str) -> None:
        self.settings.write_text(self.settings.read_text().replace(old, new))

    def attempt(self, line: str) -> subprocess.CompletedProcess[str]:
        path = "PATH=/usr/local/bin:/usr/sbin:/usr/bin"
        return attempt("chroot", self.root, "env", "--ignore-environment", path, "sh", "-ec", line)

    def run(self, line: str) -> str:
        done = self.attempt(line)
        require(done.returncode == 0, f"{self.root}: {line}\n{done.stdout}{done.stderr}")
        return done.stdout

    def admin(self, words: str) -> Json:
        command = f"verdict --json admin --key /var/lib/verdict/operator.key --node {self.admin_address} {words}"
        return json.loads(self.run(f"setpriv --reuid verdict --regid verdict --clear-groups {command}"))

    def is_frozen(self) -> bool:
        return bool(self.admin("status").get("frozen"))

    def process(self) -> str:
        return (self.root / "run/verdict.pid").read_text()


def check_refusal(machine: Machine) -> None:
    before = machine.process()
    machine.edit_settings("[node]", "[node]\nno_such_setting = 1")
    done = machine.attempt("dpkg --install /new.deb")
    require(done.returncode and "no_such_setting" in done.stderr, f"wrong settings stop the upgrade: {done.stderr}")
    require(machine.process() == before, "a failed check restarts no node")
    machine.edit_settings("\nno_such_setting = 1", "")


def check_machines() -> str:
    Path("store").mkdir()
    machines = [Machine(number, 3) for number in (1, 2, 3)]
    first, second, last = machines
    for machine in machines:
        machine.run("deb-systemd-invoke start")
    wait("the machines are one cluster", lambda: all(len(one.admin("members")["peers"]) == 3 for one in machines))

    check_refusal(first)
    require(not last.is_frozen(), "a failed check leaves no freeze")

    before = [machine.process() for machine in machines]
    output = first.run("dpkg --configure verdict-node")
    require("Wrote backup" in output and "in a drill" in output, f"the first machine rehearses: {output}")
    require(not (first.root / "var/lib/verdict/upgrade-drill").exists(), "the drill's records are deleted")

    output = second.run("dpkg --install /new.deb")
    if "OLD_PROGRAM" in os.environ:
        require("Wrote backup" not in output, f"the second machine makes no pause: {output}")
        require(second.is_frozen(), "the freeze stays while a machine has the old program")

    last.run("dpkg --install /new.deb")
    require(not set(before) & {machine.process() for machine in machines}, "every node has restarted")
    wait("the last machine releases the freeze", lambda: not any(machine.is_frozen() for machine in machines))

    first.admin("freeze --all --why incident")
    output = first.run("dpkg --install /new.deb")
    require("Wrote backup" in output and first.is_frozen(), f"a person's freeze stays: {output}")

    for machine in machines:
        machine.run('kill -KILL "$(cat /run/verdict.pid)"')
        run("umount", "--lazy", machine.root / "proc", machine.root / "store")
    return "three machines refused wrong settings, rehearsed, froze, restarted and released; a person's freeze stayed"
