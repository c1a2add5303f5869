// What the console's tests and screenshots share: a browser, and waiting for a condition.
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { chromium } from "playwright-core";

export const program = process.env.CONSOLE_PROGRAM;
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export async function eventually(read, what, limitMs = 120_000) {
  for (const end = Date.now() + limitMs; Date.now() < end; await pause(200)) {
    const value = await read().catch(() => null);
    if (value) return value;
  }
  throw new Error(`waited in vain for ${what}`);
}

export function launch() {
  const executablePath =
    process.env.CHROMIUM ??
    execFileSync("sh", ["-c", "command -v chromium || command -v chromium-browser"], { encoding: "utf8" }).trim();
  return chromium.launch({
    executablePath,
    args: ["--disable-gpu", "--disable-quic", "--disable-background-networking"],
  });
}

/** Opens a tab that collects script errors, violations of the policy, and requests to other hosts. */
export async function openTab(browser, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1360, height: 900 }, ...options });
  // For work on the pages: the files then come from the disk, so the program needs no new build.
  if (process.env.CONSOLE_FROM_DISK) {
    await context.route(/\/ui\/\w+\.(js|css)$/, (route) =>
      route.fulfill({ path: new URL(`../dist/${route.request().url().split("/").at(-1)}`, import.meta.url).pathname }),
    );
  }
  const page = await context.newPage();
  const troubles = [];
  page.setDefaultTimeout(Number(process.env.CONSOLE_TIMEOUT_MS ?? 60_000));
  page.on("pageerror", (error) => troubles.push(error.stack));
  page.on("console", (line) => /Content Security Policy|Trusted/.test(line.text()) && troubles.push(line.text()));
  page.on("request", (request) => new URL(request.url()).hostname === "127.0.0.1" || troubles.push(request.url()));
  return { page, troubles };
}

export async function settle(page) {
  await page.locator("h1").waitFor();
  await page.evaluate(
    () => new Promise((resolve) => window.requestAnimationFrame(() => window.requestAnimationFrame(resolve))),
  );
  await page.locator(".loading, .badge:text('checking…')").first().waitFor({ state: "detached" });
}

const axe = readFileSync(new URL("../node_modules/axe-core/axe.min.js", import.meta.url), "utf8");

/** Returns what axe-core finds, and whether the page is wider than its window. */
export async function audit(page) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe);
  const { violations } = await page.evaluate(() => window.axe.run({ preload: false, resultTypes: ["violations"] }));
  const found = violations.map(
    ({ id, nodes }) => `${id}: ${nodes[0].html.slice(0, 160)} ${nodes[0].any[0]?.message ?? ""}`,
  );
  const isTooWide = await page.evaluate(() => document.documentElement.scrollWidth > window.innerWidth);
  return isTooWide ? [...found, "the page is wider than its window"] : found;
}
