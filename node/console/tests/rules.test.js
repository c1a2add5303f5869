// The life of a rule in the form, as an editor: on the demo, and on a flow from `verdict quickstart`.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { readCookbook } from "../cookbook.js";
import { audit, eventually, launch, openTab, program, settle } from "./support.js";

const BASE = "http://127.0.0.1:18641";
const ADDRESSES = {
  VERDICT_HTTP_ADDRESS: "127.0.0.1:18641",
  VERDICT_CLUSTER_PEER_ADDRESS: "127.0.0.1:18642",
  VERDICT_ADMIN_ADDRESS: "127.0.0.1:18643",
};
let dir, node, browser, page, troubles;

async function api(route, body) {
  const key = readFileSync(join(dir, "verdict-dev/api-key"), "utf8").trim();
  const response = await fetch(`${BASE}/v1/${route}`, {
    method: body ? "POST" : "GET",
    headers: { Authorization: `Bearer ${key}`, "Content-Type": "application/json" },
    body: body && JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, text);
  return JSON.parse(text);
}

const button = (name, within = page) => within.getByRole("button", { name, exact: true });
const decide = (input) => api("decisions/payment", { input });
const textOf = async (object) => (await api(`files/${object}`)).text;
const commentsOf = (text) => text.match(/# .*/g);

/** Starts a node, and signs in as an editor. */
async function start(words, prepare) {
  dir = mkdtempSync(join(tmpdir(), "verdict-rules-"));
  prepare?.();
  node = spawn(program, words, {
    cwd: dir,
    env: { ...process.env, ...ADDRESSES },
    stdio: ["ignore", "pipe", "ignore"],
  });
  let printed = "";
  node.stdout.on("data", (chunk) => (printed += chunk));
  await eventually(async () => printed.includes("#token="), "the node's link");

  const secret = `vk_${randomUUID().replaceAll("-", "")}`;
  const body = { role: "editor", sensitive: true, hash: createHash("sha256").update(secret).digest("hex") };
  const changes = [{ kind: "key", name: "editor", op: "put", body }];
  await api("changes", { request_id: "editor", why: "a test", changes });

  browser = await launch();
  ({ page, troubles } = await openTab(browser));
  await page.goto(`${BASE}/ui/`);
  await page.getByLabel("API key").fill(secret);
  await button("Sign in").click();
  await page.getByLabel("API key").waitFor({ state: "detached" });
}

async function stop() {
  await browser?.close();
  node.kill();
  await once(node, "exit");
  rmSync(dir, { recursive: true });
  assert.deepEqual(troubles, []);
}

async function open(address) {
  await page.goto(`${BASE}/ui/#${address}`);
  await page.reload();
  await settle(page);
}

async function publish() {
  await button("Ask for approval").click();
  await button("Publish now").click();
  await button("Publish now", page.getByRole("dialog")).click();
  await page.getByText("published it on").waitFor();
}

async function confirm(title) {
  await button(title).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Reason").fill("the customer called");
  await button(title, dialog).click();
  await dialog.waitFor({ state: "detached" });
}

const waitForOutcome = (input, outcome) =>
  eventually(async () => {
    const decision = await decide(input);
    return (decision.shadow_outcome ?? decision.outcome) === outcome && decision;
  }, `the outcome ${outcome}`);

describe("on the demo", () => {
  const RULES = "rule_set/payment_fraud";
  const stolen = { amount: 60, currency: "EUR", card_id: "TOK_STOLEN_0001", account_id: "acc-good" };
  let original;

  before(async () => {
    await start(["dev"]);
    original = await textOf(RULES);
  });
  after(stop);

  test("a new threshold shows the broken tests and a backtest, and the tests are updated in place", async () => {
    await open("/rule/payment_fraud/card_fast/payment");
    await page.getByLabel('Threshold: window_count("1h", card_id) >=').fill("8");
    await page.getByRole("heading", { name: "This change breaks 2 tests" }).waitFor();
    await page.getByText("It hits 0 of").waitFor();
    assert.ok(await button("Ask for approval").isDisabled());
    assert.deepEqual(await audit(page), []);

    const own = page.getByRole("group", { name: "Test of the rule card fast" });
    await own.getByRole("spinbutton").fill("8");
    await button("Use these numbers", own).click();
    await page.getByRole("heading", { name: "This change breaks 1 test" }).waitFor();
    await button("Expect the new result").click();
    await publish();

    const expected = original
      .replace('window_count("1h", card_id) >= 6', 'window_count("1h", card_id) >= 8')
      .replace(`'window_count("1h", card_id)': 6 }`, `'window_count("1h", card_id)': 8 }`);
    assert.equal(await textOf(RULES), expected);
    const { tests } = (await api("objects/flow/payment")).body;
    assert.equal(tests.find(({ description }) => description.includes("seventh")).expect.outcome, "approve");
  });

  test("a disabled rule does not run, until it is enabled", async () => {
    const flow = await textOf("flow/payment");
    await waitForOutcome(stolen, "block");

    await open("/rule/payment_fraud/stolen_card/payment");
    await button("Disable").click();
    await page.getByRole("row", { name: /^block → / }).waitFor();
    await button("Remove the test", page.getByRole("group", { name: "Test of the flow payment" })).click();
    await page.getByRole("heading", { name: "This change breaks 1 test" }).waitFor();
    await button("Expect the new result").click();
    await publish();
    await eventually(async () => (await decide(stolen)).outcome !== "block", "the rule to stop");
    assert.deepEqual(commentsOf(await textOf("flow/payment")), commentsOf(flow));

    await open("/rules?flow=payment");
    await page
      .getByRole("row", { name: /stolen card.*disabled/i })
      .getByRole("link")
      .first()
      .click();
    await button("Enable").click();
    await button("Expect the new result").click();
    await publish();
    await waitForOutcome(stolen, "block");
    assert.match(await textOf(RULES), /when: listed\("stolen_cards", card_id\)\n/);
  });

  test("a deleted rule leaves the comments of its file", async () => {
    await open("/rule/payment_fraud/regular_payment/payment");
    await button("Delete").click();
    await publish();

    const text = await textOf(RULES);
    assert.doesNotMatch(text, /regular_payment|REGULAR_PAYMENT|\n\n\n/);
    assert.deepEqual(commentsOf(text), commentsOf(original));
  });

  test("an allowed customer passes a block", async () => {
    await open("/rule/payment");
    await page.getByLabel("Start from the cookbook").selectOption("trusted_customer");
    await page.getByText("These rules can still ask for a review").waitFor();
    await publish();

    const { decision_id } = await waitForOutcome(stolen, "block");
    await open(`/decisions/${decision_id}`);
    await confirm("Allow");
    await eventually(async () => (await decide(stolen)).outcome !== "block", "the allow rule");
    assert.equal((await decide(stolen)).risk.score, 0);
    assert.equal((await decide({ ...stolen, account_id: "acc-other" })).outcome, "block");
  });

  test("the list's filter finds a blocked card, which is stored as a hash", async () => {
    const { decision_id } = await decide({ ...stolen, card_id: "tok_lost", account_id: "acc-2" });
    await open(`/decisions/${decision_id}`);
    await confirm("Block");

    await open("/rules/list/stolen_cards");
    await page.getByLabel("Filter").fill("tok_other");
    await page.getByText("No entry.").waitFor();
    await page.getByLabel("Filter").fill("tok_lost");
    await page.getByRole("row", { name: /^hash .* the customer called/ }).waitFor();
  });
});

describe("on a flow from quickstart", () => {
  function writeHistory() {
    const payments = ["id,time,card,terminal,total"];
    const chargebacks = ["id,time"];
    const hoursAgo = (hours) => new Date(Date.now() - hours * 3_600_000).toISOString();
    for (let row = 0; row < 1000; row++) {
      const isFraud = row % 11 === 0;
      const age = (1000 - row) / 2;
      payments.push(`p${row},${hoursAgo(age)},c${row % 97},t${row % 13},${(isFraud ? 400 : 10) + (row % 90)}.50`);
      if (isFraud && age > 12) chargebacks.push(`p${row},${hoursAgo(age - 12)}`);
    }
    writeFileSync(join(dir, "payments.csv"), payments.join("\n"));
    writeFileSync(join(dir, "chargebacks.csv"), chargebacks.join("\n"));
  }

  before(() => start(["quickstart", "shop", "--data", "payments.csv", "--outcomes", "chargebacks.csv"], writeHistory));
  after(stop);

  test("each recipe of the cookbook passes the node's checks", async () => {
    await open("/rule/payment");
    for (const { rule } of readCookbook()) {
      const checked = page.waitForResponse(
        (response) => response.url().endsWith("/v1/checks") && response.request().postData().includes(`id: ${rule.id}`),
      );
      await page.getByLabel("Start from the cookbook").selectOption(`${rule.id}`);
      // The flow has a rule with the id of one recipe.
      await page.getByLabel("Name", { exact: true }).fill(`${rule.id}_2`);
      assert.deepEqual((await (await checked).json()).faults, [], rule.id);
    }
    await button("Discard").click();
  });

  test("a recipe takes the flow's fields, and adds the one that the flow lacks", async () => {
    const flow = await textOf("flow/payment");
    await open("/rule/payment");
    await page.getByLabel("Start from the cookbook").selectOption("many_cards_on_device");
    assert.equal(await page.getByLabel("Your field for card_id").inputValue(), "card");
    await page.getByLabel("Your field for device_id").selectOption("terminal");
    await page.getByText(/It hits \d+ of [1-9]/).waitFor();

    await page.getByLabel("Your field for device_id").selectOption("");
    await page.getByLabel("New field for device_id").fill("browser");
    await page.getByText("This change adds browser to the flow").waitFor();
    assert.deepEqual(await audit(page), []);
    await publish();
    assert.deepEqual(commentsOf(await textOf("flow/payment")), commentsOf(flow));

    const pay = (card) => ({ card, terminal: "t1", total: 20, browser: "script" });
    for (const card of ["c1", "c2", "c3", "c4", "c5"]) await decide(pay(card));
    const { reasons } = await waitForOutcome(pay("c6"), "decline");
    assert.ok(reasons.some(({ code }) => code === "MANY_CARDS_ON_DEVICE"));
  });

  test("an allowed card passes the model's decline", async () => {
    const large = { card: "c7", terminal: "t1", total: 450 };
    await open("/rule/payment");
    await page.getByLabel("Start from the cookbook").selectOption("trusted_customer");
    await page.getByLabel("Your field for account_id").selectOption("card");
    await publish();

    await open("/rule/payment/unusual_amount/payment");
    await page.getByLabel("Threshold: features.card_amount_ratio >").fill("50.0");
    await button("Remove the test").click();
    await publish();

    const { decision_id } = await waitForOutcome(large, "decline");
    await open(`/decisions/${decision_id}`);
    await confirm("Allow");
    await waitForOutcome(large, "approve");
  });
});
