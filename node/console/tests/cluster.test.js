// The cluster at a glance, as a viewer sees it on a follower of three nodes with the demo, and the groups of the menu.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { audit, eventually, launch, openTab, program, settle } from "./support.js";

const folder = mkdtempSync(join(tmpdir(), "verdict-members-"));
const basePort = 21_100 + (process.pid % 8) * 100;
const env = {
  ...process.env,
  VERDICT_ARCHIVE_URL: join(folder, "archive"),
  VERDICT_BACKUP_SECRET: "a-secret-for-the-backups-of-a-test",
  VERDICT_BACKUP_INTERVAL_SECONDS: "10",
};
let cluster, browser, page, troubles, leader, follower, victim;

const verdict = (...words) =>
  execFileSync(program, words, { cwd: folder, env, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });

async function api(nodeId, path, body) {
  const response = await fetch(cluster.nodes[nodeId - 1].http + path, {
    method: body ? "POST" : "GET",
    headers: { "X-API-Key": cluster.api_key, "Content-Type": "application/json" },
    body: JSON.stringify(body),
  });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}

const pay = (nodeId) => api(nodeId, "/v1/decisions/payment", { input: { amount: 5, currency: "EUR" } });
const tile = (name) => page.locator(".stats .card", { has: page.getByText(name, { exact: true }) });
const cell = (nodeId, title) =>
  page.getByRole("row", { name: new RegExp(`^Node ${nodeId}\\b`) }).locator(`[data-title="${title}"]`);
const shows = (locator, text) => locator.getByText(text, { exact: true }).waitFor();

before(async () => {
  verdict("cluster", "up", "--base-port", String(basePort));
  cluster = JSON.parse(readFileSync(join(folder, "verdict-cluster/cluster.json"), "utf8"));

  leader = await eventually(async () => (await api(1, "/v1/status")).cluster.leader, "a leader");
  [follower, victim] = [1, 2, 3].filter((nodeId) => nodeId !== leader);

  // Node N gets N decisions, so that each row has its own number.
  for (const nodeId of [1, 2, 3]) {
    await eventually(async () => (await api(nodeId, "/v1/status")).flows.includes("payment"), "the flow");
    for (let sent = 0; sent < nodeId; sent++) await pay(nodeId);
  }

  const created = verdict("admin", "keys", "api", "on-call", "--role", "viewer", "--why", "a test", "--json");
  const { key } = JSON.parse(created);
  const address = cluster.nodes[follower - 1].http;
  await eventually(async () => (await fetch(`${address}/v1/session`, { headers: { "X-API-Key": key } })).ok, "the key");

  browser = await launch();
  ({ page, troubles } = await openTab(browser));
  await page.goto(`${address}/ui/#/cluster`);
  await page.getByLabel("API key").fill(key);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("heading", { name: "Cluster" }).waitFor();
  await settle(page);
});

after(async () => {
  await browser?.close();
  verdict("cluster", "down");
  rmSync(folder, { recursive: true });
});

test("a follower shows every member as up, with its own traffic and latency", async () => {
  await tile("Nodes up").getByText("3 of 3").waitFor();
  for (const nodeId of [1, 2, 3]) {
    await shows(cell(nodeId, "State"), "up");
    await shows(cell(nodeId, "Decisions"), String(nodeId));
    assert.match(await cell(nodeId, "Mean latency").innerText(), /^[\d.,]+ ms$/);
  }

  assert.equal(await cell(leader, "Role").innerText(), "leader");
  assert.match(await tile("Decisions in 5 minutes").innerText(), /\b6\s+0 errors$/);
});

test("a follower shows the age of the last backup", async () => {
  await tile("Last backup").getByText(/ ago/).waitFor();
  assert.match(await tile("Last backup").innerText(), /every 10 s/);
});

test("the actors are folded away", async () => {
  const rows = page.locator("details").getByRole("row");
  assert.equal(await rows.count(), 0);

  const fold = page.getByText(/^All \d+ actors$/);
  const actors = Number(/\d+/.exec(await fold.innerText())[0]);
  await fold.click();
  await rows.first().waitFor();
  assert.equal(await rows.count(), actors + 1);
  await fold.click();
});

test("the menu has groups, with the pages of the role", async () => {
  const menu = page.getByRole("navigation", { name: "Pages" });
  const linksOf = (name) => menu.getByRole("group", { name }).getByRole("link").allInnerTexts();

  assert.deepEqual(await linksOf("Investigate"), ["Decisions", "Cases"]);
  assert.deepEqual(await linksOf("Configure"), ["Rules", "Lists", "Models", "Flags"]);
  assert.deepEqual(await linksOf("Operate"), ["Cluster", "API"]);
});

test("a killed member shows as down, and the leader stays up", async () => {
  process.kill(cluster.nodes[victim - 1].pid, "SIGKILL");

  await shows(cell(victim, "State"), "down");
  await page.getByRole("alert").getByText(`Node ${victim} is down`).waitFor();
  await tile("Nodes up").getByText("2 of 3").waitFor();
  await tile("Decisions in 5 minutes").getByText("on 2 of 3 nodes").waitFor();
  assert.equal(await cell(leader, "State").innerText(), "up");

  assert.deepEqual(await audit(page), []);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.setViewportSize({ width: 380, height: 900 });
  await page.getByRole("button", { name: "Menu" }).click();
  assert.deepEqual([...(await audit(page)), ...troubles], []);
});
