"""How a node finds its primaries, and logs in."""

import signal
from contextlib import ExitStack
from pathlib import Path

from deploy_checks.common import attempt, make_certificate, require, wait

from .processes import Node, Server, free_port, start_proxy


def check_sentinel(stack: ExitStack, program: Path) -> None:
    """A node follows a Sentinel, also while the old primary takes writes."""
    secured = ["requirepass data", "primaryauth data"]
    old = Server(stack, *secured, login=["-a", "data"])
    new = Server(stack, *secured, f"replicaof 127.0.0.1 {old.port}", login=["-a", "data"])
    new.wait_for("info replication", "link_status:up")
    watch = [f"sentinel monitor shop 127.0.0.1 {old.port} 1", "sentinel auth-pass shop data"]
    watch += ["sentinel down-after-milliseconds shop 1500", "sentinel failover-timeout shop 5000", "requirepass watch"]
    sentinel = Server(stack, *watch, login=["-a", "watch"])

    passwords = {"windows.valkey_password": "data", "windows.valkey_sentinel_password": "watch"}
    node = Node(stack, program, [sentinel.url], passwords)
    node.put_flow("long", "1h")
    node.pay("long", ["card"] * 3)
    old.kill()
    node.pay("long", ["card"] * 4)
    node.expect("long", "card", 7)

    old.start()
    node.start()
    node.expect("long", "card", 7)
    require("cmdstat_eval" not in old.ask("info commandstats"), "the node uses the old primary")

    old.ask(f"replicaof 127.0.0.1 {new.port}")
    old.wait_for("info replication", "link_status:up")
    sentinel.wait_for("sentinel failover shop", "OK")
    old.wait_for("info commandstats", "cmdstat_eval")
    sentinel.kill()
    node.pay("long", ["card"])
    node.expect("long", "card", 8)


def check_absent_sentinel(stack: ExitStack, program: Path) -> None:
    """Without its Sentinel a node warns, and connects again only to the same process as a primary."""
    server = Server(stack, "user verdict on >data ~* +@all -client")
    sentinel = Server(stack, f"sentinel monitor shop 127.0.0.1 {server.port} 1", "user verdict on >data +@all")
    node = Node(stack, program, [sentinel.url.replace("//", "//verdict:data@")])
    node.put_flow("long", "1h")
    require("setinfo" not in server.ask("acl log"), "a connection leaves a denial")

    sentinel.kill()
    wait("a warning names the Sentinel", lambda: f":{sentinel.port}" in node.warnings())
    require("no Sentinel" in str(node.call("/v1/admin/safe-to-stop")["warnings"]), "safe-to-stop does not warn")
    server.ask("client kill user verdict")
    node.pay("long", ["card"])
    node.expect("long", "card", 1)

    other = Server(stack)
    server.ask(f"replicaof 127.0.0.1 {other.port}")
    wait("the node refuses a replica", lambda: "is a replica" in node.warnings())
    server.kill()
    server.start()
    wait("the node refuses a new process", lambda: "may have restarted" in node.warnings())
    require("windows_partial" in str(node.call("/v1/admin/safe-to-stop")["warnings"]), "safe-to-stop does not warn")

    sentinel.start()
    node.expect("long", "card", 1)
    wait("the warning ends", lambda: "Sentinel" not in node.warnings())


def check_two_primaries(stack: ExitStack, program: Path) -> None:
    """Without Sentinel, a restarted node prefers the primary that is in use."""
    old = Server(stack)
    new = Server(stack, f"replicaof 127.0.0.1 {old.port}")
    node = Node(stack, program, [old.url, new.url])
    node.put_flow("long", "1h")

    old.kill()
    new.ask("replicaof no one")
    node.pay("long", ["card"] * 7)
    node.expect("long", "card", 7)

    old.start()
    node.start()
    node.expect("long", "card", 7)
    require(int(old.ask("dbsize")) == 0, "the node uses the old primary")


