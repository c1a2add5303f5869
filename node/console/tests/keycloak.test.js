// Single sign-on through a real Keycloak on loopback, with a realm that follows the manual's recipe.
// `scripts/install-tools keycloak` fetches the server. Its first start takes about a minute of processor time.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { audit, eventually, launch, openTab, program } from "./support.js";

const INSTALL_TOOLS = fileURLToPath(new URL("../../../scripts/install-tools", import.meta.url));
const START_LIMIT_MS = 600_000;

const folder = mkdtempSync(join(tmpdir(), "verdict-keycloak-"));
const logFile = join(folder, "keycloak.log");
const basePort = 22_100 + (process.pid % 8) * 100;
const node = `http://127.0.0.1:${basePort + 10}`;
const issuer = `http://127.0.0.1:${basePort}/realms/shop`;
const secret = randomUUID();
const password = randomUUID();
let keycloak, browser, page, troubles;

const env = {
  ...process.env,
  VERDICT_SIGN_ON_ISSUER: issuer,
  VERDICT_SIGN_ON_CLIENT_ID: "verdict",
  VERDICT_SIGN_ON_CLIENT_SECRET: secret,
  VERDICT_SIGN_ON_NAME_CLAIM: "preferred_username",
  VERDICT_SIGN_ON_GROUPS: '[{ group = "/fraud-desk", role = "reviewer" }]',
};
const verdict = (...words) => execFileSync(program, words, { cwd: folder, env, stdio: ["ignore", "pipe", "pipe"] });

/** Keycloak asks a person without an address or a name to complete the profile first. */
const user = (username, groups) => ({
  username,
  groups,
  enabled: true,
  email: `${username}@example.com`,
  firstName: username,
  lastName: "Test",
  credentials: [{ type: "password", value: password }],
});

const REALM = {
  realm: "shop",
  enabled: true,
  groups: [{ name: "fraud-desk" }, { name: "sales" }],
  users: [user("reviewer", ["/fraud-desk"]), user("outsider", ["/sales"])],
  clients: [
    {
      clientId: "verdict",
      secret,
      publicClient: false,
      standardFlowEnabled: true,
      redirectUris: [`${node}/ui/`],
      protocolMappers: [
        {
          name: "groups",
          protocol: "openid-connect",
          protocolMapper: "oidc-group-membership-mapper",
          config: { "claim.name": "groups", "full.path": "true", "id.token.claim": "true" },
        },
      ],
    },
  ],
};

async function startKeycloak() {
  // Keycloak writes into its own folder, so each run gets a copy.
  const home = join(folder, "keycloak");
  cpSync(execFileSync(INSTALL_TOOLS, ["keycloak"], { encoding: "utf8" }).trim(), home, { recursive: true });
  mkdirSync(join(home, "data/import"), { recursive: true });
  writeFileSync(join(home, "data/import/shop-realm.json"), JSON.stringify(REALM));

  const log = openSync(logFile, "w");
  const options = ["--http-host", "127.0.0.1", "--http-port", String(basePort), "--import-realm"];
  keycloak = spawn(join(home, "bin/kc.sh"), ["start-dev", ...options], {
    env: { ...process.env, JAVA_OPTS_APPEND: "-XX:TieredStopAtLevel=1" },
    stdio: ["ignore", log, log],
    detached: true,
  });

  const hasEnded = () => keycloak.exitCode !== null;
  const isSettled = async () => hasEnded() || (await fetch(`${issuer}/.well-known/openid-configuration`)).ok;
  await eventually(isSettled, "Keycloak", START_LIMIT_MS);
  assert.ok(!hasEnded(), readFileSync(logFile, "utf8"));
}

/** Ends the whole process group, because Java can outlive its script. */
async function stopKeycloak() {
  if (keycloak?.exitCode !== null) return;

  process.kill(-keycloak.pid, "SIGKILL");
  await once(keycloak, "exit");
}

const button = (name) => page.getByRole("button", { name, exact: true });
const refusal = () => page.getByRole("alert").getByText("outsider is in no group of sign_on.groups");

async function enterAtKeycloak(username) {
  await page.getByRole("textbox", { name: "Username or email" }).fill(username);
  await page.getByLabel("Password", { exact: true }).fill(password);
  await button("Sign In").click();
}

before(async () => {
  await startKeycloak();
  verdict("cluster", "up", "1", "--empty", "--base-port", String(basePort));
  browser = await launch();
  ({ page, troubles } = await openTab(browser));
});

afterEach(async (context) => {
  if (context.passed === false) console.log(page.url(), await page.locator("body").ariaSnapshot());
});

after(async () => {
  await stopKeycloak();
  await browser?.close();
  verdict("cluster", "down");
  rmSync(folder, { recursive: true, maxRetries: 3 });
});

test("a person in no group is refused, and Keycloak's session takes the same account again", async () => {
  await page.goto(`${node}/ui/#/cases`);
  await button("Sign on").waitFor();
  assert.equal(await button("Use another account").count(), 0);

  await button("Sign on").click();
  await enterAtKeycloak("outsider");
  await refusal().waitFor();
  assert.deepEqual(await audit(page), []);

  const finished = page.waitForResponse(`${node}/sign-on/finish`);
  await button("Sign on").click();
  assert.equal((await finished).status(), 401);
  await refusal().waitFor();
});

test("the refused person chooses another account, and gets to the page that they wanted", async () => {
  await button("Use another account").click();

  // Keycloak first offers the account of its session, with a button that leaves it.
  await page.locator("#reset-login").click();
  await enterAtKeycloak("reviewer");

  await page.getByText("reviewer · reviewer").waitFor();
  assert.equal(new URL(page.url()).hash, "#/cases");
});

test("signing out ends the sessions at the node and at Keycloak", async () => {
  await button("Sign out").click();
  await page.getByRole("heading", { name: "You are logged out" }).waitFor();

  await page.goto(`${node}/ui/`);
  await button("Sign on").click();
  await page.getByRole("textbox", { name: "Username or email" }).waitFor();
  assert.equal(await page.locator("#reset-login").count(), 0);
  assert.deepEqual(troubles, []);
});
