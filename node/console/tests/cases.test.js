// Cases and searches in Chromium, on one small node: sums, batches, reopening, scans and the CSV.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { audit, eventually, launch, openTab, program, settle } from "./support.js";

const ROLES = ["operator", "reviewer", "viewer"];
const OBJECTS = {
  "label/fraud": { label: "fraud", mature_after: "90d", outcomes: [{ outcome: "chargeback", means: "positive" }] },
  "list/cards": { entries: [] },
  "queue/desk": { queue: "desk", lists: ["cards"] },
  "flow/pay": {
    flow: "pay",
    unit: "card",
    label: "fraud",
    rules: ["risk"],
    review: { queue: "desk" },
    record: { currency: "EUR" },
    fields: { card: { type: "symbol" }, amount: { type: "decimal" }, country: { type: "symbol" } },
  },
  "rule_set/risk": {
    rule_set: "risk",
    flow: "pay",
    rules: [
      { id: "large", when: "amount > 2", then: { outcome: "review" } },
      { id: "listed", when: 'listed("cards", card)', then: { outcome: "block" } },
    ],
  },
};

const folder = mkdtempSync(join(tmpdir(), "verdict-cases-"));
const port = 11_850 + (process.pid % 10) * 3;
const base = `http://127.0.0.1:${port}`;
const keyOf = (role) => `key-of-the-${role}`;
const tabs = new Map();
let node, browser;

async function api(path, body) {
  const headers = { "X-API-Key": keyOf("operator"), "Content-Type": "application/json" };
  const response = await fetch(base + path, { method: body ? "POST" : "GET", headers, body: JSON.stringify(body) });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}
const pay = (card, amount, country = "DE") => api("/v1/decisions/pay", { input: { card, amount, country } });
const probe = async (card) => (await api("/v1/decisions/pay", { input: { card, amount: 1 }, test: true })).outcome;
const countLabel = async (label) => (await api(`/v1/decisions?label=${label}`)).decisions.length;
const button = (within, name) => within.getByRole("button", { name, exact: true });

async function open(role, address) {
  if (!tabs.has(role)) {
    const tab = await openTab(browser);
    tabs.set(role, tab);
    await tab.page.goto(`${base}/ui`);
    await tab.page.getByLabel("API key").fill(keyOf(role));
    await button(tab.page, "Sign in").click();
    await tab.page.getByRole("navigation").first().waitFor();
  }

  const { page } = tabs.get(role);
  await page.goto(`${base}/ui#${address}`);
  await settle(page);
  return page;
}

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

  const changes = Object.entries(OBJECTS).map(([id, body]) => {
    const [kind, name] = id.split("/");
    return { kind, name, op: "put", body };
  });
  await api("/v1/changes", { request_id: randomUUID(), why: "a test", changes });
  await eventually(() => probe("card-1"), "the flow");

  await pay("card-1", 950);
  await pay("card-1", 3.5);
  for (const number of [2, 3, 4]) await pay(`card-${number}`, 10 * number);
  await eventually(() => api("/v1/cases/4"), "four cases");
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

test("a case shows its sum and each payment, and takes a note of several lines", async () => {
  const page = await open("reviewer", "/cases/desk");
  await page.getByRole("row", { name: /^Case 1 card-1 953.50 EUR 950 EUR \+ 3.50 EUR/ }).waitFor();

  await open("reviewer", "/cases/desk/1");
  await page.getByRole("heading", { name: "Case 1: 953.50 EUR in 2 payments from card-1" }).waitFor();
  const payments = page.getByRole("group", { name: "Decisions of this case" });
  assert.deepEqual(await payments.locator("td.number").allInnerTexts(), ["950 EUR", "3.50 EUR"]);

  await page.getByLabel("New note").pressSequentially("called\nno reply");
  await page.keyboard.press("Control+Enter");
  assert.equal(await page.locator(".written").innerText(), "called\nno reply");
  assert.deepEqual(await audit(page), []);
});

