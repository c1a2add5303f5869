// The twelve jobs of docs/guide/console.md on the demo, each signed on in its role, and within the clicks that the page states.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withDemo } from "./demo.js";
import { startProvider } from "./provider.js";
import { audit, eventually, openTab, settle } from "./support.js";

const ROLES = { analyst: "viewer", reviewer: "reviewer", editor: "editor", lead: "releaser", operator: "operator" };
const CARD = "tok_of_this_test";
const manual = readFileSync(new URL("../../../docs/guide/console.md", import.meta.url), "utf8");
const stated = [...manual.matchAll(/^\| ([^|]+) \| ([a-z, ]+) \| (\d+) \|/gm)];
const host = `127.0.0.1:${9_950 + (process.pid % 4) * 10}`;
const tabs = new Map();
let browser, key, clicks, roles;

async function api(path, body) {
  const headers = { "X-API-Key": key, "Content-Type": "application/json" };
  const response = await fetch(`http://${host}/v1/${path}`, {
    method: body ? "POST" : "GET",
    headers,
    body: JSON.stringify(body),
  });
  assert.ok(response.ok, await response.clone().text());
  return response.json();
}
const pay = (more) =>
  api("decisions/payment", {
    input: { amount: 61.5, currency: "EUR", account_id: "acc_of_this_test", card_id: CARD, basket: "=1+1", ...more },
  });
const button = (within, name) => within.getByRole("button", { name, exact: true });
const menu = (page, name) => page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name }).click();
const sees = (page, text) => page.getByText(text).first().waitFor();

/** A person opens a list, and then chooses. */
async function choose(page, label, value) {
  clicks += 2;
  await page.getByLabel(label, { exact: true }).selectOption(value);
}

async function confirm(within, title, verb = title, fill = async () => {}) {
  await button(within, title).first().click();
  const dialog = within.getByRole("dialog");
  await fill(dialog);
  await button(dialog, verb).click();
  await dialog.waitFor({ state: "detached" });
}
const withReason = (dialog) => dialog.getByLabel("Reason").fill("a test");

/** Returns the tab of a role. Without an address it stays where it is. */
async function as(role, address) {
  roles?.add(role);
  if (!tabs.has(role)) {
    tabs.set(role, await openTab(browser, { viewport: { width: 1440, height: 900 } }));
    const { page } = tabs.get(role);
    await page.exposeFunction("countClick", () => clicks++);
    // The driver stops a click that missed at the window, and tries again.
    await page.addInitScript(() => document.addEventListener("pointerdown", () => window.countClick(), true));
    await page.goto(`http://${host}/ui/#/units`);
    await button(page, "Sign on").press("Enter");
    await page.getByLabel("Account").fill(role);
    await page.keyboard.press("Enter");
    await sees(page, `${role}@example.com ·`);
  }
  const { page } = tabs.get(role);
  if (address) await page.goto(`http://${host}/ui/#${address}`);
  return page;
}