def check_credentials(stack: ExitStack, program: Path) -> None:
    """A node shows its certificate, and reads a new one and a new password without a restart."""
    certificate, key, password = (Path(name).resolve() for name in ["tls.crt", "tls.key", "password"])
    make_certificate(certificate, key, "localhost")
    password.write_text("first")

    tls = ["port 0", "tls-port {port}", f"tls-key-file {key}"]
    tls += [f"tls-cert-file {certificate}", f"tls-ca-cert-file {certificate}"]
    login = ["--tls", "--cacert", str(certificate), "--cert", str(certificate), "--key", str(key), "-a"]
    server = Server(stack, *tls, "requirepass first", login=[*login, "first"])

    files = {"ca_file": certificate, "cert_file": certificate, "key_file": key, "password": f"file:{password}"}
    settings = {f"windows.valkey_{name}": str(value) for name, value in files.items()}
    node = Node(stack, program, [f"rediss://localhost:{server.port}"], settings)
    node.put_flow("long", "1h")
    node.pay("long", ["card"])

    server.kill()
    make_certificate(certificate, key, "localhost")
    password.write_text("second")
    server.lines.append("requirepass second")
    server.login = [*login, "second"]
    server.start()
    node.expect("long", "card", 1)
    wait("a metric has its end", lambda: node.metric('verdict_certificate_end_seconds{certificate="valkey"}'))

    node.kill()
    make_certificate(Path("other.crt"), key, "localhost")
    for command in ["check-config", "node"]:
        data_dir = f"node.data_dir={node.folder / 'data'}"
        done = attempt(program, command, "--config", node.folder / "node.toml", "--set", data_dir)
        text = done.stdout + done.stderr
        require(done.returncode and "no pair" in text and "VD0812 VD0812" not in text, f"{command} prints {text}")


def check_hidden_policy(stack: ExitStack, program: Path) -> None:
    """A server that hides its eviction policy is used only with the setting."""
    server = Server(stack)
    url = start_proxy(stack, lambda: server, lambda data: data.replace(b"maxmemory_policy", b"maxmemory_hidden"))

    node = Node(stack, program, [url])
    wait("a warning names the setting", lambda: "valkey_assume_noeviction" in node.warnings())
    node.settings["windows.valkey_assume_noeviction"] = True
    node.start()
    node.put_flow("long", "1h")


def check_hung_primary(stack: ExitStack, program: Path) -> None:
    """A hung primary of a cluster costs only its own slots, though it is the only listed address."""
    clustered = ["cluster-enabled yes", "cluster-require-full-coverage no"]
    servers = [Server(stack, *clustered, f"cluster-port {free_port()}") for _ in range(3)]
    hung = servers[0]
    hung.ask(f"--cluster create {' '.join(f'127.0.0.1:{server.port}' for server in servers)} --cluster-yes")
    for server in servers:
        server.wait_for("cluster info", "cluster_state:ok")
    own_lanes = sum("MOVED" not in hung.ask(f"exists vd{{{lane:02o}}}") for lane in range(64))

    node = Node(stack, program, [hung.url])
    node.put_flow("long", "1h")
    hung.signal(signal.SIGSTOP)
    wait("its lanes are down", lambda: node.metric("verdict_valkey_lanes_down") >= own_lanes)
    wait("a warning has its address", lambda: f":{hung.port}" in node.warnings())

    cards = [f"card-{number}" for number in range(30)]
    made = zip(cards, node.pay("long", cards), strict=True)
    healthy = [card for card, decision in made if not decision["degraded"]]
    servers[1].ask("config resetstat")
    while "cluster|slots:calls=3" not in servers[1].ask("info commandstats"):
        require(node.metric("verdict_valkey_lanes_down") == own_lanes, "lanes of healthy primaries are down")
        require(not any(one["degraded"] for one in node.pay("long", healthy, True)), "a healthy lane is marked")

    hung.signal(signal.SIGCONT)
    for card in cards:
        node.expect("long", card, 1)
