// People under their own names: sign-on at a real provider, cases, and approvals. All calls go to a follower.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { after, afterEach, before, test } from "node:test";
import { promisify } from "node:util";
import { JOB_TIMEOUT_MS, serveLearningModel } from "./learner.js";
import { startProvider, visit } from "./provider.js";
import { audit, eventually, launch, openTab, program, settle } from "./support.js";

const MARKUP = `<img src=x onerror="window.broken=1"><b>bold</b>`;
const PEOPLE = { ann: ["desk"], bo: ["risk"], cy: ["risk"], dee: ["analysts"], eve: ["canteen"], flo: ["desk"] };
const GROUPS =
  '[{ group = "desk", role = "reviewer" }, { group = "risk", role = "releaser" }, { group = "analysts", role = "viewer", drafts = true }]';
const RULES = `rule_set: limits
flow: pay
rules:
  - { id: large, category: fraud, severity: low, when: amount > 100, then: { outcome: review } } # since May
  - { id: known, category: fraud, severity: low, when: 'listed("cards", card)', then: { outcome: block } }
`;
const FILES = {
  "flows/pay.yaml": `flow: pay
unit: card
label: fraud
review: { queue: desk }
fields:
  card: { type: symbol }
  holder: { type: string, sensitive: true }
  amount: { type: int }
  note: { type: string }
rules: [limits]
score: { base: 200 }
`,
  "rules/limits.yaml": RULES,
  "labels/fraud.yaml":
    "label: fraud\noutcomes: [{ outcome: chargeback, means: positive }]\nmature_after: 30d\nsilence: negative\n",
  "flows/shops.yaml":
    "flow: shops\nunit: shop\nreview: { queue: none }\nrules: [shops]\nfields: { shop: { type: symbol }, parties: { type: parties, sensitive: true } }\n",
  "rules/shops.yaml": `rule_set: shops\nflow: shops\nrules: [{ id: near, when: 'name_match("names", parties) >= 0.7', then: { outcome: review } }]\n`,
  "lists/names.csv": "value,programme\nOrlan Vestrakov,<b>bold</b>\nAdaro Quenby,\n",
  "lists/cards.csv": "value\nstolen\n",
  "queues/desk.yaml": "queue: desk\nlists: [cards]\n",
  "guards/rules.yaml": "guard: rules\nobjects: [rule_set]\noverride_role: releaser\n",
  "flows/traders.yaml": `flow: traders
unit: number
review: { queue: none }
rules: [traders]
record: durable
fields:
  number: { type: string, sensitive: true }
  parties: { type: parties, sensitive: true }
  iban: { type: string, normalise: iban, indexed: true, sensitive: true }
`,
  "rules/traders.yaml": `rule_set: traders
flow: traders
rules:
  - { id: near, when: 'has(parties) && name_match("owners", parties) >= 0.7', then: { outcome: review } }
  - { id: back, when: 'has(iban) && listed("terminated", iban)', then: { outcome: decline } }
`,
  "lists/owners.csv": "value\nOrlan Vestrakov\n",
  "lists/terminated.csv": "value\n",
};
const SECTORS = {
  "flows/sectors.yaml": `flow: sectors
review: { queue: sectors }
fields: { staff: { type: int } }
classify: { scheme: sector, model: sector, accuracy: { target: 0.9, sample_percent: 100 } }
`,
  "queues/sectors.yaml": "queue: sectors\n",
};

const folder = mkdtempSync(join(tmpdir(), "verdict-people-"));
const basePort = 9_100 + (process.pid % 8) * 100;
const callback = `http://127.0.0.1:${basePort}/callback`;
const tabs = new Map();
let provider, settings, cluster, node, browser;

const run = (cwd, env, words) =>
  promisify(execFile)(program, words, { cwd, env: { ...process.env, XDG_CONFIG_HOME: join(folder, "home"), ...env } });
const verdict = (...words) => run(folder, {}, words);
/** Runs a command in a folder that has no cluster, and so no key. */
const elsewhere = (...words) => run(join(folder, "team"), {}, words);

function writeFiles(parent, files) {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, parent, name)), { recursive: true });
    writeFileSync(join(folder, parent, name), text);
  }
}

async function send(key, path, body) {
  const headers = { "Content-Type": "application/json", ...(key && { "X-API-Key": key }) };
  const response = await fetch(node + path, { method: body ? "POST" : "GET", headers, body: JSON.stringify(body) });
  return { status: response.status, body: await response.json() };
}

