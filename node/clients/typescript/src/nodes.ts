// The choice of a node for each attempt.
import { fromProblem, RateExceeded, Unavailable, type VerdictError, WrongRegion } from "./errors.js";
import { type Api, parse, stringify } from "./json.js";

const PAUSE_FIRST_MS = 50;
export const PAUSE_MAX_MS = 1_000;
/** Refusals that come before a request has any effect: behind, busy, draining, another region, beyond the rate. */
const UNPROCESSED = ["VD0809", "VD0804", "VD0811", "VD0825", "VD0826", "VD0620", "VD0626"];
const UNSENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "ENETUNREACH", "UND_ERR_CONNECT_TIMEOUT"];
const REVISION_FOREIGN = "VD0615";

export const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** One request with all its attempts. `until` is a time of `performance.now`. */
export interface Call {
  method: string;
  path: string;
  body?: unknown;
  until: number;
  isRepeatable: boolean;
}

interface Failure {
  error: VerdictError;
  isUnsent?: boolean;
  hasHung?: boolean;
  retryAfterMs?: number;
}

/** The nodes of a client. It stays with one until that fails, because retries are cheapest there. */
export class Nodes {
  minRevision = 0;
  readonly #urls: string[];
  readonly #apiKey: string;
  readonly #fetch: typeof fetch;
  #current: number;

  constructor(urls: readonly string[], apiKey: string, send: typeof fetch) {
    if (!urls.length || !urls.every((url) => /^https?:\/\/./.test(url)))
      throw new TypeError(`expected addresses such as http://127.0.0.1:7700, got [${urls.join(", ")}]`);
    if (!/^[ -~]+$/.test(apiKey)) throw new TypeError("the API key is empty, or has a character that no key has");
    this.#urls = urls.map((url) => url.replace(/\/+$/, ""));
    this.#apiKey = apiKey;
    this.#fetch = send;
    this.#current = Math.floor(Math.random() * urls.length);
  }

  /** Returns the JSON of the first success. Every attempt has the same bytes. */
  async send<T>({ method, path, body, until, isRepeatable }: Call): Promise<T> {
    const text = body === undefined ? undefined : stringify(body);
    const [count, started] = [this.#urls.length, performance.now()];
    // A node that hangs must leave time for another.
    const shareMs = (until - started) / (count > 1 && isRepeatable ? 2 : 1);
    let queue = this.#urls.map((_, step) => ({ node: (this.#current + step) % count, due: started }));
    let error: VerdictError = new Unavailable("the deadline has passed");
    for (let failures = 0; queue.length; failures++) {
      const next = queue.reduce((first, other) => (other.due < first.due ? other : first));
      const now = performance.now();
      if (Math.max(now, next.due) >= until) break;
      if (next.due > now) await pause(next.due - now);
      const result = await this.#attempt(
        `${this.#urls[next.node]}`,
        { method, path, text },
        Math.min(shareMs, until - performance.now()),
      );
      if ("value" in result) {
        this.#current = next.node;
        return result.value as T;
      }
      error = result.error;
      if (error.code === REVISION_FOREIGN && this.minRevision) {
        console.warn("verdict: the cluster was restored, and lacks the client's last change");
        this.minRevision = 0;
        continue;
      }
      const isSafe = isRepeatable || result.isUnsent || UNPROCESSED.includes(error.code ?? "");
      if (!((error instanceof Unavailable || error instanceof WrongRegion) && isSafe)) break;
      if (this.#current === next.node) this.#current = (next.node + 1) % count;
      const pauseMs =
        Math.min(PAUSE_MAX_MS, PAUSE_FIRST_MS * 2 ** Math.floor(failures / count)) * (0.5 + Math.random() / 2);
      next.due = performance.now() + Math.max(result.hasHung ? shareMs : pauseMs, result.retryAfterMs || 0);
      if (error instanceof RateExceeded) queue = queue.map(({ node }) => ({ node, due: next.due }));
      else if (error instanceof WrongRegion) queue = queue.filter((other) => other !== next);
    }
    throw error;
  }

  async #attempt(
    url: string,
    request: { method: string; path: string; text?: string },
    limitMs: number,
  ): Promise<{ value: unknown } | Failure> {
    const headers: Record<string, string> = { Authorization: `Bearer ${this.#apiKey}` };
    if (request.text !== undefined) headers["Content-Type"] = "application/json";
    if (this.minRevision) headers["X-Verdict-Min-Revision"] = String(this.minRevision);
    const signal = AbortSignal.timeout(Math.max(1, Math.ceil(Math.min(limitMs, 2 ** 31 - 1))));
    let response: Response;
    let text: string;
    try {
      // A browser refuses a `fetch` that is called as a method.
      response = await this.#fetch.call(undefined, url + request.path, {
        method: request.method,
        headers,
        body: request.text,
        signal,
        redirect: "manual",
      });
      text = await response.text();
    } catch (thrown) {
      const code = (thrown as { cause?: { code?: string } }).cause?.code;
      return {
        error: new Unavailable(`${url} did not respond: ${code ?? String(thrown)}`),
        isUnsent: UNSENT.includes(code ?? ""),
        hasHung: signal.aborted,
      };
    }
    const { ok, status } = response;
    const retryAfter = response.headers.get("Retry-After") ?? "";
    const retryAfterMs = /^\d+$/.test(retryAfter) ? Number(retryAfter) * 1_000 : Date.parse(retryAfter) - Date.now();
    const value = parseOrNothing(text);
    if (ok && value !== undefined) return { value };
    if (isProblem(value)) return { error: fromProblem(value), retryAfterMs };
    // A proxy has responded.
    const detail = `${url} sent the status ${status}, and no response of Verdict`;
    return { error: ok ? new Unavailable(detail, undefined, status) : fromProblem({ detail, status }), retryAfterMs };
  }
}

function parseOrNothing(text: string): unknown {
  try {
    return parse(text);
  } catch {
    return undefined;
  }
}

function isProblem(value: unknown): value is Api["Problem"] {
  return (
    typeof value === "object" &&
    value !== null &&
    ["code", "status", "detail", "faults"].every((field) => field in value)
  );
}
