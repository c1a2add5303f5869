// The calls of the client.
import { BacktestFailed, Incomplete, InvalidRequest, Unavailable, type VerdictError } from "./errors.js";
import { type Api, stringify, toText } from "./json.js";
import { Nodes, pause, PAUSE_MAX_MS } from "./nodes.js";
import { type Decision, OUTCOMES, readBatch, readDecision, readObject, readOutcomes } from "./responses.js";

const DECISION_DEADLINE_MS = 5_000;
const PAGE_MAX = 1_000;
const POLL_MS = 200;

type Case = Api["Case"];
type Query = Record<string, string | number | bigint | boolean | Date | null | undefined>;

export interface ClientOptions {
  /** The addresses of the nodes, such as `https://a.example:7700`. */
  nodes: string | readonly string[];
  apiKey: string;
  /** The time for a request with all its retries; 30 s by default. */
  timeoutMs?: number;
  /** A replacement of the global function, for example with a private certificate authority. */
  fetch?: typeof fetch;
}

export interface Deadline {
  /** The time for all attempts. */
  deadlineMs?: number;
  /** The outcome to return if no node decides in time. Without it, the call throws `Unavailable`. */
  fallback?: Api["Outcome"];
}

export interface DecideOptions extends Deadline {
  /** Your id of the request. Without it the client makes one. */
  requestId?: string;
  unit?: string;
  asOf?: Date | string;
  test?: boolean;
}

/** The caller's own outcome, where no node decided in time. A node may still have a record of the request. */
export interface Fallback {
  decision_id: null;
  request_id: string;
  outcome: Api["Outcome"];
  reasons: Api["Reason"][];
  degraded: string[];
  error: string;
}

export interface SearchOptions {
  /** The most decisions; 100 by default, and `Infinity` for all. */
  limit?: number;
  /** Values of indexed fields. */
  fields?: Query;
  /** Whether to accept a result that lacks the records of a node. */
  partial?: boolean;
}

const escaped = (value: unknown): string => encodeURIComponent(toText(value));

/** Fills a path, so that each value stays one segment. */
function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  if (values.some((value) => /^\.{0,2}$/.test(String(value)))) throw new TypeError("a name is empty, or has only dots");
  return String.raw({ raw: parts }, ...values.map(escaped));
}

function withQuery(address: string, query: Query): string {
  const pairs = Object.entries(query).filter(([, value]) => value != null);
  const texts = pairs.map(([name, value]) =>
    [name, value instanceof Date ? value.toISOString() : value].map(escaped).join("="),
  );
  return texts.length ? `${address}?${texts.join("&")}` : address;
}

/** A wrong fallback would otherwise first show in an outage. */
function checkFallback(outcome?: Api["Outcome"]): void {
  if (outcome !== undefined && !OUTCOMES.includes(outcome))
    throw new TypeError(`the fallback is one of ${OUTCOMES.join(", ")}`);
}

function fallBack(outcome: Api["Outcome"], requestId: string, error: Error): Fallback {
  return {
    decision_id: null,
    request_id: requestId,
    outcome,
    reasons: [],
    degraded: ["client_fallback"],
    error: error.message,
  };
}

const newId = (): string => crypto.randomUUID();

/** A client of one cluster. Share it in your process. */
export class Client {
  readonly #nodes: Nodes;
  readonly #timeoutMs: number;

  constructor({ nodes, apiKey, timeoutMs = 30_000, fetch: send = fetch }: ClientOptions) {
    const urls = typeof nodes === "string" ? nodes.split(",").map((url) => url.trim()) : nodes;
    this.#nodes = new Nodes(urls ?? [], apiKey?.trim() ?? "", send);
    this.#timeoutMs = timeoutMs;
  }

  /** The revision that a node must have for this client. Its own changes raise it. */
  get minRevision(): number {
    return this.#nodes.minRevision;
  }

  set minRevision(revision: number) {
    this.#nodes.minRevision = revision;
  }

