// Measures the console on `verdict dev --live`, on Linux.
//   CONSOLE_PROGRAM=target/debug/verdict node node/console/measure.js
import { readFileSync } from "node:fs";
import { withDemo } from "./tests/demo.js";
import { pause, settle } from "./tests/support.js";

const median = (values) => Math.round(values.toSorted((left, right) => left - right)[values.length >> 1]);

async function timed(times, work) {
  const taken = [];
  for (let turn = 0; turn < times; turn++) {
    const began = performance.now();
    await work(turn);
    taken.push(performance.now() - began);
  }
  return median(taken);
}

/** Returns the share of one core that a process uses in half a minute. Linux counts in hundredths of a second. */
async function busyPercent(pid) {
  const ticks = () =>
    readFileSync(`/proc/${pid}/stat`, "utf8")
      .split(" ")
      .slice(13, 15)
      .reduce((sum, text) => sum + Number(text), 0);
  const before = ticks();
  await pause(30_000);
  return ((ticks() - before) / 30).toFixed(1);
}

await withDemo(async ({ page, address, read, pid, readyMs, filledMs }) => {
  const home = address.replace(/#.*/, "");
  const { csrf_token } = await read("v1/session");
  const post = (route, data) =>
    page.request.post(new URL(route, home).href, {
      data,
      headers: { "X-CSRF-Token": csrf_token },
      failOnStatusCode: true,
    });
  await page.goto(`${home}#/overview`);
  const figures = { "ready, ms": Math.round(readyMs), "history generated, ms": Math.round(filledMs) };
  figures["overview with its figures, ms"] = await timed(5, () =>
    page.reload().then(() => page.getByText("Approval rate").waitFor()),
  );
  const { text } = await read("v1/files/rule_set/payment_fraud");
  const edited = (turn) => ({
    kind: "rule_set",
    name: "payment_fraud",
    text: text.replace("The card was reported", `In try ${turn} the card was reported`),
  });
  figures["check of a draft, ms"] = await timed(9, (turn) => post("v1/checks", { objects: [edited(turn)] }));

  await page.goto("about:blank");
  figures["node without a console, % of a core"] = await busyPercent(pid);
  const tabs = [];
  for (const view of ["overview", "decisions", "rules", "cluster", "rollouts/earlier-review"].flatMap((view) => [
    view,
    view,
  ])) {
    // A browser opens six connections to a host, so each console has its own context.
    const context = await page
      .context()
      .browser()
      .newContext({ storageState: await page.context().storageState() });
    tabs.push(await context.newPage());
    await tabs.at(-1).goto(`${home}#/${view}`);
    await settle(tabs.at(-1));
  }
  figures["node with ten consoles, % of a core"] = await busyPercent(pid);
  for (const tab of tabs) await tab.close();

  const entries = Array.from({ length: 100_000 }, (_, number) => ({ value: `card-${number}` }));
  await post("v1/changes", {
    request_id: "long",
    why: "a long list",
    changes: [{ kind: "list", name: "long", op: "put", body: { entries } }],
  });
  await page.goto(`${home}#/rules/list/long`);
  await settle(page);
  const drawn = () =>
    page.evaluate(() => new Promise((resolve) => window.requestAnimationFrame(() => setTimeout(resolve))));
  figures["100,000 entries: a jump, ms"] = await timed(9, (turn) =>
    page
      .locator(".sheet")
      .evaluate((sheet, top) => sheet.scrollTo(0, top), (turn + 1) * 300_000)
      .then(drawn),
  );
  figures["100,000 entries: a filter, ms"] = await timed(9, (turn) =>
    page.getByRole("searchbox").fill(String(turn)).then(drawn),
  );
  console.table(figures);
});
