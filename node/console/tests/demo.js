// `verdict dev --live` with its whole history, and a tab that has followed its link.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { eventually, launch, openTab, program } from "./support.js";

export async function withDemo(work, settings = {}) {
  const dir = mkdtempSync(join(tmpdir(), "verdict-demo-"));
  const browser = await launch();
  const began = performance.now();
  const node = spawn(program, ["dev", "--live", "--dir", dir], {
    env: { ...process.env, ...settings },
    stdio: ["ignore", "pipe", "inherit"],
  });
  try {
    const lines = createInterface(node.stdout);
    const address = await new Promise((resolve) =>
      lines.on("line", (line) => line.includes("#token=") && resolve(line.match(/http\S+/)[0])),
    );
    const readyMs = performance.now() - began;
    const { page } = await openTab(browser);
    await page.goto(address);
    const read = (route) => page.evaluate(async (route) => (await fetch(route)).json(), route);
    // The overview would count all records every two seconds.
    await page.getByRole("link", { name: "Flags" }).click();
    await eventually(async () => (await read("v1/session")).generated_percent === 100, "the history", 600_000);
    const filledMs = performance.now() - began;
    await eventually(async () => (await read("v1/experiments/earlier-decline/results")).units > 30, "the experiment");
    await work({ browser, dir, page, address, read, pid: node.pid, readyMs, filledMs });
  } finally {
    await browser.close();
    node.kill();
    await once(node, "exit");
    rmSync(dir, { recursive: true });
  }
}
