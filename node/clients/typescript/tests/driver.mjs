// Performs the calls of the shared scenarios with the installed package: one line of JSON in, and one out.
import { createInterface } from "node:readline";
import { Client, verifyWebhook } from "verdict-client";

const client = new Client(JSON.parse(process.argv[2]));
const untagged = (_, value) =>
  value?.$bigint ? BigInt(value.$bigint) : value?.$bytes ? Buffer.from(value.$bytes, "hex") : value;
const tagged = (_, value) =>
  typeof value === "bigint"
    ? { $bigint: String(value) }
    : value instanceof Error
      ? { ...value, $error: value.name, message: value.message }
      : value;

async function perform(name, ...values) {
  if (name === "verifyWebhook") return verifyWebhook(...values);
  if (name !== "backtestFrame") return client[name](...values);
  const rows = [];
  for await (const row of client.backtestRows(await client.backtest(...values, { rows: true }))) rows.push(row);
  return rows;
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await perform(...JSON.parse(line, untagged)).catch((error) => error), tagged));
}
