// An analyst's walk in Chromium: three real nodes, behind a load balancer with a path prefix.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { audit, eventually, launch, openTab, pause, program, settle } from "./support.js";

const MARKUP = `<img src=x onerror="window.broken=1"><b>bold</b>`;
const FILES = {
  "flows/pay.yaml": `flow: pay
unit: account
label: fraud
fields:
  account: { type: symbol }
  card: { type: symbol, indexed: true }
  amount: { type: decimal }
  note: { type: string }
rules: [pay_rules]
score:
  levels: { medium: 300, high: 600, critical: 850 } # agreed in May
`,
  "rules/pay_rules.yaml": `# The risk team's rules.
rule_set: pay_rules
flow: pay
rules:
  - id: large   # since the incident
    description: '${MARKUP}'
    category: fraud
    severity: low
    when: amount > 1000 || listed("blocked", card)
    then: { points: 700 }
`,
  "labels/fraud.yaml":
    "label: fraud\noutcomes: [{ outcome: chargeback, means: positive }]\nmature_after: 1s\nsilence: negative\n",
  "metrics/approved.yaml": "metric: approved\ntype: binary\nsource: { decision: outcome, outcomes: [approve] }\n",
  "lists/blocked.csv": "value\nstolen\n",
  "tables/bands.csv": "amount,then.points\n> 10,5\n",
};

