// A backtest job, followed until it ends.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, type Failure, failureOf, get, pause, post } from "./api";

type Job = Api["BacktestJob"];
export interface Run {
  job?: Job;
  failure?: Failure;
  isRunning: boolean;
  start: (order: Api["BacktestRequest"]) => void;
  cancel: () => void;
}

/** With `isPreview`, a job that nobody follows any more is cancelled. */
export function useBacktest(id?: string, onStart?: (id: string) => void, isPreview = false): Run {
  const [state, setState] = useState<Omit<Run, "start" | "cancel">>({ isRunning: false });
  const turn = useRef(0);
  const follow = async (first: Promise<Job>): Promise<void> => {
    const own = ++turn.current;
    setState({ isRunning: true });
    try {
      let job = await first;
      if (turn.current === own) onStart?.(job.id);
      while (turn.current === own && ["queued", "running"].includes(job.state)) {
        setState({ job, isRunning: true });
        await pause(400);
        job = await get("/v1/backtests/{key}", { key: job.id });
      }
      if (turn.current !== own && isPreview) await post("/v1/backtests/{key}", undefined, { key: `${job.id}:cancel` });
      if (turn.current === own)
        setState({ job, isRunning: false, failure: job.error ? failureOf(job.error) : undefined });
    } catch (error) {
      if (turn.current === own) setState({ failure: failureOf(error), isRunning: false });
    }
  };
  useEffect(() => {
    if (id) void follow(get("/v1/backtests/{key}", { key: id }));
    return () => void turn.current++;
  }, []);
  return {
    ...state,
    start: (order) => void follow(post("/v1/backtests", order)),
    cancel: () => void (state.job && follow(post("/v1/backtests/{key}", undefined, { key: `${state.job.id}:cancel` }))),
  };
}
