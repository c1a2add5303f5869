// Data of a view. It loads again after each change of the catalogue, and on a timer while the tab is seen.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Failure, failureOf, revision } from "./api";

const RETRY_MS = 2_000;

export interface Loaded<T> {
  /** The last value, which stays while a later call fails. */
  value?: T;
  failure?: Failure;
  /** Whether the value belongs to the present key. */
  isCurrent: boolean;
}

export interface LoadOptions {
  everyMs?: number;
  /** The time for which the key must stay the same, for keys that follow typing. */
  delayMs?: number;
  /** Whether the value of an earlier key stays until the next one arrives. */
  keeps?: boolean;
  /** Whether changes of the catalogue leave the value as it is. */
  isFixed?: boolean;
}

export function useLoad<T>(load: () => Promise<T>, keys: unknown[], options: LoadOptions = {}): Loaded<T> {
  const known = useRef(keys);
  if (keys.some((key, position) => key !== known.current[position])) known.current = keys;
  const key = known.current;
  const [state, setState] = useState<{ key?: unknown; value?: T; failure?: Failure }>({});
  useEffect(() => {
    let [isOver, timer] = [false, 0];
    const run = async (isRepeat: boolean): Promise<void> => {
      let waitMs = options.everyMs;
      if (!(isRepeat && document.hidden)) {
        try {
          const value = await load();
          if (!isOver) setState({ key, value });
        } catch (error) {
          const failure = failureOf(error);
          if (failure.isPassing) waitMs = RETRY_MS;
          if (!isOver) setState((last) => ({ key, value: last.key === key ? last.value : undefined, failure }));
        }
      } else {
        waitMs = RETRY_MS;
      }
      if (waitMs && !isOver) timer = setTimeout(() => void run(true), waitMs);
    };
    timer = setTimeout(() => void run(false), options.delayMs ?? 0);
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [key, options.isFixed || revision.value, options.everyMs]);
  const isCurrent = state.key === key;
  return isCurrent || options.keeps ? { ...state, isCurrent } : { isCurrent };
}