const folder = mkdtempSync(join(tmpdir(), "verdict-console-"));
const verdict = (...words) =>
  execFileSync(program, words, { cwd: folder, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
let cluster, balancer, browser, page, troubles, base, traffic, restarted;
let isSending = true;

async function api(path, body, node = cluster.nodes.at(-1)) {
  const headers = { "X-API-Key": cluster.api_key, "Content-Type": "application/json" };
  const response = await fetch(node.http + path, {
    method: body ? "POST" : "GET",
    headers,
    body: JSON.stringify(body),
  });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}
const change = (why, ...changes) =>
  api("/v1/changes", { request_id: randomUUID(), why, changes: changes.map((it) => ({ op: "put", ...it })) });
const pay = (account, card, node) =>
  api("/v1/decisions/pay", { input: { account, card, amount: 50, note: MARKUP } }, node);
const button = (name, within = page) => within.getByRole("button", { name, exact: true });
const open = async (address, tab = page) => {
  await tab.goto(`${base}ui#${address}`);
  await settle(tab);
};

async function confirm(title, verb = title) {
  await button(title).first().click();
  await page.getByLabel("Reason").fill(MARKUP);
  await page.getByText("The dry run passed").waitFor();
  await button(verb, page.getByRole("dialog")).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

async function signIn(tab, key) {
  await tab.goto(base);
  await tab.getByLabel("API key").fill(key);
  await button("Sign in", tab).click();
  await tab.getByRole("heading", { name: "Overview" }).waitFor();
}

/** Sends everything below /verdict/ to the first node that has not refused a connection. */
function balance(incoming, outgoing) {
  const node = cluster.nodes.find((it) => !it.isAway);
  const options = { method: incoming.method, headers: incoming.headers, agent: false };
  const forwarded = request(node.http + incoming.url.replace(/^\/verdict/, ""), options, (response) => {
    outgoing.writeHead(response.statusCode, response.headers).flushHeaders();
    response.on("error", () => outgoing.destroy()).pipe(outgoing);
  });
  forwarded.on("error", (error) => {
    node.isAway ||= error.code === "ECONNREFUSED";
    if (outgoing.headersSent) outgoing.destroy();
    else outgoing.writeHead(502).end();
  });
  outgoing.on("close", () => forwarded.destroy());
  incoming.pipe(forwarded);
}

before(async () => {
  verdict("cluster", "up", "--empty", "--base-port", String(8_100 + (process.pid % 8) * 100));
  cluster = JSON.parse(readFileSync(join(folder, "verdict-cluster/cluster.json"), "utf8"));
  for (const [name, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(folder, "team", name)), { recursive: true });
    writeFileSync(join(folder, "team", name), text);
  }
  verdict("apply", "team", "--why", MARKUP);
  for (const node of cluster.nodes) await eventually(() => pay("first", "first", node), "the flow");
  for (let number = 0; number < 60; number++) await pay(`good-${number}`, `card-${number}`, cluster.nodes[number % 3]);
  for (let number = 0; number < 5; number++) {
    const { decision_id } = await pay(MARKUP, `stolen-${number}`);
    await api("/v1/outcomes", {
      outcomes: [{ id: decision_id, decision_id, metric: "chargeback", value: 50, source: "bank" }],
    });
  }
  balancer = createServer(balance);
  await new Promise((resolve) => balancer.listen(0, "127.0.0.1", resolve));
  base = `http://127.0.0.1:${balancer.address().port}/verdict/`;
  browser = await launch();
  ({ page, troubles } = await openTab(browser));
  await signIn(page, cluster.api_key);
});

afterEach(async (context) => {
  if (context.passed === false) console.log(await page.locator("main").innerText(), troubles);
  await page.keyboard.press("Escape");
  await page.evaluate(() => window.localStorage.clear());
  await page.reload();
});

after(async () => {
  isSending = false;
  await traffic;
  await browser?.close();
  balancer?.closeAllConnections();
  balancer?.close();
  if (restarted?.kill("SIGKILL")) await once(restarted, "exit");
  verdict("cluster", "down");
  rmSync(folder, { recursive: true });
});

test("an analyst gets from a missed fraud to a rollout and back, while the node under the page dies", async () => {
  await page.getByRole("link", { name: "5 missed frauds" }).click();
  await page.getByRole("group", { name: "Decisions" }).getByRole("link").first().click();
  await page.getByRole("cell", { name: "chargeback" }).waitFor();
  await button("What if…").click();
  await page.getByLabel("amount").fill("5000");
  await page.getByRole("dialog").getByText("0 → 700").waitFor();
  await button("Close").click();

  await page.getByRole("link", { name: "Write a rule" }).click();
  await page.getByLabel("Name", { exact: true }).fill("many_cards");
  await page.getByRole("textbox", { name: "Condition" }).fill("amount > 5 and amount < 9");
  await page.getByText("write && instead").first().waitFor();
  await page.getByRole("textbox", { name: "Condition" }).fill('window_distinct("24h", account, crad) >= 2');
  await page.getByText('did you mean "card"').waitFor();
  assert.equal(await page.locator(".cm-lintRange-error").textContent(), "crad");
  await page.locator(".cm-lintRange-error").dblclick();
  await page.keyboard.type("car");
  await page.getByRole("option", { name: /^card/ }).click();
  await page.getByText("It hits 3 of").waitFor();

  await button("Add to my edits").click();
  await button("Run the backtest").click();
  await page.getByRole("row", { name: "approve → review 3 3 0 0 0 150" }).waitFor();

  process.kill(cluster.nodes[0].pid, "SIGKILL");
  await eventually(async () => cluster.nodes[0].isAway, "the page to ask again");
  await page.getByText("The node does not respond, and this page").waitFor({ state: "detached" });
  // A rollout holds its step while a voter is silent, so the node comes back. The page stays on another one.
  restarted = spawn(program, ["node", "--config", join(cluster.nodes[0].dir, "node.toml")], { stdio: "ignore" });
  await eventually(async () => (await fetch(`${cluster.nodes[0].http}/readyz`)).ok, "the node to come back");
  traffic = (async () => {
    for (let number = 0; isSending; number++, await pause(25))
      await pay(`live-${number}`, `live-${number}`, cluster.nodes[number % 3]).catch(() => null);
  })();

  await button("Roll out").click();
  await page.getByLabel("Pace").selectOption("rehearsal");
  await page.getByLabel("Reason").fill("one account, many cards");
  await button("Start the rollout").click();
  await page.getByRole("status").getByText("champion").waitFor();
  isSending = false;
  const exported = () => {
    verdict("export", "team", "--url", cluster.nodes[2].http, "--api-key", cluster.api_key);
    return readFileSync(join(folder, "team/rules/pay_rules.yaml"), "utf8");
  };
  await eventually(async () => (await pay(MARKUP, "stolen-5")).outcome === "review", "the new rule");
  assert.ok(exported().startsWith(FILES["rules/pay_rules.yaml"]) && exported().includes("many_cards"), exported());

  await confirm("Roll back");
  await page.getByRole("status").getByText("rolled back").waitFor();
  await eventually(async () => (await pay(MARKUP, "stolen-6")).outcome === "approve", "the old rules");
  assert.equal(exported(), FILES["rules/pay_rules.yaml"]);
});

test("a change in between is shown and kept, and the history rolls back", async () => {
  await open("/rules/flow/pay");
  await page.locator(".cm-line").first().click();
  await page.keyboard.press("End");
  await page.keyboard.type("\ndescription: Mine.");
  const { body } = await api("/v1/objects/flow/pay");
  body.score.levels.high = 555;
  await change("their threshold", { kind: "flow", name: "pay", body });
  await page.getByRole("link", { name: "See their change." }).click();
  await page.getByText("their threshold").waitFor();
  assert.ok(await button("Publish now").isDisabled());
  await button("Keep both changes").click();
  await confirm("Publish now");
  const text = async () => (await api("/v1/files/flow/pay?consistency=linearizable")).text;
  const theirs = FILES["flows/pay.yaml"].replace("600", "555");
  assert.equal(await text(), theirs.replace("\n", "\ndescription: Mine.\n"));
  await confirm("Roll back");
  assert.equal(await text(), theirs);
});

test("a table takes a paste, a list a file, a decision becomes a test, and a flag is killed", async () => {
  await open("/rules/table/bands");
  await page.getByLabel("amount, row 1").evaluate((cell) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", '< 5\t1\r\n"1, 2"\t3\r\n');
    cell.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  });
  await open("/rules/list/blocked");
  await page
    .getByLabel("CSV file")
    .setInputFiles({ name: "mac.csv", mimeType: "text/csv", buffer: Buffer.from("value\nM\x9fller\n", "latin1") });
  await page.getByText("mac.csv is not in UTF-8").waitFor();
  await page.getByLabel("CSV file").setInputFiles({
    name: "a.csv",
    mimeType: "text/csv",
    buffer: Buffer.from("\ufeffvalue;comment\r\nMüller;x\r\n"),
  });
  await page.getByText("Read 1 row from a.csv").waitFor();
  await open(`/decisions/${(await pay("tested", "tested")).decision_id}`);
  await button("Make it a test").click();
  await page.getByLabel("What the test shows").fill("A small payment passes.");
  await button("Add to my edits").click();
  await page.getByText("no errors, 1 test passed").waitFor();
  await open("/flags/banner");
  await page.getByLabel("Default").selectOption("on");
  await page.getByRole("definition").getByText("true").waitFor();
  await open("/change");
  await confirm("Publish now");
  const stored = async (id) => (await api(`/v1/objects/${id}?consistency=linearizable`)).body;
  assert.deepEqual((await stored("table/bands")).rows, [
    ["< 5", "1"],
    ["1, 2", "3"],
  ]);
  assert.deepEqual(
    (await stored("list/blocked")).entries.map((it) => it.value),
    ["stolen", "Müller"],
  );
  assert.equal((await stored("flow/pay")).tests[0].expect.outcome, "approve");
  await open("/flags/banner");
  await confirm("Kill");
  assert.equal((await stored("flag/banner")).off, "off");
});

test("a model is uploaded, and a draft becomes an experiment that starts", async () => {
  await open("/models");
  await button("Upload a model").click();
  await page
    .getByLabel("A folder")
    .setInputFiles(fileURLToPath(new URL("../../demo/models/payment-anomaly", import.meta.url)));
  await page.getByRole("dialog").getByLabel("Name").fill("odd");
  await page.getByLabel("Reason").fill("a new model");
  await button("Add the model").click();
  await page.getByRole("row", { name: /^odd \S+ no flow/ }).waitFor();
  await open("/rules");
  await page.getByRole("link", { name: "Write a rule" }).click();
  await page.getByLabel("Name", { exact: true }).fill("middle");
  await page.getByRole("textbox", { name: "Condition" }).fill("amount > 500");
  await button("Add to my edits").click();
  await button("Experiment").click();
  await page.getByRole("dialog").getByLabel("Name").fill("trial");
  await page.getByLabel("Reason").fill("is it worth it");
  await button("Start the experiment").click();
  await page.getByRole("heading", { name: "trial" }).waitFor();
  const { state, arms } = (await api("/v1/objects/experiment/trial?consistency=linearizable")).body;
  assert.deepEqual([state, arms[1].changes.length, arms[1].rules], ["running", 1, undefined]);
});

test("a tab that has missed a change does not roll its draft out over it", async () => {
  await page.route("**/v1/watch", () => undefined);
  await page.reload();
  await open("/rules/table/bands");
  await page.getByLabel("then.points, row 1").fill("7");
  await open("/change");
  await button("Roll out").click();
  await page.getByLabel("Reason").fill("too late");
  await page.getByText("The dry run passed").waitFor();
  const { revision } = await change("theirs", {
    kind: "table",
    name: "bands",
    body: { columns: ["amount", "then.points"], rows: [["> 1", "9"]] },
  });
  for (const node of cluster.nodes)
    await eventually(async () => (await api("/v1/status", undefined, node)).revision >= revision, "their change");
  await button("Start the rollout").click();
  await page.getByRole("dialog").getByText("Somebody has changed table/bands").waitFor();
  await page.unroute("**/v1/watch");
});

test("every page keeps markup as text, passes axe-core, and fits a phone", async () => {
  const { rollouts } = await api("/v1/rollouts");
  const addresses = [
    "/overview",
    "/decisions",
    `/decisions/${(await pay(MARKUP, MARKUP)).decision_id}`,
    `/units/${encodeURIComponent(MARKUP)}`,
    "/rules",
    "/rule/pay_rules/large/pay",
    `/values/card/${encodeURIComponent(MARKUP)}`,
    "/rules/rule_set/pay_rules",
    "/rules/table/bands",
    "/change",
    "/models",
    "/models/odd",
    "/flags",
    "/flags/banner",
    "/experiments",
    "/experiments/trial",
    "/rollouts",
    `/rollouts/${rollouts[0].rollout}`,
    "/history",
    "/cluster",
    "/api?route=check_draft",
  ];
  const found = [];
  for (const [colorScheme, width] of [
    ["light", 1440],
    ["dark", 390],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    for (const address of addresses) {
      await open(address);
      found.push(...(await audit(page)).map((it) => `${colorScheme} ${address}: ${it}`));
      found.push(
        ...(await page.locator("main img, main b, .note.bad").allTextContents()).map((it) => `${address} shows: ${it}`),
      );
    }
  }
  await page.keyboard.press("Control+k");
  await page.getByRole("combobox", { name: "Page, object" }).fill("pay_r");
  await page.getByRole("option", { name: "pay_rules rule set" }).waitFor();
  found.push(...(await audit(page)));
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "pay_rules" }).waitFor();
  assert.deepEqual([...found, ...troubles], []);
  assert.equal(await page.evaluate(() => window.broken), undefined);
});

