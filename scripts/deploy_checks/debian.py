"""The .deb: its unit and settings as processes, and its life in a Debian system. Also the build of the image there."""

import json
import os
import re
import secrets
import shutil
import socket
from pathlib import Path

from .client import await_cluster, await_operator
from .common import DEPLOY, ROOT, TIMEOUT_S, attempt, find_deb, make_certificate, require, run
from .hosts import IMAGE, USER, Host, make_volume

UNIT = "lib/systemd/system/verdict.service"
ENABLED = "etc/systemd/system/multi-user.target.wants/verdict.service"


def read_file(path: str) -> str:
    return run("sh", "-c", 'dpkg-deb --fsys-tarfile "$0" | tar --extract --to-stdout "./$1"', find_deb(), path)


def check_unit() -> str:
    unit = read_file(UNIT)
    Path("verdict.service").write_text(unit.replace("=/usr/bin/", f"={IMAGE.resolve()}/usr/bin/"))
    done = attempt("systemd-analyze", "verify", "--man=no", "./verdict.service")
    require(done.returncode == 0 and "verdict.service" not in done.stderr, f"the unit is valid: {done.stderr}")
    run("systemd-analyze", "security", "--offline=true", "--threshold=20", "./verdict.service")

    # The edits of docs/internals/deploy/debian.md. All machines get the same files.
    names = ["a.example", "b.example", "c.example"]
    settings = read_file("usr/share/verdict-node/node.toml").replace('address = "127.0.0.1:7700"\n', "")
    settings = settings.replace("peers = []", f"peers = {json.dumps([f'{name}:7701' for name in names])}")
    folder = make_volume(Path("debian/settings"))
    (folder / "node.toml").write_text(re.sub(r"^# (?=(address|tls_\w+) =)", "", settings, flags=re.MULTILINE))
    for file in ("secret", "local-key"):
        (folder / file).write_text(secrets.token_hex(32) + "\n")
    make_certificate(folder / "certificate.pem", folder / "key.pem", "verdict.example")
    command = re.findall(r"^ExecStart=(.*)", unit, re.MULTILINE)[0].split()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        notify = make_volume(Path("debian/run")) / "notify"
        systemd.bind(str(notify))
        notify.chmod(0o777)
        systemd.settimeout(TIMEOUT_S)
        nodes = []
        for name in names:
            state = {"/var/lib/verdict": make_volume(Path("debian", name))}
            node = Host(name, command, state, {"/etc/verdict": folder, "/run/systemd": notify.parent})
            # Debian's installer gives a machine's own name this address.
            node.read_only["/etc/hosts"] = Path("debian", f"{name}.hosts")
            node.read_only["/etc/hosts"].write_text(f"127.0.0.1 localhost\n127.0.1.1 {name} {name[0]}\n")
            node.environment["NOTIFY_SOCKET"] = "/run/systemd/notify"
            node.key, node.certificate = (folder / "local-key").read_text().strip(), folder / "certificate.pem"
            node.start()
            nodes.append(node)
        ready = 0
        while ready < 3:
            ready += b"READY=1" in systemd.recv(4096)
    await_cluster(nodes)
    await_operator(nodes[2])
    for node in nodes:
        node.kill()
    return "the unit is valid; one settings file and one secret gave a cluster, and each node reported READY=1"


def check_package() -> str:
    report = run("lintian", "--fail-on", "error", find_deb())
    system = Path("system")
    run("cp", "--archive", os.environ["DEBIAN_SYSTEM"], system)
    shutil.copy(find_deb(), system / "first.deb")
    run("dpkg-deb", "--raw-extract", find_deb(), "second")
    control = Path("second/DEBIAN/control")
    control.write_text(re.sub(r"^Version: .*", r"\g<0>+1", control.read_text(), flags=re.MULTILINE))
    run("dpkg-deb", "-Znone", "--build", "second", system / "second.deb")
    run("mount", "-t", "proc", "proc", system / "proc")

    def inside(line: str) -> str:
        return run("chroot", system, "env", "--ignore-environment", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", line)

    inside("apt-get install --yes /first.deb")
    require((system / ENABLED).is_symlink(), "the service is enabled")
    modes = inside("stat --format '%a %U %G' /var/lib/verdict /etc/verdict/*").splitlines()
    require(modes == ["700 verdict verdict", "640 root verdict", "640 root verdict"], f"the files are private: {modes}")
    inside("systemd-analyze verify --man=no verdict.service; test -f /usr/share/man/man1/verdict-node.1.gz")
    inside("echo 0123456789abcdef0123456789abcdef | install -m 640 -g verdict /dev/stdin /etc/verdict/secret")
    inside("""sed -i 's/^peers = .*/peers = ["127.0.0.1:7701"]\\nexpect = 1/' /etc/verdict/node.toml""")
    # Runs the node until one command of an operator has succeeded.
    serve = """cd /var/lib/verdict
        setpriv --reuid verdict --regid verdict --clear-groups verdict node --config /etc/verdict/node.toml &
        trap "kill $!; wait" EXIT
        until verdict admin --key operator.key {}; do kill -0 $!; [ $((tries += 1)) -lt 180 ]; sleep 1; done"""
    inside(serve.format("keys api shop --role decider --why before"))
    files = inside("cat /etc/verdict/*")
    inside("systemctl disable verdict; apt-get install --yes /second.deb")
    require(inside("cat /etc/verdict/*") == files, "an upgrade keeps the settings")
    require(not (system / ENABLED).is_symlink(), "an upgrade leaves a disabled service so")
    require("shop" in inside(serve.format("keys list")), "an upgrade keeps the state")
    inside("systemctl enable verdict; apt-get purge --yes verdict-node")
    left = inside("find /etc /usr -name '*verdict*'")
    require(not left, f"a purge removes the program and the settings: {left}")
    require((system / "var/lib/verdict/data/raft").is_dir(), "a purge keeps the state")
    run("umount", system / "proc")
    return f"installed, upgraded and purged; lintian has no error\n{report}".strip()


def check_image() -> str:
    buildah = ["buildah", "--root", str(Path("layers").resolve()), "--runroot=/run/layers", "--storage-driver=vfs"]
    # A system from debootstrap stands in for the base image, and the .deb for the stage that compiles.
    base = run(*buildah, "from", "scratch").strip()
    run(*buildah, "copy", base, os.environ["DEBIAN_SYSTEM"], "/")
    run(*buildah, "commit", "--rm", base, "localhost/debian:bookworm-slim")
    options = ["--isolation=chroot", "--pull-never", "--tag=localhost/verdict", "--build-context=packages=packages"]
    run(*buildah, "build", *options, "--file", DEPLOY / "Containerfile", ROOT)
    run(*buildah, "push", "localhost/verdict", "oci:oci:verdict")
    run("umoci", "unpack", "--image", "oci:verdict", "bundle")
    user = json.loads(Path("bundle/config.json").read_text())["process"]["user"]
    require(user["uid"] == USER == Path("bundle/rootfs/var/lib/verdict").stat().st_uid, f"the image's user: {user}")
    shutil.rmtree(IMAGE)
    Path("bundle/rootfs").rename(IMAGE)
    extra = sum(path.stat().st_size for path in IMAGE.rglob("*") if path.is_file() and path.name != "verdict")
    return f"buildah built the image, which has {extra / 1e6:.1f} MB beside the program; later parts run in it"
