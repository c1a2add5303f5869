// A flow whose model has missed a new kind of fraud, so that a job finds a better one.
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { eventually } from "./support.js";

/** The process of a job gets only idle time. */
export const JOB_TIMEOUT_MS = 300_000;
const BATCH = 250;

/** Returns numbered orders. The known fraud has large amounts, and the new one has many items. */
function orders(first, count, hasNewFraud) {
  return Array.from({ length: count }, (_, offset) => {
    const number = first + offset;
    const isKnown = number % 23 === 0;
    const isNew = hasNewFraud && number % 19 === 0;
    const amount = ((number * 37) % 101) + (isKnown ? 98 : 0);
    const items = ((number * 11) % 53) + (isNew ? 52 : 0);
    return { input: { buyer: `b${number}`, amount, items }, isFraud: isKnown || isNew };
  });
}

/** Applies the folder `learner` with the model `risk`, and sends orders with their labels. */
export async function serveLearningModel({ folder, verdict, api, approver }) {
  const rows = orders(0, 1_500, false).map(({ input, isFraud }) => `${input.amount},${input.items},${+isFraud}\n`);
  const files = {
    "orders.csv": `amount,items,fraud\n${rows.join("")}`,
    "learner/flows/web.yaml": `flow: web
unit: buyer
label: abuse
fields: { buyer: { type: symbol }, amount: { type: int }, items: { type: int } }
models: { risk: { model: risk } }
principal_reasons: { count: 0 }
score: { levels: { medium: 0.05, high: 0.2, critical: 0.8 } }
`,
    "learner/labels/abuse.yaml": "label: abuse\noutcomes: [{ outcome: abuse, means: positive }]\nmature_after: 1s\n",
    "learner/learning/risk.yaml": `learning: risk
flow: web
triggers: []
thresholds: { move: true, review_share: 0.05 }
approvers: [${approver}]
`,
  };
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }

  const training = "train --data orders.csv --label fraud --network trees --rounds 40 --learning-rate 0.2";
  await verdict(...training.split(" "), "--out", "learner/models/risk");
  await verdict("apply", "learner");
  await eventually(() => api("/v1/decisions/web", { input: orders(1, 1, false)[0].input, test: true }), "the flow");

  for (let first = 2_000; first < 4_000; first += BATCH) {
    const sent = orders(first, BATCH, true);
    const { items } = await api("/v1/decisions/web:batch", { items: sent.map(({ input }) => ({ input })) });
    const frauds = items.filter((_, position) => sent[position].isFraud).map((item) => item.decision_id);
    await api("/v1/outcomes", {
      outcomes: frauds.map((id) => ({ id, decision_id: id, metric: "abuse", value: true })),
    });
  }
}
