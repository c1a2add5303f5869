// Flags, A/B tests and rollouts without a line of JsonLogic: on the demo, and beside a flow from `verdict quickstart`.
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { api, awaitDryRun, button, confirm, field, group, open, publishEdits, put, serve, stored } from "./served.js";
import { audit, eventually } from "./support.js";
import { prepareQuickstart } from "./team.js";

const ON_OFF = { state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "off" };
const UNUSUAL = { "==": [{ "%": [{ var: "visits" }, 7] }, 3] };

const evaluate = (flag, context, headers) => api(`/ofrep/v1/evaluate/flags/${flag}`, { context }, headers);

describe("on the demo", () => testFlags(() => ["dev"]));
describe("on a flow from quickstart", () => testFlags(prepareQuickstart));

function testFlags(prepare) {
  serve(prepare);
  before(async () => {
    await put("flag", "backend", { ...ON_OFF, defaultVariant: "on" });
    await put("flag", "basket", { ...ON_OFF, targeting: { if: [UNUSUAL, "off", null] } });
    await put("metric", "bought", { metric: "bought", type: "binary", source: { outcome: "purchase" } });
    const source = { decision: "outcome", outcomes: ["approve"] };
    await put("metric", "approved", { metric: "approved", type: "binary", source });
  });

  test("an editor targets a flag with a segment, ordered rules, a prerequisite and a schedule", async () => {
    const page = await open("editor", "/flags");
    await button(page, "New segment").click();
    await field(page, "Name").fill("staff");
    await button(page, "Add to my edits").click();
    const segment = group(page, "staff");
    await field(segment, "Field").fill("email");
    await field(segment, "Comparison").selectOption("ends with");
    await field(segment, "Value").fill("@example.org");
    assert.deepEqual(await audit(page), []);

    await open("editor", "/flags/basket");
    await button(page, "Add a rule").click();
    const rule = group(page, "Rule 2");
    await field(rule, "Comparison").selectOption("is in the segment");
    await field(rule, "Segment").selectOption("staff");
    await button(rule, "And…").click();
    await field(rule, "Field").fill("country");
    await field(rule, "Comparison").last().selectOption("is one of");
    await field(rule, "Value").pressSequentially("DE, FR");
    await button(rule, "Move up").click();
    await button(page, "Add a prerequisite").click();
    await field(page, "Required flag").selectOption("backend");
    await field(page, "Must give").selectOption("on");
    await button(page, "Add a period").click();
    await field(page, "From (UTC)").fill("2099-11-27T08:00");

    await page.getByLabel("Context").fill('{"targetingKey": "a", "email": "a@example.org", "country": "FR"}');
    await page.getByRole("definition").getByText("a rule or the schedule").waitFor();
    assert.deepEqual(await audit(page), []);

    await publishEdits();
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

  test("a new flag is saved as it begins, and is a prerequisite before it is published", async () => {
    const page = await open("editor", "/flags/wallet");
    await button(page, "Add to my edits").click();

    await open("editor", "/flags/wallet-top-up");
    await button(page, "Add a prerequisite").click();
    await field(page, "Required flag").selectOption("wallet");
    await field(page, "Must give").selectOption("on");

    await publishEdits();
    assert.deepEqual(await stored("flag/wallet"), ON_OFF);
    assert.deepEqual((await stored("flag/wallet-top-up")).prerequisites, [{ flag: "wallet", variant: "on" }]);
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

    await publishEdits();
    let served = 0;
    for (let user = 1; user <= 100; user++)
      served += Number((await evaluate("basket", { targetingKey: `user-${user}` })).value);
    assert.equal(predicted, served);
  });

  test("an A/B test starts from a flag, and its effect and interval are in percentage points", async () => {
    await put("flag", "button", ON_OFF);
    const page = await open("releaser", "/flags/button");
    await confirm(page, "Start an A/B test", {
      verb: "Start the experiment",
      fill: async (dialog) => {
        await field(dialog, "Primary metric").selectOption("approved");
        await dialog.getByText("This metric measures decisions").waitFor();
        await field(dialog, "Primary metric").selectOption("bought");
        await awaitDryRun(dialog);
      },
    });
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
    const hasProbabilities = (await stored("flow/payment")).score.levels.high < 1;
    const levels = hasProbabilities
      ? { medium: 0.02, high: 0.11, critical: 0.8 }
      : { medium: 300, high: 550, critical: 790 };
    await put("rollout", "stricter", {
      rollout: "stricter",
      flow: "payment",
      levels,
      steps: [{ share: 5 }, { share: 50 }],
    });
    await eventually(async () => (await api("/v1/rollouts/stricter")).phase === "canary", "the first step");

    const page = await open("releaser", "/rollouts/stricter");
    await confirm(page, "Force the next step", { fill: awaitDryRun });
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
}
