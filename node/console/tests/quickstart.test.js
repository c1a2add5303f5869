// The daily jobs of docs/guide/console.md on a flow from `verdict quickstart`, each in its role.
// The flow begins in shadow mode and then goes live. The expected numbers come from the team's files.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, test } from "node:test";
import { JOB_TIMEOUT_MS } from "./learner.js";
import {
  addFilter,
  api,
  awaitDryRun,
  button,
  change,
  confirm,
  decide,
  downloadCsv,
  field,
  giveReason,
  group,
  open,
  publishEdits,
  put,
  serve,
  stored,
} from "./served.js";
import { audit, eventually, settle } from "./support.js";
import { newOrder, ORDERS, prepareQuickstart } from "./team.js";

const CONDITION = "parcels >= 8";
const isDisputed = (order) => order.disputed !== null;
const ordersOfWeek = (weeksAgo) => ORDERS.filter((order) => Math.floor(order.daysAgo / 7) === weeksAgo);
const sumOf = (orders) => orders.reduce((sum, order) => sum + order.gross, 0);
const moneyOf = (orders) => `${Math.round(sumOf(orders)).toLocaleString("en")} GBP`;

const sees = (page, text) => page.getByText(text).first().waitFor();
const tile = (page, title) => page.locator(".stats .card", { has: page.getByText(title, { exact: true }) });
const readTile = async (page, title) => (await tile(page, title).innerText()).split(/\n+/).slice(1);
const payAsStranger = (fields) => decide(newOrder({ pan_token: randomUUID(), ...fields }));

async function check(page) {
  await settle(page);
  assert.deepEqual([...(await audit(page)), ...(await page.locator(".note.bad").allTextContents())], []);
}

async function find(text, kind) {
  const page = await open("analyst", "/");
  await page.keyboard.press("Control+k");
  await page.getByRole("dialog").getByRole("combobox").fill(text);
  await page.getByRole("option", { name: `${text} ${kind}` }).click();
  return page;
}

async function writeRule() {
  const page = await open("analyst", "/rules");
  await page.getByRole("link", { name: "Write a rule" }).click();
  await field(page, "Name").fill("many_parcels");
  await page.getByRole("textbox", { name: "Condition" }).fill(CONDITION);
  return page;
}