async function check(page) {
  await settle(page);
  for (const [colorScheme, width] of [
    ["dark", 390],
    ["light", 1440],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    assert.deepEqual([...(await audit(page)), ...(await page.locator(".note.bad").allTextContents())], [], page.url());
  }
}

const JOBS = {
  async "Learn why a payment was declined"() {
    await pay({ device_id: "dev-farm-17" });
    const page = await as("analyst", "/");
    await menu(page, "Decisions");
    await choose(page, "Outcome", "decline");
    await page
      .getByRole("row", { name: /61.50 EUR.*The device was used for fraud/ })
      .getByRole("link")
      .first()
      .click();
    await page.getByRole("heading", { name: /^61.50 EUR from account ~/ }).waitFor();
    await sees(page, "It was declined, because the rule “blocked device” asks for it");
    await page.getByRole("link", { name: /^card ~/ }).waitFor();
    assert.doesNotMatch(await page.content(), /of_this_test/);
    await sees(page, "Cards with this device in 24 hours: hidden without the scope “sensitive”");
    await sees(page, /the request lacked input that a model reads \(absent_input: \w+, \w+/);
  },
  async "See all about a card"() {
    await pay({ account_id: "second_of_this_test" });
    const page = await as("analyst", "/");
    await page.keyboard.press("Control+k");
    await page.getByRole("dialog").getByRole("combobox").fill(CARD);
    await page.getByRole("option", { name: `${CARD} card` }).click();
    await sees(page, "123 EUR");
    assert.equal(await page.getByRole("group", { name: "Units" }).getByRole("link").count(), 2);
    await check(page);
  },
  async "Resolve 20 cases"() {
    const page = await as("reviewer", "/");
    await page.getByRole("link", { name: /overdue$/ }).click();
    await page
      .getByRole("row", { name: /^Case \d+ \S+ [\d,.]+ [A-Z]{3}/ })
      .first()
      .waitFor();
    await page.keyboard.press("n");
    const seen = [];
    for (let turn = 0; turn <= 20; turn++) {
      await page.getByRole("heading", { name: new RegExp(`^Case (?!${seen.at(-1)}:)\\d+: `) }).waitFor();
      await sees(page, /^\d+ payments? with this/);
      if (turn === 20) break;
      seen.push(page.url().split("/").at(-1));
      // A case with an open sanctions hit cannot be accepted, so it becomes unclear.
      const { sanctions_hit } = await api(`cases/${seen.at(-1)}`);
      await page.keyboard.press(sanctions_hit ? "3" : "2");
      await page.keyboard.press("Enter");
    }
    await eventually(async () => (await api("queues/payments")).resolved === 20, "20 resolutions");
  },
  async "Write a rule"() {
    const page = await as("analyst", "/");
    await menu(page, "Rules");
    await page.getByRole("link", { name: "Write a rule" }).click();
    await page.getByLabel("Name", { exact: true }).fill("many_cards");
    await page
      .getByRole("textbox", { name: "Condition" })
      .pressSequentially('window_distinct("24h", account_id, card_i');
    await page.getByRole("option", { name: /^card_id/ }).waitFor();
    await page.keyboard.type("d) >= 2");
    await sees(page, /It hits [1-9]/);
  },
  async "Backtest it"() {
    const page = await as("analyst");
    await page.getByRole("row", { name: /^approve → review [1-9]/ }).waitFor();
    await check(page);
  },
  async "Ask, and approve"() {
    const analyst = await as("analyst");
    await button(analyst, "Ask for approval").click();
    await analyst.getByText("decisions of payment change").waitFor({ timeout: 300_000 });
    const page = await as("lead", "/");
    await page.getByRole("link", { name: "Drafts 1" }).waitFor();
    await page.getByRole("link", { name: "Add the rule many cards" }).click();
    await page.getByText('window_distinct("24h", account_id, card_id) >= 2').waitFor();
    await confirm(page, "Approve");
    await sees(analyst, "It is approved");
  },
  async "Roll out, watch, roll back"() {
    const page = await as("lead");
    const isServed = async () => JSON.stringify(await api("objects/rule_set/payment_fraud")).includes('"many_cards"');
    await confirm(page, "Roll out", "Roll out", async (dialog) => {
      await choose(dialog, "Pace", "rehearsal");
      await sees(dialog, "This is no dry run");
    });
    await eventually(
      () => pay({ account_id: randomUUID(), card_id: randomUUID(), amount: 5 }).then(isServed),
      "the promotion",
    );
    await page.getByRole("status").getByText("champion").waitFor();
    await check(page);
    await confirm(page, "Roll back", "Roll back", withReason);
    await page.getByRole("status").getByText("rolled back").waitFor();
    assert.deepEqual([await isServed(), (await api("drafts")).drafts.length], [false, 1]);
  },
  async "Block a card"() {
    const page = await as("editor", `/decisions/${(await pay()).decision_id}`);
    await confirm(page, "Block", "Block", withReason);
    assert.equal((await pay()).outcome, "block");
    await sees(page, "is in the list stolen cards");
    const { value, expires, comment } = (await api("objects/list/stolen_cards")).body.entries.at(-1);
    assert.deepEqual(
      [value.slice(0, 5), Math.round((Date.parse(expires) - Date.now()) / 86_400_000), comment],
      ["hash:", 30, "a test"],
    );
  },
  async "Start and read an experiment"() {
    const page = await as("lead", "/");
    await menu(page, "Experiments");
    await confirm(page, "New experiment", "Start the experiment", async (dialog) => {
      await dialog.getByRole("alert").getByText("earlier-decline").first().waitFor();
      await api("experiments/earlier-decline:stop", { request_id: "stop", why: "make room" });
      await dialog.getByLabel("High from").fill("450");
      await withReason(dialog);
    });
    await sees(page, /^until 10,000 units have a result/);
  },
  async "Check a model's quality and drift"() {
    const page = await as("analyst", "/");
    await menu(page, "Models");
    await page.getByRole("row", { name: /^payment-risk \S+ payment classification/ }).waitFor();
    await page.getByRole("link", { name: "payment-risk" }).click();
    await button(page, "Amount").click();
    await page.getByRole("group", { name: "Shares" }).waitFor();
    await page.keyboard.press("Escape");
  },
  async "See the money of this week"() {
    const page = await as("lead", "/");
    await pay({ currency: "CHF", card_id: "TOK_STOLEN_0001" });
    for (let later = 0; later < 210; later++) await pay({ card_id: `later-${later}`, account_id: `later-${later}` });
    // A young week has few chargebacks of its own.
    const { decision_id } = await pay({ card_id: "disputed", account_id: "disputed" });
    await api("outcomes", { outcomes: [{ id: "of-this-week", decision_id, metric: "chargeback", value: 61.5 }] });
    const asking = page.waitForRequest(/interval=7d.*estimate=true/);
    await menu(page, "Week");
    const week = new URL((await asking).url()).searchParams;
    await sees(page, "62 CHF");
    const lost = await page.locator(".stats .card", { hasText: "Fraud lost" }).innerText();
    const { decisions } = await api(
      `decisions?flow=payment&passage=went_through&label=positive&input=true&limit=1000&since=${week.get("since")}&until=${week.get("until")}`,
    );
    const rates = { EUR: 1, ...(await api("objects/flow/payment")).body.record.rates };
    const sum = (all) => all.reduce((total, { input }) => total + input.amount * rates[input.currency], 0);
    // The chargebacks of the newest payments still arrive.
    const settled = decisions.filter((it) => Date.parse(it.at) < Date.now() - 3_600_000);
    const shown = Number(/([\d,]+) EUR/.exec(lost)[1].replaceAll(",", ""));
    assert.ok(
      shown > 0 && shown >= sum(settled) - 1 && shown <= sum(decisions) + 1,
      `${lost} against ${sum(decisions)}`,
    );
    await check(page);
  },
  async "Manage people and keys"() {
    const page = await as("operator", "/");
    await menu(page, "People and keys");
    await confirm(
      page.getByRole("group", { name: "Groups" }).getByRole("row", { name: /^analyst/ }),
      "Edit",
      "Save",
      async (dialog) => {
        await withReason(dialog);
        await dialog.getByLabel("Sees sensitive fields").click();
      },
    );
    await confirm(page.getByRole("row", { name: /^analyst@/ }), "End sessions", "End sessions", withReason);
    await confirm(page, "New key", "Save", withReason);
    const headers = { "X-API-Key": await page.locator(".note code").innerText() };
    assert.equal((await fetch(`http://${host}/v1/streams/resolutions`, { headers })).status, 200);
    await check(page);
  },
};

async function downloadWithScope() {
  const page = await as("analyst", `/decisions?flow=payment&field.card_id=${CARD}&amount_min=61&order=largest`);
  await sees(page, "Your session has ended");
  await pay({ amount: 1 });
  await pay({ amount: 70 });
  await pay({ amount: 62 });
  await button(page, "Sign on").click();
  const downloading = page.waitForEvent("download");
  await button(page, "Download CSV").click();
  const [header, ...rows] = readFileSync(await (await downloading).path(), "utf8")
    .trim()
    .split("\r\n");
  assert.deepEqual(
    rows.map((row) => row.split('","')[header.split('","').indexOf("input.amount")]),
    ["70", "62", "61.5", "61.5", "61.5", "61.5"],
  );
  assert.ok(
    rows.every((row) => row.includes(`"'=1+1"`) && row.includes(CARD)),
    rows[0],
  );
}

async function mergeAfterRollback() {
  const { body } = await api("objects/rule_set/payment_fraud");
  const changes = [{ kind: "rule_set", name: "payment_fraud", op: "put", body: { ...body, description: "Theirs." } }];
  const [{ name }] = (await api("drafts")).drafts;
  const { content } = (await api("drafts/theirs", { why: "theirs", changes })).draft;
  await api("drafts/theirs/publish", { content, emergency: "a test" });
  const page = await as("lead", `/drafts/${name}`);
  await confirm(page, "Merge into a new draft", "Merge into a new draft", async (dialog) => {
    await button(dialog, "Merge into a new draft").click();
    await dialog.getByLabel("Accept the finding withdrawn_challenger").check();
  });
  await sees(page, "must approve it");
  const merged = (await api(page.url().split("#/")[1].split("?")[0])).draft.changes.find(
    (it) => it.kind === "rule_set",
  ).body;
  assert.deepEqual([merged.description, merged.rules.length], ["Theirs.", body.rules.length + 1]);
}

async function workWithoutScope() {
  const { decision_id } = await pay({ card_id: "another", device_id: "shared", ip_country: "PT" });
  await pay({ card_id: "third", device_id: "shared", account_id: "other" });
  const page = await as("editor", `/decisions/${decision_id}`);
  await button(page, "What if…").click();
  await sees(page, /hidden from you:.* card_id/);
  await page.keyboard.press("Escape");
  await button(page, "Block").click();
  const choice = page.getByLabel("What, and in which list");
  await choice.selectOption("shared, in blocked devices");
  await sees(page, "At least 2 customers have used this device");
  const [card, ...others] = await choice.locator("option").allTextContents();
  assert.deepEqual(others, ["shared, in blocked devices"]);
  await page.keyboard.press("Escape");
  await page.keyboard.press("Control+k");
  await page.getByRole("dialog").getByRole("combobox").fill(card.split(",")[0]);
  await page.getByRole("option", { name: card.split(",")[0] }).click();
  await sees(page, "Who has used this card");
}

async function maintainList() {
  const page = await as("editor", "/rules/list/blocked_devices");
  await page.getByLabel("Values, one in a line").fill("<b>rack</b>");
  await confirm(page, "Add", "Add", withReason);
  const row = page.getByRole("row").filter({ hasText: "<b>rack</b>" });
  assert.match(await row.innerText(), /editor@example.com\s+a test/);
  await check(page);

  // The removal weakens a guarded rule, so it becomes a draft.
  await confirm(page, "Remove", "Save as a draft", async (dialog) => {
    await withReason(dialog);
    await button(dialog, "Remove").click();
  });
  await sees(page, "must approve it");
  const draft = page.url().split("#/")[1].split("?")[0];
  await api(`${draft}/publish`, { content: (await api(draft)).draft.content, emergency: "a test" });

  await as("editor", "/rules/list/blocked_devices");
  await sees(page, "Entries from people");
  await row.waitFor({ state: "detached" });
}

async function findHitsOfEachRule() {
  const since = new Date(Date.now() - 30 * 86_400_000).toISOString();
  const { rules: counted } = await api(`decision-counts?flow=payment&by_rule=true&interval=7d&since=${since}`);
  const sets = await Promise.all(["fraud", "sanctions"].map((name) => api(`objects/rule_set/payment_${name}`)));
  // The rule with a flag needs a large amount at night from half of the accounts, which a month may lack.
  const rules = sets.flatMap(({ body }) => body.rules).filter((rule) => !rule.flag);
  assert.deepEqual(
    rules.map((rule) => rule.id).filter((id) => !counted[id]),
    [],
  );

  const page = await as("lead", "/decisions?flow=payment&rule=card_testing&period=7d");
  await page
    .getByRole("group", { name: "Decisions" })
    .getByRole("row", { name: /decline/ })
    .first()
    .waitFor();
}

async function readPlainPages() {
  const page = await as("lead", "/rollouts/earlier-review");
  await page.getByRole("row", { name: /^error rate must not rise (\d+\.\d%|–) (\d+\.\d%|–)/ }).waitFor();

  await as("lead", "/decisions?flow=message");
  await sees(page, "Score of the fraud model");
  const eighthRow = await page.getByRole("group", { name: "Decisions" }).getByRole("row").nth(8).boundingBox();
  assert.ok(eighthRow.y + eighthRow.height < page.viewportSize().height, "eight decisions are on the first screen");

  await as("lead", "/models/payment-risk");
  await sees(page, "AUC at training");
  await sees(page, /^Nodes keep only 48 windows/);

  const { cases } = await api("cases?queue=merchants");
  // Parties are sensitive, and the lead's role does not see them.
  const casePage = await as("operator", `/cases/merchants/${cases[0].id}`);
  await casePage
    .getByRole("definition")
    .getByText(/^\w+ \w+ \(.*owner/)
    .waitFor();
}

test("the jobs of a day", async (context) => {
  assert.deepEqual(
    stated.map((row) => row[1]),
    Object.keys(JOBS),
  );
  const secret = randomUUID();
  const people = Object.fromEntries(Object.keys(ROLES).map((name) => [name, [name]]));
  const provider = await startProvider({ people, secret, redirects: [`http://${host}/ui/`] });
  context.after(provider.stop);
  const groups = Object.entries(ROLES).map(
    ([group, role]) => `{ group = "${group}", role = "${role}", drafts = ${group === "analyst"} }`,
  );
  const settings = {
    VERDICT_HTTP_ADDRESS: host,
    VERDICT_SIGN_ON_ISSUER: provider.issuer,
    VERDICT_SIGN_ON_CLIENT_ID: "verdict",
    VERDICT_SIGN_ON_CLIENT_SECRET: secret,
    VERDICT_SIGN_ON_GROUPS: `[${groups.join()}]`,
  };
  await withDemo(async (demo) => {
    browser = demo.browser;
    key = readFileSync(join(demo.dir, "api-key"), "utf8").trim();
    await demo.page.close();
    await api("changes", {
      request_id: "guard",
      why: "four eyes",
      changes: [{ kind: "guard", name: "rules", op: "put", body: { guard: "rules", objects: ["rule_set"] } }],
    });
    for (const [, job, who, most] of stated) {
      await context.test(job, async (own) => {
        clicks = 0;
        roles = new Set();
        await JOBS[job]().catch(async (error) => {
          for (const role of roles)
            console.log((await tabs.get(role).page.locator("main").innerText()).slice(0, 2_000));
          throw error;
        });
        assert.deepEqual(
          [[...roles].join(", "), [...tabs.values()].flatMap((tab) => tab.troubles.splice(0))],
          [who, []],
        );
        own.diagnostic(`${clicks} clicks`);
        assert.ok(clicks <= Number(most), `${clicks} clicks, and the manual says ${most}`);
      });
    }
    await context.test("each rule of the demo's payments has hits, card testing among them", findHitsOfEachRule);
    await context.test("rates are percentages, reasons are words, and a party begins with its name", readPlainPages);
    await context.test("the analyst signs on again, and downloads sorted cards without a formula", downloadWithScope);
    await context.test("a withdrawn rule is merged with a colleague's later change", mergeAfterRollback);
    await context.test(
      "an editor is told what a trial lacks, blocks no country, and finds a short alias",
      workWithoutScope,
    );
    await context.test("a list names the author of an entry, and removes it", maintainList);
  }, settings);
});
