"""What the guide's examples need beyond their pages: libraries, and the steps that a page leaves to its reader."""

import os
import re
import shutil
import sys
from dataclasses import dataclass, field
from pathlib import Path

from deploy_checks.common import ROOT, run

UV = "uv==0.13.15"
# The libraries that the examples import. The requirements of the clients' tests pin those without a version here.
LIBRARIES = ("adyen", "stripe", "xgboost-cpu", "openfeature-provider-ofrep==0.3.0", "openfeature-sdk==0.10.0")
# The parts of a checkout that the examples use. They are copied, because some examples write there.
CHECKOUT = ("docs/examples", "node/clients/python", "node/clients/typescript", "scripts/deploy/chart")


@dataclass(frozen=True)
class Context:
    """The surroundings of one block, in the block's language."""

    # Text that identifies the block on its page.
    marker: str
    before: str = ""
    after: str = ""
    # Patterns of placeholders, each with the text that takes its place.
    replacements: dict[str, str] = field(default_factory=dict)
    # A shell script that runs first, as a block of the page would.
    setup: str = ""
    # Whether the page tells its reader to stop the running node first.
    stops_node: bool = False
    # Names for scripts/install-tools.
    tools: tuple[str, ...] = ()

    def surround(self, code: str) -> str:
        for pattern, text in self.replacements.items():
            code = re.sub(pattern, text, code, flags=re.MULTILINE)
        return f"{self.before}\n{code}{self.after}\n"


# A client returns its fallback when it reaches no node, so the outcome alone proves nothing.
NO_FALLBACK = 'assert "client_fallback" not in decision["degraded"], decision'

DECIDE_UNDER_TWO_REVISIONS = """
decide() {
    curl --fail -sS http://127.0.0.1:7700/v1/decisions/payment -H "X-API-Key: $(cat verdict-dev/api-key)" \
        --json '{"input": {"card": "c", "terminal": "t", "amount": "200"}}'
}
decide > approved.json
verdict apply candidate --why 'a lower threshold'
decide > declined.json
"""

CONTEXTS = {
    "availability": [
        Context(
            "--topology three-regions",
            before="unset VERDICT_HTTP_ADDRESS VERDICT_CLUSTER_PEER_ADDRESS VERDICT_ADMIN_ADDRESS\n"
            "mkdir empty && cd empty",
        )
    ],
    "backtests": [
        Context("--flow payment --since", setup="verdict dev --catalogue live\n", before=DECIDE_UNDER_TWO_REVISIONS),
        Context(
            "--blame DECISION_ID",
            replacements={
                "DECISION_ID": '"$(jq -r .decision_id declined.json)"',
                "--recall 42": '--recall "$(jq .revision declined.json)"',
            },
            after='grep -F "$(jq -r .decision_id declined.json)" altered.csv',
            tools=("jq",),
        ),
    ],
    "classify-businesses": [
        Context(
            "cluster up",
            before="unset VERDICT_HTTP_ADDRESS VERDICT_CLUSTER_PEER_ADDRESS VERDICT_ADMIN_ADDRESS",
            stops_node=True,
        ),
        # The check downloads no model, so a second small network stands in for BERT.
        Context("--encoder", replacements={r"--encoder \S+": "--seed 2"}),
    ],
    "clients": [
        Context("verdict.Client(", before='api_key = open("shop.key").read().strip()', after=NO_FALLBACK),
        Context(
            "new Client(",
            before='const apiKey = (await import("node:fs")).readFileSync("shop.key", "utf8").trim();',
            after='if (decision.degraded.includes("client_fallback")) throw new Error(JSON.stringify(decision));',
        ),
    ],
    "deploy": [
        # There is no Docker and no Kubernetes here, so Helm only renders the chart.
        Context(
            "helm install",
            replacements={r"^(docker|kubectl) .*\n": "", "helm install (.*)": r"helm template \1 > rendered.yaml"},
            after="grep -F registry.example/verdict:0.1.0 rendered.yaml",
            tools=("helm",),
        )
    ],
    "flags": [
        Context("OFREPProvider(", after='assert api.get_client().get_boolean_value("new-checkout", False, user)')
    ],
    "going-live": [
        Context(
            "client.decide(",
            before='import verdict\nclient = verdict.Client()\namount = 720\nattempt_id = "order-1043"\n'
            'payment = {"card_id": "tok_42", "amount": amount}',
            after=NO_FALLBACK,
        )
    ],
    "import-models": [
        Context(
            "verdict.models.push(",
            before="import pandas, verdict, xgboost\nclient = verdict.Client()\n"
            'model = xgboost.XGBClassifier()\nmodel.load_model("docs/examples/xgboost/credit.json")\n'
            'rows = pandas.read_csv("docs/examples/loans.csv")',
        )
    ],
}


def copy_checkout(folder: Path) -> None:
    for part in CHECKOUT:
        shutil.copytree(ROOT / part, folder / part, ignore=shutil.ignore_patterns("node_modules", "dist"))


def install_python_client(environment: Path) -> None:
    """Creates a virtual environment with the client and the libraries that the examples import."""
    run(sys.executable, "-m", "venv", environment)
    run(environment / "bin/pip", "install", "--quiet", UV)

    # uv installs these libraries in a fraction of pip's time.
    install = (environment / "bin/uv", "pip", "install", "--quiet", "--python", environment / "bin/python")
    pins = ROOT / "node/clients/tests/requirements.txt"
    run(*install, "--constraint", pins, f"{ROOT}/node/clients/python[sklearn]", *LIBRARIES)


def extend_path(path: str, tools: tuple[str, ...]) -> str:
    """Returns the search path with the tools, which it installs if necessary."""
    folders = run(ROOT / "scripts/install-tools", *tools).strip() if tools else ""
    return f"{folders}{os.pathsep}{path}" if folders else path