async function api(path, sent) {
  const { status, body } = await send(cluster.api_key, path, sent);
  assert.equal(status, 200, JSON.stringify(body));
  return body;
}
const pay = (card, amount, rest) =>
  api("/v1/decisions/pay", { input: { card, holder: `holder of ${card}`, amount, note: MARKUP }, ...rest });
const rules = async () => (await api("/v1/files/rule_set/limits?consistency=linearizable")).text;
const waitForOpen = (count) =>
  eventually(async () => (await api("/v1/queues")).queues[0].open === count, `${count} open cases`, 30_000);
const waitForEnd = (key) =>
  eventually(async () => (await send(key, "/v1/session")).status === 401, "the end of the session");
const sessions = async () => (await api("/v1/objects/key?consistency=linearizable")).objects.map((it) => it.name);

async function startCluster(more) {
  await run(folder, { ...settings, ...more }, ["cluster", "up", "2", "--empty", "--base-port", String(basePort)]);
  cluster = JSON.parse(readFileSync(join(folder, "verdict-cluster/cluster.json"), "utf8"));
  node = cluster.nodes[0].http;
  const leader = await eventually(async () => (await api("/v1/status")).cluster.leader, "a leader");
  node = cluster.nodes[leader === 1 ? 1 : 0].http;
}

/** Signs on without a browser, and returns the last response. */
async function signOn(account) {
  const { url, verifier } = (await send(null, "/sign-on", { redirect_uri: callback })).body;
  const code = (await visit(url, account)).searchParams.get("code");
  return send(null, "/sign-on/finish", { redirect_uri: callback, verifier, code });
}

const button = (within, name) => within.getByRole("button", { name, exact: true });
const heading = (page, name) => page.getByRole("heading", { name, exact: true }).waitFor();
const status = (page, text) => page.getByRole("status").getByText(text).waitFor();

async function goToProvider(name, fragment) {
  tabs.set(name, await openTab(browser));
  const { page } = tabs.get(name);
  await page.goto(`${node}/ui#${fragment}`);
  await button(page, "Sign on").press("Enter");
  await page.getByLabel("Account").waitFor();
  return page;
}

/** Returns the tab of a person at an address. The first call signs them on. */
async function as(account, fragment) {
  let page = tabs.get(account)?.page;
  if (page) {
    await page.goto(`${node}/ui/#${fragment}`);
  } else {
    page = await goToProvider(account, fragment);
    await page.getByLabel("Account").fill(account);
    await page.keyboard.press("Enter");
    await page.getByText(`${account}@example.com ·`).waitFor();
  }
  await settle(page);
  return page;
}

async function confirm(page, title, fields = {}, verb = title) {
  await button(page, title).first().click();
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label).fill(value);
  await button(dialog, verb).click();
}

