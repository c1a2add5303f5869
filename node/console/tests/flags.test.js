// Flags, A/B tests and rollouts in Chromium, on one small node, without a line of JsonLogic.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { audit, eventually, launch, openTab, program, settle } from "./support.js";

const ROLES = ["operator", "editor", "releaser", "viewer"];
const ON_OFF = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off" };
const UNUSUAL = { "==": [{ "%": [{ var: "visits" }, 7] }, 3] };

const folder = mkdtempSync(join(tmpdir(), "verdict-flags-"));
const port = 11_650 + (process.pid % 10) * 3;
const base = `http://127.0.0.1:${port}`;
const keyOf = (role) => `key-of-the-${role}`;
const tabs = new Map();
let node, browser;

async function api(path, body, more = {}) {
  const headers = { "X-API-Key": keyOf("operator"), "Content-Type": "application/json", ...more };
  const response = await fetch(base + path, { method: body ? "POST" : "GET", headers, body: JSON.stringify(body) });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}
const change = (path, body) => api(path, { request_id: randomUUID(), why: "a test", ...body });
const put = (kind, name, body) => change("/v1/changes", { changes: [{ kind, name, op: "put", body }] });
const stored = async (id) => (await api(`/v1/objects/${id}?consistency=linearizable`)).body;
const evaluate = (flag, context, headers) => api(`/ofrep/v1/evaluate/flags/${flag}`, { context }, headers);
const button = (within, name) => within.getByRole("button", { name, exact: true });
const field = (within, name) => within.getByLabel(name, { exact: true });
const group = (within, name) => within.getByRole("group", { name, exact: true });

async function open(role, address) {
  if (!tabs.has(role)) {
    const tab = await openTab(browser);
    tabs.set(role, tab);
    await tab.page.goto(`${base}/ui`);
    await tab.page.getByLabel("API key").fill(keyOf(role));
    await button(tab.page, "Sign in").click();
    await tab.page.getByRole("heading", { name: "Overview" }).waitFor();
  }

  const { page } = tabs.get(role);
  await page.goto(`${base}/ui#${address}`);
  await settle(page);
  return page;
}

