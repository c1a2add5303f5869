// The recall of a revision: the decisions that it altered, which can become cases.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get } from "../api";
import { useBacktest } from "../backtests";
import { count, plural } from "../format";
import { useLoad } from "../load";
import { flows, queueOf } from "../objects";
import { Opens } from "../ui/action";
import { Failed, Notes, Select } from "../ui/basics";
import { moneyList } from "../ui/impact";
import { type Chosen, IDS_MAX, OpenCases } from "./open-cases";

async function readAltered(job: string): Promise<Chosen> {
  const ids: string[] = [];
  for (let offset: number | null | undefined = 0; offset != null && ids.length <= IDS_MAX;) {
    const page: Api["BacktestRows"] = await get("/v1/backtests/{key}/rows", { key: job, offset });
    ids.push(...page.rows.map((row) => String(row.decision_id)));
    offset = page.next;
  }
  return { ids };
}

function Search({ revision, close }: { revision: number; close: () => void }): VNode {
  const all = useLoad(flows, []).value ?? [];
  const [picked, setPicked] = useState<string>();
  const flow = picked ?? all[0]?.name ?? "";
  const { job, failure, isRunning, start, cancel } = useBacktest();
  return (
    <>
      <p>
        A recall finds the decisions that would have had another outcome without revision {revision}. It changes
        nothing.
      </p>
      <div class="row fields">
        <Select label="Flow" value={flow} onChange={setPicked} options={all.map((it) => it.name)} />
        {isRunning ? (
          <button onClick={cancel}>Cancel the search</button>
        ) : (
          <button disabled={!flow} onClick={() => start({ flow, recall: revision })}>
            Find the decisions
          </button>
        )}
      </div>
      {isRunning && (
        <progress
          aria-label="Progress"
          value={job?.progress.total ? job.progress.done : undefined}
          max={job?.progress.total || 1}
        />
      )}
      <Failed failure={failure} />
      {job?.recall && (
        <>
          <p>
            It altered {count(job.recall.changed)} of {plural(job.recall.decisions, "decision")} of {job.flow}
            {Object.values(job.recall.money ?? {}).some(Boolean)
              ? `, with ${moneyList(job.recall.money ?? {})} in money`
              : ""}
            .
          </p>
          <Notes notes={job.recall.notes} />
          {job.recall.changed > 0 && (
            <OpenCases
              key={job.id}
              find={() => readAltered(job.id)}
              usual={queueOf(all.find((it) => it.name === job.flow)?.body)}
              close={close}
            />
          )}
        </>
      )}
    </>
  );
}

export const Recall = ({ revision }: { revision: number }): VNode => (
  <Opens title="Recall">{(close) => <Search revision={revision} close={close} />}</Opens>
);
