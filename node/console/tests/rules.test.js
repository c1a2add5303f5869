// The life of a rule in the form, as an editor: on the demo, and on a flow from `verdict quickstart`.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { before, describe, test } from "node:test";
import { readCookbook } from "../cookbook.js";
import { api, button, confirm, decide, field, giveReason, open, serve, stored } from "./served.js";
import { audit, eventually } from "./support.js";
import { newOrder, prepareQuickstart } from "./team.js";

let page;

const edit = async (address) => (page = await open("editor", address));
const textOf = async (object) => (await api(`/v1/files/${object}`)).text;
const commentsOf = (text) => text.match(/# .*/g);

async function publish() {
  await button(page, "Ask for approval").click();
  await confirm(page, "Publish now");
  await page.getByText("published it on").waitFor();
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

  serve(() => ["dev"]);
  before(async () => (original = await textOf(RULES)));

  test("a new threshold shows the broken tests and a backtest, and the tests are updated in place", async () => {
    await edit("/rule/payment_fraud/card_fast/payment");
    const threshold = page.getByLabel('Threshold: window_count("1h", card_id) >=');
    await threshold.clear();
    await threshold.pressSequentially("6,000");
    await page.getByText("Write a threshold like 2000").waitFor();
    assert.ok(await button(page, "Ask for approval").isDisabled());

    await threshold.fill("8");
    await page.getByRole("heading", { name: "This change breaks 2 tests" }).waitFor();
    await page.getByText("It hits 0 of").waitFor();
    assert.ok(await button(page, "Ask for approval").isDisabled());
    assert.deepEqual(await audit(page), []);

    const own = page.getByRole("group", { name: "Test of the rule card fast" });
    await own.getByRole("spinbutton").fill("8");
    await button(own, "Use these numbers").click();
    await page.getByRole("heading", { name: "This change breaks 1 test" }).waitFor();
    await button(page, "Expect the new result").click();
    await publish();

    const expected = original
      .replace('window_count("1h", card_id) >= 6', 'window_count("1h", card_id) >= 8')
      .replace(`'window_count("1h", card_id)': 6 }`, `'window_count("1h", card_id)': 8 }`);
    assert.equal(await textOf(RULES), expected);
    const { tests } = await stored("flow/payment");
    assert.equal(tests.find(({ description }) => description.includes("seventh")).expect.outcome, "approve");
  });

  test("a disabled rule does not run, until it is enabled", async () => {
    const flow = await textOf("flow/payment");
    await waitForOutcome(stolen, "block");

    await edit("/rule/payment_fraud/stolen_card/payment");
    await button(page, "Disable").click();
    await page.getByRole("row", { name: /^block → / }).waitFor();
    await button(page.getByRole("group", { name: "Test of the flow payment" }), "Remove the test").click();
    await page.getByRole("heading", { name: "This change breaks 1 test" }).waitFor();
    await button(page, "Expect the new result").click();
    await publish();
    await eventually(async () => (await decide(stolen)).outcome !== "block", "the rule to stop");
    assert.deepEqual(commentsOf(await textOf("flow/payment")), commentsOf(flow));

    await edit("/rules?flow=payment");
    await page
      .getByRole("row", { name: /stolen card.*disabled/i })
      .getByRole("link")
      .first()
      .click();
    await button(page, "Enable").click();
    await button(page, "Expect the new result").click();
    await publish();
    await waitForOutcome(stolen, "block");
    assert.match(await textOf(RULES), /when: listed\("stolen_cards", card_id\)\n/);
  });

  test("a deleted rule leaves the comments of its file", async () => {
    await edit("/rule/payment_fraud/regular_payment/payment");
    await button(page, "Delete").click();
    await publish();

    const text = await textOf(RULES);
    assert.doesNotMatch(text, /regular_payment|REGULAR_PAYMENT|\n\n\n/);
    assert.deepEqual(commentsOf(text), commentsOf(original));
  });

  test("an allowed customer does not pass a block", async () => {
    await edit("/rule/payment");
    await page.getByLabel("Start from the cookbook").selectOption("trusted_customer");
    await page.getByText("These rules can still ask for a review").waitFor();
    await publish();

    const { decision_id } = await waitForOutcome(stolen, "block");
    await edit(`/decisions/${decision_id}`);
    await confirm(page, "Allow", { fill: giveReason });
    await eventually(async () => (await decide(stolen)).rules.hits.includes("trusted_customer"), "the allow rule");

    const allowed = await decide(stolen);
    assert.equal(allowed.risk.score, 0);
    assert.equal(allowed.outcome, "block");
  });

  test("the list's filter finds a blocked card, which is stored as a hash", async () => {
    const { decision_id } = await decide({ ...stolen, card_id: "tok_lost", account_id: "acc-2" });
    await edit(`/decisions/${decision_id}`);
    await confirm(page, "Block", { fill: giveReason });

    await edit("/rules/list/stolen_cards");
    await page.getByLabel("Find an entry").fill("tok_other");
    await page.getByText("No entry.").waitFor();
    await page.getByLabel("Find an entry").fill("tok_lost");
    await page.getByRole("row", { name: /^hash .* a test/ }).waitFor();
  });
});

