"""Behaviour that only the client for TypeScript has: its forms of modules, its types, and a `fetch` of the caller."""

import os
import subprocess
from pathlib import Path

import pytest
from conftest import ROOT

TSC = ROOT / "node/clients/typescript/node_modules/.bin/tsc"
# A Node.js before 20.19 cannot require an ES module.
OLDER_NODE = ["node", "--no-experimental-require-module"]
PROGRAM = """
import { Client, verifyWebhook, type WebhookEvent } from "verdict-client";

export function requestIds(secret: string, body: string): (string | null)[] {
  const event = verifyWebhook<WebhookEvent>(secret, body, {});
  if (event.type === "case.resolved") return event.data.request_ids;
  // @ts-expect-error: only a case has a queue
  if (event.type === "decision.declined") return [event.data.request_id, event.data.queue];
  return [];
}

const headers = { "Idempotent-Replayed": "true" };
const fetch = async () => new Response('{"decision_id":"d","outcome":"approve"}', { headers });
const client = new Client({ nodes: "http://127.0.0.1:1", apiKey: "key", fetch });
client.decide("pay", {}).then((decision) => console.log(decision.outcome, decision.replayed));
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "node_modules").symlink_to(Path(os.environ["CLIENTS_JS"], "node_modules"))
    (tmp_path / "package.json").write_text('{"type": "commonjs"}')
    return tmp_path


def printed(project: Path, *command: str | Path) -> str:
    done = subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize("module", ["commonjs", "node16"])
def test_a_project_in_commonjs_compiles_and_runs(project: Path, module: str) -> None:
    (project / "shop.ts").write_text(PROGRAM)
    printed(project, TSC, "--strict", "--skipDefaultLibCheck", "--target", "es2022", "--module", module, "shop.ts")
    assert 'require("verdict-client")' in (project / "shop.js").read_text()
    assert printed(project, *OLDER_NODE, "shop.js") == "approve true\n"


def test_import_and_require_give_the_same_classes(project: Path) -> None:
    code = 'import("verdict-client").then((it) => console.log(it.NotFound === require("verdict-client").NotFound))'
    assert printed(project, "node", "--experimental-require-module", "--eval", code) == "true\n"


def test_an_item_without_json_does_not_fail_its_batch(project: Path) -> None:
    code = """
        const items = [{ decision_id: "d", request_id: "b", outcome: "approve" }];
        const fetch = async () => new Response(JSON.stringify({ items }));
        new (require("verdict-client").Client)({ nodes: "http://127.0.0.1:1", apiKey: "key", fetch })
          .decideBatch("pay", [{ input: { ratio: 1 / 0 } }, { request_id: "b", input: {} }])
          .then(([refused, decided]) => console.log(refused.name, decided.outcome));
    """
    assert printed(project, "node", "--eval", code) == "InvalidRequest approve\n"


def test_the_deadline_holds_for_a_fetch_that_ignores_its_signal(project: Path) -> None:
    code = """
        const signals = [];
        const fetch = (_, { signal }) => new Promise(() => signals.push(signal));
        const client = new (require("verdict-client").Client)({ nodes: "http://127.0.0.1:1", apiKey: "key", fetch });
        client
          .decide("pay", {}, { deadlineMs: 200, fallback: "review" })
          .then(({ outcome }) => console.log(outcome, signals.length > 0 && signals.every((it) => it.aborted)));
    """
    assert printed(project, "node", "--eval", code) == "review true\n"