test("a viewer changes nothing, a change needs its token, and a session ends with its key", async () => {
  const key = randomUUID();
  const { revision } = await change("a reader", {
    kind: "key",
    name: "reader",
    body: { role: "viewer", hash: createHash("sha256").update(key).digest("hex") },
  });
  for (const node of cluster.nodes)
    await eventually(async () => (await api("/v1/status", undefined, node)).revision >= revision, "the key");
  const { page: tab } = await openTab(browser);
  await signIn(tab, key);
  const [cookie] = await tab.context().cookies();
  assert.deepEqual(
    [cookie.httpOnly, cookie.sameSite, cookie.path, cookie.value.includes(key)],
    [true, "Strict", "/verdict/", false],
  );
  for (const address of [
    "/rules",
    "/rules/table/bands",
    "/flags/banner",
    "/experiments/trial",
    "/history",
    "/models",
  ]) {
    await open(address, tab);
    assert.deepEqual(await tab.locator("main button").allTextContents(), [], address);
  }
  const attempt = (on, [route, body], hasToken) =>
    on.evaluate(
      async ([route, body, hasToken]) => {
        const token = hasToken ? (await (await fetch("v1/session")).json()).csrf_token : "none";
        const headers = { "Content-Type": "application/json", "X-CSRF-Token": token };
        return (
          await fetch(route, {
            method: "POST",
            headers,
            body: JSON.stringify({ request_id: "attempt", why: "a test", ...body }),
          })
        ).status;
      },
      [route, body, hasToken],
    );
  const calls = [
    ["v1/changes", { changes: [{ kind: "flag", name: "banner", op: "delete" }] }],
    ["v1/changes", { changes: [{ kind: "source", name: "flow/pay", op: "put", body: { text: "" } }] }],
    ["v1/rollback", { to_revision: revision - 2 }],
    ["v1/experiments/trial:stop", {}],
  ];
  for (const call of calls)
    assert.deepEqual([await attempt(tab, call, true), await attempt(page, call, false)], [403, 403], call[0]);
  await change("the reader has left", { kind: "key", name: "reader", op: "delete" });
  await tab.getByLabel("API key").waitFor();
  await page.setViewportSize({ width: 390, height: 900 });
  await button("Menu").click();
  await button("Sign out").click();
  await page.getByLabel("API key").waitFor();
  assert.deepEqual(await page.context().cookies(), []);
});