describe("on a flow from quickstart", () => {
  const RULES = "rule_set/payment";

  serve(prepareQuickstart);

  test("each recipe of the cookbook passes the node's checks", async () => {
    await edit("/rule/payment");
    for (const { rule } of readCookbook()) {
      const checked = page.waitForResponse(
        (response) => response.url().endsWith("/v1/checks") && response.request().postData().includes(`id: ${rule.id}`),
      );
      await page.getByLabel("Start from the cookbook").selectOption(`${rule.id}`);
      // The flow has a rule with the id of one recipe.
      await page.getByLabel("Name", { exact: true }).fill(`${rule.id}_2`);
      assert.deepEqual((await (await checked).json()).faults, [], rule.id);
    }
    await button(page, "Discard").click();
  });

  test("a recipe takes the flow's fields, and adds the one that the flow lacks", async () => {
    const flow = await textOf("flow/payment");
    await edit("/rule/payment");
    await page.getByLabel("Start from the cookbook").selectOption("many_cards_on_device");
    assert.equal(await page.getByLabel("Your field for card_id").inputValue(), "pan_token");
    await page.getByLabel("Your field for device_id").selectOption("till");
    await page.getByText(/It hits \d+ of [1-9]/).waitFor();

    await page.getByLabel("Your field for device_id").selectOption("");
    await page.getByLabel("New field for device_id").fill("browser");
    await page.getByText("This change adds browser to the flow").waitFor();
    assert.deepEqual(await audit(page), []);
    await publish();
    assert.deepEqual(commentsOf(await textOf("flow/payment")), commentsOf(flow));

    const pay = (card) => newOrder({ pan_token: card, browser: "script" });
    for (const card of ["c1", "c2", "c3", "c4", "c5"]) await decide(pay(card));
    const { reasons } = await waitForOutcome(pay("c6"), "decline");
    assert.ok(reasons.some(({ code }) => code === "MANY_CARDS_ON_DEVICE"));
  });

  test("a new threshold is backtested on the history, and its broken test is updated in place", async () => {
    const original = await textOf(RULES);
    const order = (pan_token, gross) => newOrder({ pan_token, gross });
    const hitsAfterTwenty = async (card, gross) => {
      await decide(order(card, 20));
      return (await decide(order(card, gross))).reasons.some(({ code }) => code === "UNUSUAL_AMOUNT");
    };
    assert.ok(await hitsAfterTwenty("pan-before", 500));

    await edit("/rule/payment/unusual_amount/payment");
    await page.getByLabel("Threshold: features.pan_token_amount_ratio >").fill("200.0");
    // No order of the history is 200 times another one.
    await page.getByText(/It hits 0 of [1-9]/).waitFor();
    await field(page, "gross").fill("5000");
    await button(page, "Use these numbers").click();
    await publish();

    assert.equal(await textOf(RULES), original.replace("> 10.0", "> 200.0").replace("gross: 250", "gross: 5000"));
    await eventually(async () => !(await hitsAfterTwenty(randomUUID(), 500)), "the new threshold");
    assert.ok(await hitsAfterTwenty("pan-after", 5_000));
  });

  test("a disabled rule blocks nobody, until it is enabled", async () => {
    const order = newOrder({ pan_token: "pan-stolen" });
    await edit(`/decisions/${(await decide(order)).decision_id}`);
    await confirm(page, "Block", { fill: giveReason });
    await waitForOutcome(order, "block");

    await edit("/rule/payment/blocked_pan_token/payment");
    await button(page, "Disable").click();
    await publish();
    await eventually(async () => (await decide(order)).shadow_outcome !== "block", "the rule to stop");

    await edit("/rule/payment/blocked_pan_token/payment");
    await button(page, "Enable").click();
    await publish();
    await waitForOutcome(order, "block");
  });

  test("the example rule is deleted, and the other rules stay", async () => {
    const { rules } = await stored(RULES);
    await edit("/rule/payment/unusual_amount/payment");
    await button(page, "Delete").click();
    await publish();

    const others = rules.filter(({ id }) => id !== "unusual_amount");
    assert.deepEqual((await stored(RULES)).rules, others);
  });

  test("an allowed card passes the model's decline", async () => {
    const large = newOrder({ pan_token: "pan-7", gross: 1_450 });
    await edit("/rule/payment");
    await page.getByLabel("Start from the cookbook").selectOption("trusted_customer");
    await page.getByLabel("Your field for account_id").selectOption("pan_token");
    await publish();

    const { decision_id } = await waitForOutcome(large, "decline");
    await edit(`/decisions/${decision_id}`);
    await confirm(page, "Allow", { fill: giveReason });
    await waitForOutcome(large, "approve");
    await waitForOutcome({ ...large, pan_token: "pan-8" }, "decline");
  });
});