async function confirm(page, title, verb = title) {
  await button(page, title).first().click();
  await page.getByLabel("Reason").fill("a test");
  await page.getByText("The dry run passed").waitFor();
  await button(page.getByRole("dialog"), verb).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

const publish = async () => confirm(await open("editor", "/change"), "Publish now");

before(async () => {
  const hashOf = (role) => createHash("sha256").update(keyOf(role)).digest("hex");
  const keys = ROLES.map((role) => `[[keys]]\nname = "${role}"\nrole = "${role}"\nsha256 = "${hashOf(role)}"\n`);
  writeFileSync(join(folder, "node.toml"), `[node]\ndata_dir = "data"\n${keys.join("")}`);
  const env = {
    ...process.env,
    VERDICT_HTTP_ADDRESS: `127.0.0.1:${port}`,
    VERDICT_CLUSTER_PEER_ADDRESS: `127.0.0.1:${port + 1}`,
    VERDICT_ADMIN_ADDRESS: `127.0.0.1:${port + 2}`,
  };
  node = spawn(program, ["node", "--config", "node.toml"], { cwd: folder, env, stdio: "ignore" });
  browser = await launch();
  await eventually(async () => (await fetch(`${base}/readyz`)).ok, "the node");

  await put("flag", "backend", { ...ON_OFF, defaultVariant: "on" });
  await put("flag", "basket", { ...ON_OFF, targeting: { if: [UNUSUAL, "off", null] } });
  await put("flow", "pay", { flow: "pay", unit: "card", fields: { card: { type: "symbol" } } });
  await put("metric", "bought", { metric: "bought", type: "binary", source: { outcome: "purchase" } });
});

after(async () => {
  await browser?.close();
  if (node?.kill("SIGKILL")) await once(node, "exit");
  rmSync(folder, { recursive: true });
  assert.deepEqual(
    [...tabs.values()].flatMap((tab) => tab.troubles),
    [],
  );
});

test("an editor targets a flag with a segment, ordered rules, a prerequisite and a schedule", async () => {
  const page = await open("editor", "/flags");
  await button(page, "New segment").click();
  await field(page, "Name").fill("staff");
  await button(page, "Add to my edits").click();
  await field(page, "Field").fill("email");
  await field(page, "Comparison").selectOption("ends with");
  await field(page, "Value").fill("@example.org");
  assert.deepEqual(await audit(page), []);

  await open("editor", "/flags/basket");
  await button(page, "Add a rule").click();
  const rule = group(page, "Rule 2");
  await field(rule, "Comparison").selectOption("is in the segment");
  await button(rule, "And…").click();
  await field(rule, "Field").fill("country");
  await field(rule, "Comparison").last().selectOption("is one of");
  await field(rule, "Value").pressSequentially("DE, FR");
  await button(rule, "Move up").click();
  await button(page, "Add a prerequisite").click();
  await field(page, "Must give").selectOption("on");
  await button(page, "Add a period").click();
  await field(page, "From (UTC)").fill("2099-11-27T08:00");

  await page.getByLabel("Context").fill('{"targetingKey": "a", "email": "a@example.org", "country": "FR"}');
  await page.getByRole("definition").getByText("a rule or the schedule").waitFor();
  assert.deepEqual(await audit(page), []);

  await publish();
  assert.deepEqual(await stored("segment/staff"), { ends_with: [{ var: "email" }, "@example.org"] });
  assert.deepEqual(await stored("flag/basket"), {
    ...ON_OFF,
    targeting: {
      if: [{ and: [{ $ref: "staff" }, { in: [{ var: "country" }, ["DE", "FR"]] }] }, "on", UNUSUAL, "off", null],
    },
    prerequisites: [{ flag: "backend", variant: "on" }],
    schedule: [{ from: "2099-11-27T08:00:00Z", variant: "on" }],
  });
});

test("a viewer reads every step, and cannot edit", async () => {
  const page = await open("viewer", "/flags");
  await page.getByText("needs backend; on a schedule; 2 rules").waitFor();

  await open("viewer", "/flags/basket");
  assert.equal(await field(page, "From (UTC)").inputValue(), "2099-11-27T08:00");
  assert.ok(await field(page, "Required flag").isDisabled());
  assert.deepEqual(await page.locator("main button").allTextContents(), []);
});

test("the sample of a share is what the node serves", async () => {
  const page = await open("editor", "/flags/basket");
  await field(page, "A share gets").selectOption("on");
  await field(page, "Percent").fill("50");
  await page.getByText("Try 100 users").click();
  const row = group(page, "Sample").getByRole("row").filter({ hasText: "the share" });
  const predicted = Number(await row.getByRole("cell").last().textContent());

  await publish();
  let served = 0;
  for (let user = 1; user <= 100; user++)
    served += Number((await evaluate("basket", { targetingKey: `user-${user}` })).value);
  assert.equal(predicted, served);
});

test("an A/B test starts from a flag, and its effect and interval are in percentage points", async () => {
  await put("flag", "button", ON_OFF);
  const page = await open("releaser", "/flags/button");
  await confirm(page, "Start an A/B test", "Start the experiment");
  await page.getByRole("heading", { name: "button-test" }).waitFor();
  assert.equal((await stored("flag/button")).experiment, "button-test");

  const outcomes = [];
  for (let user = 0; user < 400; user++) {
    const unit = `user-${user}`;
    const { value } = await evaluate("button", { targetingKey: unit }, { "X-Verdict-Exposure": "true" });
    if (user % (value ? 2 : 5) === 0) outcomes.push({ id: unit, unit, metric: "purchase", value: 1 });
  }
  await api("/v1/outcomes", { outcomes });

  const metrics = group(page, "Metrics");
  await metrics.getByText(/^\+[\d.]+ pp to \+[\d.]+ pp$/).waitFor();
  const [effect, low, high] = (await metrics.textContent()).match(/[\d.]+(?= pp)/g).map(Number);
  assert.ok(low < effect && effect < high && effect > 20, `${effect} in ${low} to ${high}`);
  assert.equal(await metrics.getByRole("cell", { name: /^[\d.]+%$/ }).count(), 2);
  assert.deepEqual(await audit(page), []);
});

test("a forced step of a rollout says who ended it, and when", async () => {
  const levels = { medium: 200, high: 500, critical: 800 };
  await put("rollout", "stricter", { rollout: "stricter", flow: "pay", levels, steps: [{ share: 5 }, { share: 50 }] });
  await eventually(async () => (await api("/v1/rollouts/stricter")).phase === "canary", "the first step");

  const page = await open("releaser", "/rollouts/stricter");
  await confirm(page, "Force the next step");
  await page.getByText(/^Forced by releaser after [\d.]+ (s|min)$/).waitFor();
});

test("the form warns of a share that reaches nobody, and so does the response to the change", async () => {
  const page = await open("editor", "/flags/basket");
  const warning = page.getByText("This share reaches nobody");
  await field(page, "Everybody else gets").selectOption({ label: "off" });
  await warning.waitFor();
  await field(page, "Everybody else gets").selectOption({ label: "the next step" });
  await warning.waitFor({ state: "detached" });

  const hidden = { ...ON_OFF, targeting: { if: [UNUSUAL, "on", "off"] }, rollout: { variant: "on", percent: 50 } };
  const { findings } = await put("flag", "hidden", hidden);
  assert.deepEqual(
    findings.map(({ finding }) => finding),
    ["share_unreachable"],
  );
});