  /** `has` names a field that each response of the route has. */
  #send<T>(method: string, path: string, has?: keyof T & string, body?: unknown, isRepeatable = true): Promise<T> {
    const until = performance.now() + this.#timeoutMs;
    return this.#nodes.send({ method, path, body, until, isRepeatable, read: (value) => readObject<T>(has, value) });
  }

  async #write<T extends { revision: number }>(path: string, body: unknown): Promise<T> {
    const written = await this.#send<T>("POST", path, "revision", body);
    this.minRevision = Math.max(this.minRevision, written.revision);
    return written;
  }

  /** Calls any route. It repeats only a GET, or a request that no node has processed. */
  async request<T = unknown>(method: "GET" | "POST" | "DELETE", path: string, body?: unknown): Promise<T> {
    if (!path.startsWith("/")) throw new TypeError("a path begins with /");
    return this.#send<T>(method, path, undefined, body, method === "GET");
  }

  /** Returns a decision. If no node gives one within the deadline, 5 s by default, it returns the fallback or throws. */
  decide(flow: string, input: object, options?: DecideOptions & { fallback?: undefined }): Promise<Decision>;
  decide(flow: string, input: object, options: DecideOptions): Promise<Decision | Fallback>;
  async decide(flow: string, input: object, options: DecideOptions = {}): Promise<Decision | Fallback> {
    const { unit, asOf, test, deadlineMs = DECISION_DEADLINE_MS, fallback } = options;
    const requestId = options.requestId ?? newId();
    checkFallback(fallback);
    const body = { input, request_id: requestId, unit, as_of: asOf, test };
    try {
      return await this.#nodes.send({
        method: "POST",
        path: path`/v1/decisions/${flow}`,
        body,
        until: performance.now() + deadlineMs,
        isRepeatable: true,
        read: (value, headers) => readDecision(flow, requestId, value, headers),
      });
    } catch (error) {
      if (fallback === undefined || !(error instanceof Unavailable)) throw error;
      return fallBack(fallback, requestId, error);
    }
  }

  /** Returns a result for each request, in order. The result of a request that fails is its error. */
  async decideBatch(
    flow: string,
    requests: readonly Api["DecisionRequest"][],
    options: Deadline = {},
  ): Promise<(Api["Decision"] | Fallback | VerdictError)[]> {
    const { deadlineMs = this.#timeoutMs, fallback } = options;
    checkFallback(fallback);
    const call = {
      method: "POST",
      path: path`/v1/decisions/${flow}:batch`,
      until: performance.now() + deadlineMs,
      isRepeatable: true,
    };
    const results: (Api["Decision"] | Fallback | VerdictError)[] = [];
    let waiting = requests.map((request, at) => ({
      at,
      request: { ...request, request_id: request.request_id || newId() },
    }));
    waiting = waiting.filter(({ at, request }) => {
      try {
        stringify(request);
        return true;
      } catch (error) {
        results[at] = new InvalidRequest((error as Error).message);
        return false;
      }
    });
    let hasResponse = false;
    while (waiting.length) {
      const items = waiting.map(({ request }) => request);
      const requestIds = items.map(({ request_id }) => request_id);
      try {
        const page = await this.#nodes.send({
          ...call,
          body: { items },
          read: (value) => readBatch(flow, requestIds, value),
        });
        waiting.forEach(({ at }, place) => (results[at] = page[place] as Decision | VerdictError));
        hasResponse = true;
      } catch (error) {
        if (!(error instanceof Unavailable) || (fallback === undefined && !hasResponse)) throw error;
        waiting.forEach(({ at }) => (results[at] = error));
        break;
      }
      waiting = waiting.filter(({ at }) => results[at] instanceof Unavailable);
      if (!waiting.length || performance.now() + PAUSE_MAX_MS >= call.until) break;
      await pause(PAUSE_MAX_MS);
    }
    if (fallback)
      waiting.forEach(
        ({ at, request }) => (results[at] = fallBack(fallback, request.request_id, results[at] as Unavailable)),
      );
    return results;
  }

  /**
   * Reports what became of decisions. An outcome without an `id` gets one, which the retries share.
   * If the node refuses some outcomes, it records the others, and the error names the refused ones.
   */
  async reportOutcomes(outcomes: readonly ReportedOutcome[]): Promise<Api["OutcomesResponse"]> {
    const items = outcomes.map((outcome) => ({ ...outcome, id: outcome.id ?? newId() }));
    const ids = items.map(({ id }) => id);
    return this.#nodes.send({
      method: "POST",
      path: "/v1/outcomes?partial=true",
      body: { outcomes: items },
      until: performance.now() + this.#timeoutMs,
      isRepeatable: true,
      read: (value: unknown) => readOutcomes(ids, value),
    });
  }

  /** Returns a stored decision with its explanation and its outcomes. */
  async explain(decisionId: string): Promise<Api["ExplainedDecision"]> {
    return this.#send<Api["ExplainedDecision"]>("GET", path`/v1/decisions/${decisionId}`, "decision_id");
  }

  /** Returns decisions of all nodes, newest first. The filters are the parameters of `GET /v1/decisions`. */
  async search(
    filters: Query = {},
    { limit = 100, fields = {}, partial = false }: SearchOptions = {},
  ): Promise<Api["FoundDecision"][]> {
    const indexed = Object.entries(fields).map(([name, value]) => [`field.${name}`, value] as const);
    const query: Query = { scope: "cluster", input: true, ...filters, ...Object.fromEntries(indexed) };
    const found: Api["FoundDecision"][] = [];
    while (found.length < limit) {
      const page = await this.#send<Api["DecisionPage"]>(
        "GET",
        withQuery("/v1/decisions", { ...query, limit: Math.min(PAGE_MAX, limit - found.length) }),
        "decisions",
      );
      const { missing, flows_left_out } = page;
      if (!partial && (missing?.length || Object.keys(flows_left_out ?? {}).length)) {
        throw new Incomplete(
          `the search lacks records: ${JSON.stringify({ missing, flows_left_out })}. Pass partial: true to get the others`,
        );
      }
      found.push(...page.decisions);
      if (!page.next) break;
      query.cursor = page.next;
    }
    return found;
  }

  /** Returns what came after a cursor. Store the page's `cursor` once you have handled its items. */
  async stream(
    kind: "resolutions" | "decisions" | "outcomes",
    cursor?: string,
    filters: Query = {},
  ): Promise<Api["StreamPage"]> {
    return this.#send<Api["StreamPage"]>("GET", withQuery(path`/v1/streams/${kind}`, { cursor, ...filters }), "cursor");
  }

  /** Returns cases in the order of their queue, or the newest resolved ones. `limit: Infinity` returns all. */
  async cases(
    queue?: string,
    { state, limit = 50 }: { state?: "open" | "resolved"; limit?: number } = {},
  ): Promise<Case[]> {
    const found: Case[] = [];
    let cursor: string | null | undefined;
    do {
      const query = { queue, state, cursor, limit: Math.min(PAGE_MAX, limit - found.length) };
      const page = await this.#send<Api["CaseList"]>("GET", withQuery("/v1/cases", query), "cases");
      found.push(...page.cases);
      cursor = page.next;
    } while (cursor && found.length < limit);
    return found;
  }

  /** Takes the next case with a lease. */
  async nextCase(queue?: string): Promise<Case | null> {
    return (await this.#send<Api["NextCase"]>("POST", "/v1/cases:next", "case", { queue, request_id: newId() })).case;
  }

  /** Returns a case with its decision, the unit's history, its notes and similar cases. */
  async caseContext({ id }: Case): Promise<Api["CaseContext"]> {
    return this.#send<Api["CaseContext"]>("GET", path`/v1/cases/${id}/context`, "case");
  }

  /** Takes a case, or extends the lease. */
  async takeCase({ id }: Case): Promise<Case> {
    return this.#send<Case>("POST", path`/v1/cases/${id}:take`, "queue", { request_id: newId() });
  }

  /** Returns a case to its queue. */
  async releaseCase({ id, lease }: Case): Promise<Case> {
    return this.#send<Case>("POST", path`/v1/cases/${id}:release`, "queue", { lease: lease?.id });
  }

  /** Passes a case on. */
  async escalateCase({ id, lease }: Case): Promise<Case> {
    return this.#send<Case>("POST", path`/v1/cases/${id}:escalate`, "queue", { lease: lease?.id });
  }

  /** Reviews a case. It fails if a decision has joined since the case was read. */
  async resolveCase(
    { id, lease, decisions }: Case,
    reason: string,
    { listing, dismiss, code }: { listing?: Api["Listing"]; dismiss?: Api["HitChoice"][]; code?: string } = {},
  ): Promise<Case> {
    return this.#send<Case>("POST", path`/v1/cases/${id}:resolve`, "queue", {
      reason,
      lease: lease?.id,
      decisions_seen: decisions.length,
      dismiss,
      code,
      list: listing,
    });
  }

  /** Adds a note to a case. */
  async addNote({ id }: Case, text: string): Promise<Api["CaseNote"]> {
    return this.#send<Api["CaseNote"]>("POST", path`/v1/cases/${id}/notes`, "text", { text }, false);
  }

  /** Returns an object of the catalogue as the text of its file. */
  async readFile(kind: Api["ObjectKind"], name: string): Promise<Api["ObjectFile"]> {
    return this.#send<Api["ObjectFile"]>("GET", path`/v1/files/${kind}/${name}`, "text");
  }

  /** Compiles and tests edited objects. Without faults, the result has their `changes`. */
  async check(objects: readonly Api["DraftObject"][]): Promise<Api["DraftCheck"]> {
    return this.#send<Api["DraftCheck"]>("POST", "/v1/checks", "faults", { objects });
  }

  /** Publishes changes. Later calls of this client see them, at whichever node. */
  async change(changes: readonly Api["ObjectChange"][], why: string): Promise<Api["Applied"]> {
    return this.#write("/v1/changes", { request_id: newId(), why, changes });
  }

  /** Saves changes for a person to approve and publish. */
  async saveDraft(name: string, changes: readonly Api["ObjectChange"][], why: string): Promise<Api["DraftView"]> {
    return this.#write(path`/v1/drafts/${name}`, { why, changes });
  }

  /** Decides the stored decisions again under changes. The options are the fields of `POST /v1/backtests`. */
  async backtest(
    flow: string,
    changes: readonly Api["ObjectChange"][] = [],
    options: Api["BacktestRequest"] & { waitMs?: number } = {},
  ): Promise<Api["BacktestJob"]> {
    const { waitMs = 3_600_000, ...request } = options;
    const body = { flow, changes, ...request };
    let job = await this.#send<Api["BacktestJob"]>("POST", "/v1/backtests", "state", body, false);
    const [address, until] = [path`/v1/backtests/${job.id}`, performance.now() + waitMs];
    while (job.state === "queued" || job.state === "running") {
      if (performance.now() > until) {
        await this.#send("POST", `${address}:cancel`);
        throw new BacktestFailed(`the backtest took more than ${waitMs} ms, and is cancelled`);
      }
      await pause(POLL_MS);
      job = await this.#send<Api["BacktestJob"]>("GET", address, "state");
    }
    if (job.state !== "done") throw new BacktestFailed(job.error ?? `the backtest is ${job.state}`);
    return job;
  }

  /** Yields the rows of a backtest that had `rows: true`. */
  async *backtestRows({ id }: Api["BacktestJob"]): AsyncGenerator<Record<string, unknown>> {
    for (let offset: number | null = 0; offset !== null;) {
      const address = withQuery(path`/v1/backtests/${id}/rows`, { offset });
      const page: Api["BacktestRows"] = await this.#send<Api["BacktestRows"]>("GET", address, "rows");
      yield* page.rows;
      offset = page.next;
    }
  }
}

/**
 * What became of a decision or of a unit. It has a `decision_id`, a `request_id` or a `unit`.
 * A number in `at` is Unix seconds.
 */
export type ReportedOutcome = Omit<Api["ReportedOutcome"], "id" | "at"> & { id?: string; at?: Date | string | number };