/** Checks that a page passes axe-core, fits a phone, and keeps markup as text. */
async function check(page) {
  for (const [colorScheme, width] of [
    ["dark", 380],
    ["light", 1360],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    await page.locator(".loading").first().waitFor({ state: "detached" });
    assert.deepEqual(
      [...(await audit(page)), ...(await page.locator("main img, main b").all())],
      [],
      `${page.url()} in ${colorScheme}`,
    );
  }
}

async function editLimit(account, from, to) {
  const page = await as(account, "/rules/rule_set/limits");
  await page.locator(".cm-content").press("Control+a");
  await page.keyboard.press("Delete");
  await page.keyboard.insertText((await rules()).replace(`> ${from}`, `> ${to}`));
  await page.getByRole("link", { name: "Review the change" }).click();
  return page;
}

before(async () => {
  const secret = randomUUID();
  provider = await startProvider({
    people: PEOPLE,
    secret,
    redirects: [callback, ...[10, 20].map((offset) => `http://127.0.0.1:${basePort + offset}/ui/`)],
  });
  settings = {
    VERDICT_SIGN_ON_ISSUER: provider.issuer,
    VERDICT_SIGN_ON_CLIENT_ID: "verdict",
    VERDICT_SIGN_ON_CLIENT_SECRET: secret,
    VERDICT_SIGN_ON_GROUPS: GROUPS,
  };
  writeFiles("team", FILES);
  browser = await launch();
  await startCluster();
  await verdict("apply", "team", "--why", "the start");
  await eventually(() => pay("small", 70), "the flow");
});

afterEach(async (context) => {
  for (const [name, { page, troubles }] of tabs) {
    if (context.passed === false) console.log(name, page.url(), await page.locator("main").innerText().catch(String));
    assert.deepEqual(troubles.splice(0), [], name);
  }
});

after(async () => {
  await browser?.close();
  provider?.stop();
  await verdict("cluster", "down");
  rmSync(folder, { recursive: true });
});

test("a reviewer signs on, resolves five cases by keyboard, and the rule's precision moves", async () => {
  for (let number = 1; number <= 6; number++) await pay(`card-${number}`, 1_000 - 100 * number);
  const page = await as("ann", "/rules");
  await waitForOpen(6);
  assert.equal(page.url(), `${node}/ui/#/rules`);
  const precision = (text) =>
    page
      .getByRole("row", { name: /^Large/ })
      .getByRole("cell")
      .nth(3)
      .getByText(text)
      .waitFor();
  await page
    .getByRole("row", { name: /^Large/ })
    .getByRole("link", { name: "6" })
    .waitFor();
  await precision("unknown");
  await as("ann", "/cases");
  await check(page);
  const press = async (...keys) => {
    for (const key of keys) await page.keyboard.press(key);
  };
  const shows = (card) => page.getByRole("definition").getByText(`holder of ${card}`).waitFor();
  await press("n");
  await shows("card-1");
  await press("r");
  await status(page, "Case 1 is back in the queue");
  await press("n");
  await shows("card-1");

  await press("w");
  await page.keyboard.type(`1 e r ${MARKUP}`);
  await press("Escape");
  await page.reload();
  await shows("card-1");
  await press("w", "Control+Enter");
  await page.getByRole("listitem").getByText(`1 e r ${MARKUP}`).waitFor();
  await check(page);

  // A decision that joins unseen stops the resolution.
  await pay("card-1", 200);
  await eventually(async () => (await api("/v1/cases/1")).decisions.length === 2, "the second decision");
  await press("1", "Enter");
  await page.getByText("has got another decision").waitFor();
  await page.getByText("this case", { exact: true }).nth(1).waitFor();
  await press("1", "Shift+Tab", "ArrowDown");
  await page.getByLabel("Time, such as").waitFor();
  await check(page);
  await press("Tab", "Enter");
  await shows("card-2");
  // The time for the undo stands still, so that a slow machine is in time.
  await page.evaluate(() => {
    const { setTimeout } = window;
    window.setTimeout = (run, ms) => (ms === 5_000 ? void (window.setTimeout = setTimeout) : setTimeout(run, ms));
  });
  await press("2", "Enter");
  await shows("card-3");
  await press("u");
  await status(page, "Case 2 is not resolved");
  assert.deepEqual([(await api("/v1/cases/2")).reviews, (await api("/v1/cases/3")).lease], [[], null]);
  for (const [card, key] of [
    [2, "1"],
    [3, "2"],
    [4, "e"],
    [5, "1"],
    [6, "2"],
  ]) {
    await shows(`card-${card}`);
    await press(key, "Enter");
  }
  await status(page, "No case waits for you.");
  await eventually(async () => (await api("/v1/cases/6")).state === "resolved", "the last resolution");
  await page.getByRole("row", { name: /^Case 4 card-4 600 .* open escalated/ }).waitFor();
  await confirm(page.getByRole("row", { name: /^Case 4 / }), "Assign", { Reviewer: "flo@example.com" });
  await page.getByText("assigned to flo@example.com").waitFor();
  await check(page);
  await as("ann", "/cases/desk?tab=reviewers");
  await page.getByRole("row", { name: "ann@example.com 5" }).waitFor();
  await as("ann", "/rules");
  await precision("57.1%");
  assert.equal((await pay("card-1", 1, { test: true })).outcome, "block");
});

test("a lease grows while its reviewer works, and another reviewer sees who holds the case", async () => {
  const page = await as("flo", "/cases/desk/4");
  await page.keyboard.press("t");
  await page.getByText("held by you").waitFor();
  const { lease } = await api("/v1/cases/4");
  await page.clock.setFixedTime(Date.now() + 240_000);
  await page.keyboard.press("ArrowDown");
  const longer = await eventually(
    async () => [(await api("/v1/cases/4")).lease].find((it) => it.until > lease.until),
    "a longer lease",
  );
  assert.equal(longer.id, lease.id);
  const other = await as("ann", "/cases/desk/4");
  await other.keyboard.press("t");
  await other.getByRole("alert").getByText("belongs to flo@example.com").waitFor();

  await page.getByLabel("New note").fill("half a thought");
  await verdict("admin", "keys", "sign-out", "flo@example.com");
  await page.getByLabel("API key").fill(cluster.api_key);
  await button(page, "Sign in").click();
  assert.equal(await page.getByLabel("New note").inputValue(), "");
  await page.context().clearCookies({ name: /verdict/ });
  await page.reload();
  await button(page, "Sign on").click();
  assert.equal(await page.getByLabel("New note").inputValue(), "half a thought");
  await button(page, "Sign out").click();
  await button(page, "Leave").waitFor();
  assert.doesNotMatch(JSON.stringify(await page.context().storageState()), /half a thought/);
  await page.close();
  tabs.delete("flo");
});

test("a guarded change needs a second person, and the history has the names", async () => {
  const bo = await editLimit("bo", 100, 60);
  await confirm(bo, "Publish now", { Reason: MARKUP });
  await bo.getByText("VD0616").waitFor();
  await bo.getByLabel("Name of the draft").fill("stricter");
  await button(bo.getByRole("dialog"), "Save as a draft").click();
  await bo.getByText("1 of 8 decisions of pay change").waitFor();
  assert.equal(await button(bo, "Approve").count(), 0);

  const cy = await as("cy", "/drafts/stricter");
  await cy.getByLabel("New comment").fill(MARKUP);
  await cy.keyboard.press("Enter");
  await bo.getByRole("listitem").getByText(MARKUP).waitFor();
  await check(cy);
  await confirm(cy, "Approve");
  await confirm(bo, "Publish at a time", { "Time in": "2099-01-01T06:00" });
  await status(cy, "scheduled");
  await confirm(cy, "Cancel the time");
  await status(bo, "ready");
  assert.equal(await rules(), RULES);
  await confirm(bo, "Publish now");
  await bo.getByRole("link", { name: /^revision/ }).click();
  await bo.getByText(/^Revision \d+ · bo@example.com/).waitFor();
  assert.equal(await rules(), RULES.replace("100", "60"));
  await as("cy", "/history?kind=draft");
  await cy.locator(".card", { hasText: "approve the draft stricter" }).getByText("cy@example.com").waitFor();
});

test("a viewer drafts, a rollback overrides in an emergency, and the outdated draft does not overwrite it", async () => {
  const dee = await editLimit("dee", 60, 50);
  await confirm(dee, "Save as a draft", { "Name of the draft": "lower", Reason: "more fraud" });
  await status(dee, "waiting");
  assert.deepEqual(await dee.locator("main > .head button").allTextContents(), ["Discard", "Edit"]);
  const cy = await as("cy", "/drafts/lower");
  await status(cy, "waiting");
  await confirm(dee, "Edit");
  await heading(dee, "My edits");
  await editLimit("dee", 60, 40);
  await confirm(dee, "Save as a draft");
  await cy.getByText("dee@example.com has saved other content").waitFor();
  assert.ok(await button(cy, "Approve").isDisabled());
  await button(cy, "I have read it again").click();
  await button(cy, "Approve").click({ trial: true });

  await pay("recalled", 80);
  const bo = await as("bo", `/history?revision=${(await api("/v1/drafts/stricter")).revision}`);
  await confirm(bo, "Roll back", { Reason: "too many reviews" });
  await button(bo, "Save as a draft").click();
  await confirm(bo, "Override", { "The emergency": "the desk is flooded" });
  await status(bo, "published");
  assert.equal(await rules(), RULES);

  await status(dee, "outdated");
  await check(dee);
  await confirm(dee, "Merge");
  await dee.getByText("alter the same place of limits").waitFor();
  await dee.keyboard.press("Escape");
  await check(await as("cy", "/drafts"));
  await confirm(dee, "Discard");
  await dee.getByText("No draft is open").waitFor();
});

test("a changed rule and a new one of two people merge, and so do their entries of a list", async () => {
  const dee = await as("dee", "/rule/limits/large/pay");
  await dee.getByRole("textbox", { name: "Condition" }).fill("amount > 101");
  await dee.getByLabel("Description").fill("Large: over 101, or so");
  await button(dee, "Ask for approval").click();
  await status(dee, "waiting");
  const cy = await as("cy", "/rule/pay");
  await cy.getByLabel("Name", { exact: true }).fill("huge");
  await cy.getByRole("textbox", { name: "Condition" }).fill("amount > 9000");
  await button(cy, "Ask for approval").click();
  await confirm(cy, "Override", { "The emergency": "a test" });
  await confirm(dee, "Merge");
  await status(dee, "waiting");
  await dee.getByText("+ rules › large › when: amount > 101").waitFor();
  assert.deepEqual(await dee.locator(".diff del").allTextContents(), ["- rules › large › when: amount > 100"]);

  await as("cy", "/rules/list/cards");
  await cy.getByLabel("comment, row 1").fill("mine");
  await verdict("admin", "list", "add", "cards", "blocked", "--why", "a test");
  await cy.getByRole("row", { name: /^blocked/ }).waitFor();
  const { entries } = (await api("/v1/objects/list/cards?own=true")).body;
  const theirs = { kind: "list", name: "cards", op: "put", body: { entries: [...entries, { value: "theirs" }] } };
  await api("/v1/changes", { request_id: randomUUID(), why: "a test", changes: [theirs] });
  await cy.getByRole("link", { name: "See their change." }).click();
  await button(cy, "Keep both changes").click();
  await confirm(cy, "Publish now", { Reason: "both" });
  await heading(cy, "History");
  assert.match(JSON.stringify(await api("/v1/objects/list/cards?consistency=linearizable")), /mine.*theirs.*blocked/);
});

test("the decisions of a recall and of a search become cases", async () => {
  await waitForOpen(2);
  const bo = await as("bo", `/history?revision=${(await api("/v1/drafts/stricter")).revision}`);
  await confirm(bo, "Recall", {}, "Find the decisions");
  await button(bo, "Open cases for 1 decision").click();
  await status(bo, "Opened or extended 0 cases. Decisions left out: 1 with a case already.");
  await as("bo", "/decisions?outcome=approve");
  await confirm(bo, "Open as cases", {}, "Open cases for 1 decision");
  await status(bo, "Opened or extended 1 case.");
  await bo.getByRole("link", { name: "Case 8" }).click();
  await bo.getByText("by bo@example.com").waitFor();
  await heading(bo, "Case 8: 70 from small");
  assert.deepEqual(await bo.locator("main button").allTextContents(), ["Block"]);
});

test("a case shows each party beside its entry, and a reviewer dismisses one hit", async () => {
  const names = ["Orlan Vestrakov", "Adaro Quenby"];
  const input = { shop: "a", parties: names.map((name) => ({ name, role: MARKUP })) };
  const { decision_id } = await api("/v1/decisions/shops", { input });
  const [id] = (await api("/v1/queues/desk/cases", { decision_ids: [decision_id] })).cases;
  const page = await as("ann", `/cases/desk/${id}`);
  await page.keyboard.press("t");
  await button(page.getByRole("group", { name: "Hits" }).getByRole("row", { name: /Quenby/ }), "Dismiss").click();
  await check(page);
  await page.keyboard.press("2");
  await page.getByText("This case has 1 open hit.").waitFor();
  await page.keyboard.press("Escape");
  await page.keyboard.press("1");
  await page.getByText("This reason confirms 1 hit as true.").waitFor();
  await page.keyboard.press("Escape");
  await page.keyboard.press("3");
  await page.getByText("It dismisses 1 hit.").waitFor();
  const resolve = button(page.getByRole("dialog"), "Resolve");
  assert.ok(await resolve.isDisabled(), "an exact match needs a reason");
  await page.getByLabel("Why this close match is false").fill("The passport has another birth.");
  await resolve.click();
  const hits = async () => (await api("/v1/decisions/shops", { input, test: true })).reasons[0].evidence.hits;
  await eventually(async () => (await hits()).map((hit) => hit.party).join() === "0", "the dismissal");

  await as("ann", `/cases/desk/${id}`);
  await page.getByRole("row", { name: /Quenby.* dismissed by ann@example.com/ }).waitFor();
  await page.getByRole("row", { name: /Vestrakov.* not dismissed/ }).waitFor();
  await page.getByText("The passport has another birth.").waitFor();
  await check(page);
});

test("a report and a case lead to a merchant's file, where a reviewer terminates and reinstates it", async () => {
  const iban = "DE89370400440532013000";
  const owner = { name: "Tamsin Korvelane", identifiers: ["P1234567", "T7654321"], role: MARKUP };
  const decide = async (input, rest) => (await api("/v1/decisions/traders", { input, ...rest })).outcome;
  const waitForOutcome = (outcome) =>
    eventually(async () => (await decide({ number: "new", iban }, { test: true })) === outcome, outcome);

  // The earlier tests expect a single queue.
  const change = (...changes) => api("/v1/changes", { request_id: randomUUID(), why: "monitoring", changes });
  const flow = { ...(await api("/v1/objects/flow/traders")).body, review: { queue: "traders", rescreen: true } };
  const queue = { queue: "traders", lists: ["terminated"], reasons: { reject: "positive", accept: "negative" } };
  const changes = [
    { kind: "queue", name: "traders", op: "put", body: queue },
    { kind: "flow", name: "traders", op: "put", body: flow },
  ];
  const { content } = (await api("/v1/drafts/monitoring", { why: "monitoring", changes })).draft;
  await api("/v1/drafts/monitoring/publish", { content, emergency: "the rules' guard covers their queue" });

  await decide({ number: "first", iban, parties: [owner] });
  await decide({ number: "first" });
  await decide({ number: "linked", iban });
  await change({ kind: "list", name: "owners", op: "patch", body: { add: [{ value: owner.name }] } });
  await eventually(async () => (await api("/v1/screenings/traders/file", { unit: "first" })).hits[0].case, "the case");
  await eventually(
    async () => (await api("/v1/screenings/traders")).screenings.some(({ hits }) => hits.length),
    "the report",
  );

  const page = await as("ann", "/merchants?flow=traders");
  await check(page);
  await page
    .getByRole("group", { name: "New hits" })
    .getByRole("link", { name: /^first$|^number ~/ })
    .click();
  await page.getByRole("group", { name: "Last known parties" }).getByText("P1234567; T7654321").waitFor();

  // The newest request has no parties, and the case must still show the hit.
  const hits = page.getByRole("group", { name: "Hits", exact: true });
  await hits.getByRole("link", { name: /^Case/ }).click();
  await button(page, "Take this case").click();
  await button(hits.getByRole("row", { name: /Korvelane/ }), "Dismiss").click();
  await confirm(page, "Resolve as accepted", { "Why this close match is false": "a namesake" }, "Resolve");
  await status(page, "is resolved as accepted");

  await page.goBack();
  await page.getByRole("link", { name: "Merchant's file" }).click();
  await page.getByRole("group", { name: "Last known parties" }).waitFor();
  await hits.getByText("dismissed", { exact: true }).waitFor();
  await confirm(page, "Take back");
  await hits.getByText("open", { exact: true }).waitFor();

  await confirm(page, "Terminate", { Reason: MARKUP });
  await page.getByText("Terminated by ann@example.com").waitFor();
  await waitForOutcome("decline");
  await check(page);

  await confirm(page, "Reinstate", { Reason: "a mistake" });
  await page.getByText("Reinstated by ann@example.com").waitFor();
  await waitForOutcome("approve");
});

test("a sampled case asks for its code, and the queue counts the label", async () => {
  const rows = Array.from(
    { length: 300 },
    (_, staff) => `${staff},${["cafe", "shop", "mill"][Math.floor(staff / 100)]}\n`,
  );
  writeFiles(".", { "firms.csv": `staff,sector\n${rows.join("")}` });
  writeFiles("sectors", SECTORS);
  await verdict(
    ..."train --data firms.csv --label sector --network trees --rounds 5 --out sectors/models/sector".split(" "),
  );
  await verdict("apply", "sectors");

  const decide = (rest) => api("/v1/decisions/sectors", { input: { staff: 7 }, ...rest });
  await eventually(async () => (await decide({ test: true })).classification, "the model");
  const { decision_id } = await decide();
  const { id } = await eventually(async () => (await api("/v1/cases?queue=sectors")).cases[0], "the case");

  const page = await as("ann", `/decisions/${decision_id}`);
  await page.getByText("Short list").waitFor();
  await page.getByText(/needs at least \d+ more labels/).waitFor();

  await as("ann", `/cases/sectors/${id}`);
  await button(page, "Take this case").click();
  await confirm(page, "Resolve as legitimate", { "The right code, for the random sample": "cafe" }, "Resolve");
  await page.getByText("Its random sample has 1 label,").waitFor();
  await check(page);
});

test("a person reads a job's gates, approves its model, pauses the learning and rolls back", async () => {
  await serveLearningModel({ folder, verdict, api, approver: "bo@example.com" });
  const read = () => api("/v1/learning/models/risk");
  const [first] = (await read()).versions;

  const page = await as("bo", "/models/risk");
  await confirm(page, "Retrain risk", { Reason: MARKUP });
  await eventually(async () => (await read()).jobs[0].report, "the end of the training", JOB_TIMEOUT_MS);
  await page.getByRole("button", { name: /gates passed/ }).click();
  await page.getByRole("group", { name: "Backtest" }).getByText("False declines").waitFor();
  await page.keyboard.press("Escape");

  await confirm(page, "Pause learning", { Reason: "a sale" });
  await button(page, "Resume learning").waitFor();
  await confirm(page, "Approve risk-v2", { Reason: "it finds the new fraud" });
  await page
    .getByRole("group", { name: "Learning jobs" })
    .getByText(/paused/)
    .waitFor();
  await confirm(page, "Resume learning", { Reason: "the sale is over" });

  await eventually(async () => {
    if ((await read()).serving === "risk@2") return true;
    await api("/v1/rollouts/risk-v2:force", { request_id: randomUUID(), why: "no traffic" });
  }, "the promotion");
  await heading(page, "risk@2 serves");
  await page
    .getByRole("group", { name: "Versions" })
    .getByText(/missed \d+ → \d+/)
    .waitFor();
  await check(page);

  const { stdout, stderr } = await verdict("apply", "learner");
  assert.match(stderr, /keeps the promoted version risk@2[^]*keeps the thresholds/);
  assert.match(stdout, /Nothing else differs/);

  await confirm(page, "Roll back risk@2", { Reason: "too many reviews" });
  await heading(page, "risk@1 serves");
  assert.deepEqual((await read()).versions.at(-1), first);
});

test("a review that never arrived is reported after its tab was closed", async () => {
  const { decision_id } = await pay("closed", 500);
  const { id } = await eventually(async () => (await api(`/v1/cases?decisions=${decision_id}`)).cases[0], "the case");
  const page = await as("ann", `/cases/desk/${id}`);
  await page.evaluate(() => {
    const { fetch } = window;
    window.fetch = (url, options) => (String(url).endsWith(":resolve") ? new Promise(() => {}) : fetch(url, options));
  });
  await button(page, "Take this case").click();
  await confirm(page, "Resolve as fraud", {}, "Resolve");
  await page.waitForURL((url) => !url.hash.endsWith(`/${id}`));
  page.once("dialog", (dialog) => dialog.accept());
  await page.reload();
  await page.getByText(`Your review of case ${id} is not confirmed`).waitFor();
});

test("the console shows a provider's refusal, and takes no code of another tab", async () => {
  const page = await goToProvider("nobody", "/cases");
  await page.getByRole("link", { name: "Refuse" }).click();
  await page.getByText("The provider refuses the sign-on: <b>not today</b>").waitFor();
  await check(page);
  await button(page, "Sign on").click();
  await page.getByLabel("Account").waitFor();
  const { url } = (await send(null, "/sign-on", { redirect_uri: `${node}/ui/` })).body;
  await page.goto((await visit(url, "bo")).href);
  await page.getByText("This sign-on did not begin in this tab").waitFor();
  assert.equal(page.url(), `${node}/ui/`);
});

test("signing out ends the provider's session, and the next sign-on asks who is there", async () => {
  const page = await as("flo", "/cases");
  const atProvider = (path) => page.waitForRequest((request) => request.url().startsWith(provider.issuer + path));
  const leaving = atProvider("/session/end");
  await button(page, "Sign out").click();
  assert.match((await leaving).url(), /client_id=verdict&id_token_hint=ey/);
  await button(page, "Leave").click();
  await page.getByText("You have left.").waitFor();
  // Without `prompt`, the provider asks only if its session has ended.
  await page.goto((await send(null, "/sign-on", { redirect_uri: `${node}/ui/` })).body.url);
  await page.getByLabel("Account").waitFor();

  await page.goto(`${node}/ui/`);
  const entering = atProvider("/auth");
  await button(page, "Sign on").click();
  assert.match((await entering).url(), /&prompt=login$/);
  await page.getByLabel("Account").fill("ann");
  await page.keyboard.press("Enter");
  await page.getByText("ann@example.com ·").waitFor();
  await page.close();
  tabs.delete("flo");
});

/** Runs `verdict login`, and returns its output. */
async function logInBy(follow, ...options) {
  const login = elsewhere("login", "--url", node, "--port", String(basePort), ...options);
  const finished = Promise.allSettled([login]);
  for await (const line of createInterface(login.child.stderr)) {
    if (line.startsWith(provider.issuer)) await follow(line);
  }
  await finished;
  return (await login).stdout;
}
const logIn = (account) => logInBy(async (address) => fetch(await visit(address, account)));

test("verdict login lets a refused person choose another account", async () => {
  const { page } = await openTab(browser);
  const enter = (account) => async (address) => {
    await page.goto(address);
    await page.getByLabel("Account").fill(account);
    await page.keyboard.press("Enter");
  };

  await assert.rejects(logInBy(enter("eve")), /canteen/);
  // The provider's session takes the same account, without a question.
  await assert.rejects(
    logInBy((address) => page.goto(address)),
    /canteen/,
  );
  assert.match(await logInBy(enter("cy"), "--choose-account"), /Signed on as cy@example.com/);

  await elsewhere("logout");
  await page.close();
});

test("the commands of operators take a session, with its role and its name", async () => {
  await logIn("bo");
  assert.match((await elsewhere("status")).stdout, /^node \d/);
  await elsewhere("admin", "log");
  await elsewhere("admin", "alerts", "silence", "--alert", "drift", "--for", "1m", "--comment", "a drill");
  const history = async () => (await elsewhere("admin", "history", "silence")).stdout;
  await eventually(async () => (await history()).includes("bo@example.com"), "the author of the silence");

  await assert.rejects(elsewhere("admin", "alerts", "test"), /role operator/);
  await assert.rejects(elsewhere("admin", "drain"), /name it with --url/);
  await elsewhere("logout");
  await assert.rejects(elsewhere("status"), /verdict login/);
});

test("verdict login gives later commands a session, and logout ends it", async () => {
  assert.match(await logIn("ann"), /Signed on as ann@example.com, with the role reviewer/);
  const key = JSON.parse(readFileSync(join(folder, "home/verdict/sessions.json"), "utf8"))[node];
  const { decision_id } = await pay("terminal", 500);
  await eventually(async () => (await api(`/v1/cases?decisions=${decision_id}`)).cases[0], "a free case");
  const taken = JSON.parse((await elsewhere("--json", "cases", "next", "desk")).stdout);
  assert.equal(taken.case.lease.reviewer, "ann@example.com");
  assert.match((await elsewhere("logout")).stdout, /\/session\/end\?client_id=verdict&id_token_hint=ey/);
  assert.equal((await send(key, "/v1/session")).status, 401);
  await assert.rejects(elsewhere("cases", "queues"), /no node here/);
});

test("a person in no group and a faulty ID token get no session", async () => {
  provider.alter = (claims) => provider.token(claims, "old");
  assert.equal((await signOn("bo")).status, 200, "a token of a key that is still listed");
  provider.retired = "old";
  const known = await sessions();
  const attempts = [
    ["bo", provider.alter, /does not list/],
    [
      "bo",
      (claims) => provider.token({ ...claims, iat: claims.iat - 7_200, exp: claims.iat - 3_600 }, "new"),
      /has expired/,
    ],
    ["bo", (claims) => provider.token({ ...claims, aud: "another" }, "new"), /another audience/],
    ["bo", (claims) => provider.token(claims), /unsigned/],
    ["eve", null, /no group/],
  ];
  for (const [account, alter, fault] of attempts) {
    provider.alter = alter;
    const { status, body } = await signOn(account);
    assert.deepEqual([status, body.code], [401, "VD0829"], String(fault));
    assert.match(body.detail, fault);
  }
  assert.deepEqual(await sessions(), known);
});

test("a session expires, and without the provider keys and open sessions go on working", async () => {
  const { key } = (await signOn("bo")).body;
  await browser.close();
  tabs.clear();
  await verdict("cluster", "down");
  await startCluster({ VERDICT_SIGN_ON_SESSION_SECONDS: "1" });
  const brief = (await signOn("cy")).body;
  await waitForEnd(brief.key);
  assert.ok(Date.now() >= Date.parse(brief.expires), "the session lasts until its end");

  provider.stop();
  assert.equal((await send(null, "/sign-on", { redirect_uri: callback })).body.code, "VD0830");
  assert.equal((await pay("later", 1)).outcome, "approve");
  const saved = await send(key, "/v1/drafts/later", {
    why: "a test",
    changes: [{ kind: "list", name: "more", op: "put", body: { entries: [] } }],
  });
  assert.deepEqual(saved.body.draft?.authors, ["bo@example.com"]);
});