test("a reviewer reopens a case, which takes back its label and its listing", async () => {
  await api("/v1/cases/1:take", {});
  await api("/v1/cases/1:resolve", { reason: "fraud", list: { name: "cards", for: "1d" } });
  await eventually(async () => (await probe("card-1")) === "block" && (await countLabel("positive")) === 2, "fraud");

  const page = await open("reviewer", "/cases/desk?tab=resolved");
  await page.getByRole("link", { name: "Case 1" }).click();
  await button(page, "Reopen").click();
  await page.getByLabel("Reason", { exact: true }).fill("<b>wrong</b> key");
  assert.deepEqual(await audit(page), []);
  await button(page.getByRole("dialog"), "Reopen").click();

  await page.getByRole("heading", { name: /^Case 5: 953.50 EUR/ }).waitFor();
  await page.getByText("<b>wrong</b> key").waitFor();
  await page.getByText("no reply").waitFor();
  await eventually(async () => (await probe("card-1")) === "approve" && !(await countLabel("positive")), "no fraud");

  await page.getByRole("link", { name: "case 1", exact: true }).click();
  await page.getByText("This resolution no longer holds").waitFor();
  assert.equal(await button(page, "Reopen").count(), 0);
});

test("a reviewer assigns and resolves several cases, and gets a result for each", async () => {
  const page = await open("reviewer", "/cases/desk");
  await button(page, "Select all").click();
  await button(page, "Assign selected").click();
  await page.getByLabel("Reviewer, or empty").fill("reviewer");
  await button(page.getByRole("dialog"), "Assign").click();
  await page.getByText("Case 4 is assigned to reviewer.").waitFor();
  assert.equal((await api("/v1/cases/2")).assignee, "reviewer");

  for (const id of [2, 3, 4]) await page.getByLabel(`Select case ${id}`).check();
  // A payment joins after the selection, so the reviewer has not seen it.
  await pay("card-3", 700);
  await eventually(async () => (await api("/v1/cases/3")).decisions.length === 2, "the second payment");
  await button(page, "Resolve selected").click();
  await page.getByRole("dialog").getByLabel("Reason").selectOption("legitimate");
  await button(page.getByRole("dialog"), "Resolve").click();

  await page.getByText("Case 2 is resolved as legitimate. Case 4 is resolved as legitimate.").waitFor();
  await page.getByText(/Case 3 failed: .*another decision/).waitFor();
  const refused = await api("/v1/cases/3");
  assert.deepEqual([refused.state, refused.lease], ["open", null]);
  assert.deepEqual(await audit(page), []);
});

test("a viewer filters by a field without an index, and downloads the chargebacks", async () => {
  for (let turn = 0; turn < 12; turn++) await pay("card-8", 1);
  const { decision_id } = await pay("card-9", 1, "BR");
  await pay("card-9", 2, "BR");
  await api("/v1/outcomes", { outcomes: [{ id: "dispute", decision_id, metric: "chargeback", value: "10.4" }] });

  const page = await open("viewer", "/decisions");
  const rows = page.getByRole("group", { name: "Decisions", exact: true }).locator("tbody tr");
  const tenth = await rows.nth(9).boundingBox();
  assert.ok(tenth.y + tenth.height <= page.viewportSize().height, "ten rows are on the first screen");

  await page.getByRole("combobox", { name: "Filter" }).selectOption("field.country");
  await page.getByLabel("Value", { exact: true }).fill("BR");
  await button(page, "Add filter").click();
  await page.getByText("this page compared 20 decisions").waitFor();
  assert.equal(await rows.count(), 2);
  assert.deepEqual(await audit(page), []);

  const downloading = page.waitForEvent("download");
  await button(page, "Download CSV").click();
  const text = readFileSync(await (await downloading).path(), "utf8");
  const [header, ...lines] = text
    .trim()
    .split("\r\n")
    .map((line) => line.split('","'));
  assert.deepEqual(
    lines.map((cells) => cells[header.indexOf("reported.chargeback")]),
    ["", "10.4"],
  );
});