describe("on a flow from quickstart", () => {
  serve(prepareQuickstart);

  test("a lead sees the money of this week", async () => {
    const page = await open("releaser", "/week");
    assert.deepEqual(await readTile(page, "Fraud lost (so far)"), [
      moneyOf(ordersOfWeek(0).filter(isDisputed)),
      `${moneyOf(ordersOfWeek(1).filter(isDisputed))} in the week before`,
    ]);
    await check(page);
  });

  test("an analyst finds an old order by its number, with its chargeback", async () => {
    const order = ordersOfWeek(2).find(isDisputed);
    const page = await find(order.order_no, "request id");
    await page.getByRole("heading", { name: new RegExp(`^1,${Math.floor(order.gross) - 1_000}.* GBP from`) }).waitFor();
    await sees(page, "This payment is from an imported history");
    await page.getByRole("row", { name: /Chargeback/ }).waitFor();
    assert.ok(!(await page.content()).includes(order.buyer_email), "an analyst sees no e-mail address");
    await check(page);
  });

  test("an analyst sees all about a card", async () => {
    const card = ORDERS.find(isDisputed).pan_token;
    const orders = ORDERS.filter((order) => order.pan_token === card);
    const frauds = orders.filter(isDisputed);

    const page = await find(card, "pan");
    await page.getByRole("heading", { name: /^pan ~/ }).waitFor();
    assert.deepEqual(await readTile(page, "Decisions"), [String(orders.length), moneyOf(orders)]);
    assert.deepEqual(await readTile(page, "Frauds"), [String(frauds.length), moneyOf(frauds)]);
    await check(page);
  });

  test("an analyst filters the history by a field, and the CSV has its chargebacks", async () => {
    const page = await open("analyst", "/decisions?period=7d");
    await addFilter(page, "field.ship_to", "IE");
    await sees(page, "A field of this search has no index");

    const rows = await downloadCsv(page);
    const orders = ordersOfWeek(0).filter((order) => order.ship_to === "IE");
    assert.deepEqual(
      rows.map((row) => [row.request_id, Number(row["input.gross"]), Date.parse(row["reported.chargeback.at"])]),
      orders.map((order) => [order.order_no, order.gross, Date.parse(order.disputed)]),
    );
  });

  test("an analyst writes a rule, and its backtest finds the frauds of the history", async () => {
    const hits = ordersOfWeek(0).filter((order) => order.parcels >= 8);
    const frauds = hits.filter(isDisputed);

    const page = await writeRule();
    await sees(page, `It hits ${hits.length} of ${ordersOfWeek(0).length} decisions: ${frauds.length} frauds`);
    await page.getByRole("row", { name: /^approve → review [1-9]/ }).waitFor();
    await check(page);
  });

  test("an analyst learns why the model would decline a payment", async () => {
    await payAsStranger({ gross: 1_461.5 });
    const page = await open("analyst", "/decisions?period=1h");
    await addFilter(page, "shadow_outcome", "decline");
    await page.getByRole("row", { name: "1,461.50 GBP" }).getByRole("link").first().click();

    await sees(page, "Live, it would have been declined, because the score is critical");
    // A large amount is the only sign of fraud in the training rows.
    assert.match(
      await group(page, "Contributions to scores.risk").getByRole("row").nth(1).innerText(),
      /gross|amount/i,
    );
    await check(page);
  });

  test("an analyst checks the model's quality and drift", async () => {
    const page = await open("analyst", "/models");
    await page
      .getByRole("row", { name: /^risk 1 payment/ })
      .getByRole("link")
      .click();
    await page.getByRole("heading", { name: "risk@1 serves" }).waitFor();
    await page.getByRole("heading", { name: "Newest inputs" }).waitFor();

    const { drift } = await api("/v1/models/risk/monitoring");
    const tests = [...drift.features, ...drift.signals];
    const healthy = tests.filter((it) => it.severity === "none" && it.p_value !== null && it.n_current >= 100);
    assert.equal(await group(page, "Drift").locator(".badge").count(), tests.length);
    assert.ok((await group(page, "Drift").locator(".badge.good").count()) <= healthy.length);

    await button(page, "Gross").click();
    await group(page, "Shares").waitFor();
    await check(page);
  });

  test("a lead retrains the model on the new fraud, and rolls it back", async () => {
    const read = () => api("/v1/learning/models/risk");
    const { levels } = (await stored("flow/payment")).score;
    const judgeBulky = async () => (await payAsStranger({ parcels: 10 })).shadow_outcome;
    assert.notEqual(await judgeBulky(), "decline");

    const page = await open("releaser", "/models/risk");
    await confirm(page, "Retrain risk", { fill: giveReason });
    await eventually(async () => (await read()).jobs[0].report, "the end of the training", JOB_TIMEOUT_MS);
    const [job] = (await read()).jobs;
    assert.match(job.phase, /passed|rolling_out/, job.reason);

    await eventually(async () => {
      if ((await read()).serving === "risk@2") return true;
      await change(`/v1/rollouts/${job.id}:force`);
    }, "the promotion");
    await eventually(async () => (await judgeBulky()) === "decline", "the new model");

    await confirm(page, "Roll back risk@2", { fill: giveReason });
    await page.getByRole("heading", { name: "risk@1 serves" }).waitFor();
    assert.deepEqual((await stored("flow/payment")).score.levels, levels);
    await eventually(async () => (await judgeBulky()) !== "decline", "the first model");
  });

  // This comes after the retraining, which a burst of unknown cards would hold as bad data.
  test("the analyst asks, and a lead approves the rule, rolls it out and rolls it back", async () => {
    await put("guard", "rules", { guard: "rules", objects: ["rule_set"] });
    const analyst = await writeRule();
    await button(analyst, "Ask for approval").click();
    await analyst.getByText("decisions of payment change").waitFor({ timeout: JOB_TIMEOUT_MS });

    const page = await open("releaser", "/");
    await page.getByRole("link", { name: "Add the rule many parcels" }).click();
    await sees(page, CONDITION);
    await confirm(page, "Approve");

    const isServed = async () => (await stored("rule_set/payment")).rules.some((rule) => rule.when === CONDITION);
    await confirm(page, "Roll out", { fill: (dialog) => field(dialog, "Pace").selectOption("rehearsal") });
    await eventually(() => payAsStranger().then(isServed), "the promotion");
    await page.getByRole("status").getByText("champion").waitFor();
    assert.equal((await payAsStranger({ parcels: 9 })).shadow_outcome, "review");
    await check(page);

    await confirm(page, "Roll back", { fill: giveReason });
    await page.getByRole("status").getByText("rolled back").waitFor();
    assert.equal(await isServed(), false);
  });

  test("an editor reads whether the flow can go live, and ends shadow mode", async () => {
    const page = await open("editor", "/");
    await page.getByRole("link", { name: "Can it go live?" }).click();
    await group(page, "Outcomes in shadow mode")
      .getByRole("row", { name: /^decline/ })
      .waitFor();
    await page.getByRole("link", { name: "Open the flow" }).click();
    await page.locator(".cm-line", { hasText: "mode: shadow" }).click();
    await page.keyboard.press("Home");
    await page.keyboard.press("Shift+End");
    await page.keyboard.press("Delete");
    await page.keyboard.insertText("mode: live");
    await page.getByRole("link", { name: "Review the change" }).waitFor();

    await publishEdits();
    await eventually(async () => (await payAsStranger({ gross: 1_450 })).outcome === "decline", "a real decline");
  });

  test("an editor blocks a card from its page", async () => {
    const { pan_token } = ORDERS.find(isDisputed);
    const page = await open("editor", `/units/${pan_token}`);
    await confirm(page, "Block", { fill: giveReason });
    await sees(page, "is in the list blocked pan token");

    assert.equal((await payAsStranger({ pan_token })).outcome, "block");
    assert.notEqual((await payAsStranger()).outcome, "block");
  });

  test("a reviewer resolves the cases of the first rule with two keys each", async () => {
    const cards = ["pan-a", "pan-b", "pan-c"];
    for (const pan_token of cards) {
      await payAsStranger({ pan_token, gross: 4 });
      assert.equal((await payAsStranger({ pan_token, gross: 90 })).outcome, "review");
    }

    const [{ decision_id }] = (await api("/v1/decisions?unit=pan-c")).decisions;
    const findCase = async () => (await api("/v1/cases")).cases.find((found) => found.decisions.includes(decision_id));
    const { id } = await eventually(findCase, "the last case");

    const page = await open("reviewer", "/");
    await page.getByRole("link", { name: /overdue$/ }).click();
    await page.getByRole("row", { name: new RegExp(`^Case ${id} pan-c`) }).waitFor();
    // The model may have sent a stranger to review, too.
    const { open: waiting } = (await api("/v1/queues/payment")).backlog;
    await page.keyboard.press("n");
    for (let turn = 0, last = 0; turn < waiting; turn++) {
      await page.getByRole("heading", { name: new RegExp(`^Case (?!${last}:)\\d+: .* GBP`) }).waitFor();
      last = page.url().split("/").at(-1);
      await page.keyboard.press("2");
      await page.keyboard.press("Enter");
    }

    const isGood = async (card) => (await api(`/v1/decisions?unit=${card}&label=negative`)).decisions.length === 1;
    for (const card of cards) await eventually(() => isGood(card), `the label of ${card}`);
  });

  test("a lead starts an experiment with another threshold, and reads it", async () => {
    const { decision_id } = await payAsStranger();
    const served = (await api(`/v1/decisions/${decision_id}`)).points.thresholds;

    const page = await open("releaser", "/experiments");
    await confirm(page, "New experiment", {
      verb: "Start the experiment",
      fill: async (dialog) => {
        await field(dialog, "Critical from").fill("0.4");
        await awaitDryRun(dialog);
      },
    });
    await sees(page, /^until 10,000 units have a result/);

    // The flow states probabilities, and the arm has the scores that the node gives them.
    const { medium, high, critical } = (await stored(`experiment/${page.url().split("/").at(-1)}`)).arms[1].levels;
    assert.deepEqual([medium, high], [served.medium, served.high]);
    assert.ok(high < critical && critical < served.critical, `critical from ${critical}`);

    for (let customer = 0; customer < 30; customer++) await payAsStranger();
    await tile(page, "Units").getByText("30 with a result", { exact: true }).waitFor();
    await check(page);
  });

  test("an operator makes a key, and sees the node up with its traffic", async () => {
    const page = await open("operator", "/");
    await page.getByRole("link", { name: "People and keys" }).click();
    await confirm(page, "New key", { verb: "Save", fill: giveReason });
    const key = await page.locator(".note code").innerText();
    await api("/v1/decisions/payment", { input: newOrder() }, { "X-API-Key": key });

    await page.getByRole("link", { name: "Cluster" }).click();
    assert.equal((await readTile(page, "Nodes up"))[0], "1 of 1");
    assert.match((await readTile(page, "Decisions in 5 minutes"))[0], /^[1-9]/);
    await check(page);
  });
});
