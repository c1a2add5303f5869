// Sums, batches and reopening of cases, scans and the CSV: on the live demo, and on a flow from `verdict quickstart`.
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { addFilter, api, button, decide, downloadCsv, field, group, open, put, serve, stored } from "./served.js";
import { audit, eventually } from "./support.js";
import { newOrder, prepareQuickstart } from "./team.js";

describe("on the demo", () =>
  testCases({
    prepare: () => ["dev", "--live"],
    queue: "payments",
    ruleSet: "payment_fraud",
    list: "stolen_cards",
    currency: "EUR",
    countryField: "ip_country",
    toInput: (card, amount) => ({ account_id: card, card_id: card, amount, currency: "EUR" }),
    // The demo sends payments of its own.
    scanNote: /this page compared [\d,]+ decisions/,
  }));

describe("on a flow from quickstart", () =>
  testCases({
    prepare: prepareQuickstart,
    queue: "payment",
    ruleSet: "payment",
    list: "blocked_pan_token",
    currency: "GBP",
    countryField: "ship_to",
    toInput: (card, gross) => newOrder({ pan_token: card, gross }),
    scanNote: "this page compared 21 decisions",
  }));

function testCases({ prepare, queue, ruleSet, list, currency, countryField, toInput, scanNote }) {
  const pay = (card, amount, country = "AQ") => decide({ ...toInput(card, amount), [countryField]: country });
  const isBlocked = async (card) => (await decide(toInput(card, 20), { test: true })).outcome === "block";
  const countFrauds = async (card) => (await api(`/v1/decisions?label=positive&unit=${card}`)).decisions.length;
  const readCase = (id) => api(`/v1/cases/${id}`);
  let first, second, third, fourth;

  async function openCase(card, amount) {
    const { decision_id } = await pay(card, amount);
    const { id } = await eventually(async () => (await api(`/v1/cases?decisions=${decision_id}`)).cases[0], "the case");
    await api(`/v1/cases/${id}:assign`, { to: "reviewer" });
    return id;
  }

  serve(prepare);
  before(async () => {
    // A flow in shadow mode opens no case.
    await put("flow", "payment", { ...(await stored("flow/payment")), mode: "live" });

    const set = await stored(`rule_set/${ruleSet}`);
    const rule = { id: "far_away", when: `${countryField} == "AQ"`, then: { outcome: "review" } };
    await put("rule_set", ruleSet, { ...set, rules: [...set.rules, rule] });

    const probe = { ...toInput("card-1", 20), [countryField]: "AQ" };
    await eventually(async () => (await decide(probe, { test: true })).outcome === "review", "the rule");

    first = await openCase("card-1", 95);
    await pay("card-1", 3.5);
    second = await openCase("card-2", 20);
    third = await openCase("card-3", 30);
    fourth = await openCase("card-4", 40);
  });

  test("a case shows its sum and each payment, and takes a note of several lines", async () => {
    const page = await open("reviewer", `/cases/${queue}?tab=mine`);
    // The flow from quickstart marks its card as sensitive, so a page may show an alias.
    const card = "(card-1|pan ~\\S+)";
    const amounts = `98.50 ${currency} 95 ${currency} \\+ 3.50 ${currency}`;
    await page.getByRole("row", { name: new RegExp(`Case ${first} ${card} ${amounts}`) }).waitFor();

    await open("reviewer", `/cases/${queue}/${first}`);
    const title = new RegExp(`Case ${first}: 98.50 ${currency} in 2 payments from ${card}`);
    await page.getByRole("heading", { name: title }).waitFor();
    const payments = group(page, "Decisions of this case").locator("td.number");
    assert.deepEqual(await payments.allInnerTexts(), [`95 ${currency}`, `3.50 ${currency}`]);

    await page.getByLabel("New note").pressSequentially("called\nno reply");
    await page.keyboard.press("Control+Enter");
    assert.equal(await page.locator(".written").innerText(), "called\nno reply");
    assert.deepEqual(await audit(page), []);
  });

  test("a reviewer lists a card as fraud, and reopens the case, which takes back its label and its listing", async () => {
    const page = await open("reviewer", `/cases/${queue}/${first}`);
    await page.getByRole("button", { name: "Take this case" }).click();
    await page.getByRole("button", { name: "Resolve as fraud" }).click();
    await field(page, "Add to a list").selectOption(list);
    await button(page.getByRole("dialog"), "Resolve").click();
    await eventually(async () => (await isBlocked("card-1")) && (await countFrauds("card-1")) === 2, "fraud");

    await open("reviewer", `/cases/${queue}?tab=resolved`);
    await page.getByRole("link", { name: `Case ${first}`, exact: true }).click();
    await button(page, "Reopen").click();
    await field(page, "Reason").fill("<b>wrong</b> key");
    assert.deepEqual(await audit(page), []);
    await button(page.getByRole("dialog"), "Reopen").click();

    await page.getByRole("heading", { name: new RegExp(`^Case (?!${first}:)\\d+: 98.50 ${currency}`) }).waitFor();
    await page.getByText("<b>wrong</b> key").waitFor();
    await page.getByText("no reply").waitFor();
    await eventually(async () => !(await isBlocked("card-1")) && !(await countFrauds("card-1")), "no fraud");

    await page.getByRole("link", { name: `case ${first}`, exact: true }).click();
    await page.getByText("This resolution no longer holds").waitFor();
    assert.equal(await button(page, "Reopen").count(), 0);
  });

  test("reviewers assign and resolve several cases, and get a result for each", async () => {
    const assigning = await open("reviewer", `/cases/${queue}?tab=mine`);
    await button(assigning, "Select all").click();
    await button(assigning, "Assign selected").click();
    await assigning.getByLabel("Reviewer, or empty").fill("colleague");
    await button(assigning.getByRole("dialog"), "Assign").click();
    await assigning.getByText(`Case ${fourth} is assigned to colleague.`).waitFor();
    assert.equal((await readCase(second)).assignee, "colleague");

    const page = await open("colleague", `/cases/${queue}?tab=mine`);
    for (const id of [second, third, fourth]) await field(page, `Select case ${id}`).check();
    // A payment joins after the selection, so the reviewer has not seen it.
    await pay("card-3", 70);
    await eventually(async () => (await readCase(third)).decisions.length === 2, "the second payment");
    await button(page, "Resolve selected").click();
    await page.getByRole("dialog").getByLabel("Reason").selectOption("legitimate");
    await button(page.getByRole("dialog"), "Resolve").click();

    await page
      .getByText(`Case ${second} is resolved as legitimate. Case ${fourth} is resolved as legitimate.`)
      .waitFor();
    await page.getByText(new RegExp(`Case ${third} failed: .*another decision`)).waitFor();
    const refused = await readCase(third);
    assert.deepEqual([refused.state, refused.lease], ["open", null]);
    assert.deepEqual(await audit(page), []);
  });

  test("an operator closes the cases that nobody works on", async () => {
    const { decision_id } = await pay("card-7", 1);
    const { id } = await eventually(async () => (await api(`/v1/cases?decisions=${decision_id}`)).cases[0], "the case");

    const page = await open("operator", `/cases/${queue}`);
    await button(page, "Close cases").click();
    const dialog = page.getByRole("dialog");
    await field(dialog, "Same reason codes as case").fill(String(id));
    await field(dialog, "Reason").fill("card testing");
    await dialog.getByRole("button", { name: /^Close [1-9]/ }).click();
    await page.getByText(/^Closed \d+ cases? without a label/).waitFor();

    assert.equal((await readCase(id)).reviews[0].reason, "closed");
    assert.equal((await readCase(third)).state, "open");
  });

  test("a viewer filters by a field without an index, and downloads the chargebacks", async () => {
    for (let turn = 0; turn < 12; turn++) await pay("card-8", 1, "GB");
    const { decision_id } = await pay("card-9", 1, "TV");
    await pay("card-9", 2, "TV");
    await api("/v1/outcomes", { outcomes: [{ id: "dispute", decision_id, metric: "chargeback", value: 10.4 }] });

    const page = await open("viewer", "/decisions?flow=payment&period=1h");
    const rows = group(page, "Decisions").locator("tbody tr");
    const tenth = await rows.nth(9).boundingBox();
    assert.ok(tenth.y + tenth.height <= page.viewportSize().height, "ten rows are on the first screen");

    await addFilter(page, `field.${countryField}`, "TV");
    await page.getByText(scanNote).waitFor();
    assert.equal(await rows.count(), 2);
    assert.deepEqual(await audit(page), []);

    const downloaded = await downloadCsv(page);
    const chargebacks = downloaded.map((row) => `${row["reported.chargeback.count"]}: ${row["reported.chargeback"]}`);
    assert.deepEqual(chargebacks, ["0: ", "1: 10.4"]);
  });

  test("a reviewer who lists an allowed card, or the wrong field, is warned", async () => {
    const set = await stored(`rule_set/${ruleSet}`);
    const [cardField] = Object.entries(toInput("friend", 20)).find(([, value]) => value === "friend");
    const rule = { id: "friend", when: `${cardField} == "friend"`, then: { allow: true } };
    await put("rule_set", ruleSet, { ...set, rules: [...set.rules, rule] });

    const hits = async () => (await decide(toInput("friend", 20), { test: true })).rules.hits;
    await eventually(async () => (await hits()).includes("friend"), "the rule");

    const id = await openCase("friend", 20);
    const page = await open("reviewer", `/cases/${queue}/${id}`);
    await page.getByRole("button", { name: "Take this case" }).click();
    await page.getByRole("button", { name: "Resolve as fraud" }).click();
    await field(page, "Add to a list").selectOption(list);
    await page.getByText("hit this case, and overrides a list rule").waitFor();

    await field(page, "Fields to list; the unit if empty").fill(countryField);
    await page.getByText(`a listed ${countryField} may stop nothing`).waitFor();
  });
}
