// Calls of the node's public API. Addresses are relative, so the console works below a path prefix.
import { signal } from "@preact/signals";
import type { BodyAndParameters, Method, OnlyParameters, Path, Result } from "./routes";
import type { components } from "./schema";

export type Api = components["schemas"];
export type Kind = Api["ObjectKind"];
export type Fields = Record<string, unknown>;
export type Query = Record<string, string | number | boolean | null | undefined>;

export const ROOT = new URL("../", import.meta.url);
export const ROLES = ["decider", "viewer", "reviewer", "editor", "releaser", "operator"] as const;
const TIMEOUT_MS = 45_000;

/** The signed-in key: `undefined` until the node has responded, and `null` without a session. */
export const session = signal<Api["Session"] | null | undefined>(undefined);
/** Whether a session has ended without a sign-out. */
export const hasExpired = signal(false);
export const connection = signal<"live" | "stale" | "away">("live");
/** The newest revision that this tab has seen. */
export const revision = signal(0);
let written = 0;

export function may(role: (typeof ROLES)[number]): boolean {
  return ROLES.indexOf(session.value?.role ?? "decider") >= ROLES.indexOf(role);
}

/** Returns whether the person may edit objects in a draft. A viewer may have this right too. */
export const mayDraft = (): boolean => !!session.value?.drafts;

/** A refusal of the node, or its silence with the status 0. */
export class Failure extends Error {
  constructor(
    readonly status: number,
    readonly problem: Partial<Api["Problem"]>,
  ) {
    super(problem.detail ?? `The node responded with the status ${status}.`);
  }

  get isPassing(): boolean {
    return [0, 429, 502, 503, 504].includes(this.status);
  }
}

export function failureOf(error: unknown): Failure {
  return error instanceof Failure
    ? error
    : new Failure(400, { detail: error instanceof Error ? error.message : String(error) });
}

const exact = JSON as typeof JSON & { rawJSON?: (text: string) => unknown };

/** Parses JSON. A number with more digits than a double has keeps its text, where the browser can. */
export function parse(text: string): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_: string, value: unknown, context?: { source?: string }) => {
    const source = context?.source ?? "";
    const isRounded =
      typeof value === "number" && /^-?[\d.]{16,}$/.test(source) && String(value) !== source.replace(/\.0+$/, "");
    const isLong = isRounded && (!source.includes(".") || source.replace(/^[-0.]+|\./g, "").length > 17);
    return isLong && exact.rawJSON ? exact.rawJSON(source) : value;
  });
}

export function withQuery(address: string, query: Query): string {
  const pairs = Object.entries(query).filter(([, value]) => value != null && value !== "");
  const text = pairs
    .map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(String(value))}`)
    .join("&");
  return text ? `${address}?${text}` : address;
}

/** Returns the relative address of a call. Each value in the path stays one segment, and the others form the query. */
function addressOf(path: string, parameters: object = {}): string {
  const query: Query = { ...parameters };
  const take = (_: string, name: string): string => {
    const segment = encodeURIComponent(String(query[name]));
    delete query[name];
    return segment;
  };
  return withQuery(path.slice(1).replace(/{(\w+)}/g, take), query);
}

export async function send(method: string, address: string, body?: string | Blob): Promise<Response> {
  const headers: Record<string, string> = { "X-CSRF-Token": session.peek()?.csrf_token ?? "" };
  if (body !== undefined)
    headers["Content-Type"] = typeof body === "string" ? "application/json" : "application/octet-stream";
  // Behind a load balancer the next node may lag. A person must still see their own change.
  if (written) headers["X-Verdict-Min-Revision"] = String(written);
  const signal = body instanceof Blob ? undefined : AbortSignal.timeout(TIMEOUT_MS);
  // A review that waits is sent while its tab closes.
  const keepalive = address.endsWith(":resolve");
  const response = await fetch(new URL(address, ROOT), {
    method,
    headers,
    body,
    signal,
    keepalive,
    cache: "no-store",
  }).catch(() => null);
  if (!response?.headers.has("X-Verdict-Revision") && (!response || response.status >= 500)) {
    connection.value = "away";
    throw new Failure(0, { detail: "The node does not respond." });
  }
  connection.value = response.headers.has("X-Verdict-Stale") ? "stale" : "live";
  return response;
}

/** Calls a route without a check of its types. Pages use `get`, `post` and `remove`. */
export async function call<T>(method: Method, path: string, parameters?: object, body?: unknown): Promise<T> {
  const response = await send(
    method.toUpperCase(),
    addressOf(path, parameters),
    body instanceof Blob || body === undefined ? body : JSON.stringify(body),
  );
  const value = await response
    .text()
    .then(parse)
    .catch(() => null);
  if (response.status === 401) {
    hasExpired.value ||= !!session.peek();
    session.value = null;
  }
  if (value === null) throw new Failure(response.ok ? 0 : response.status, {});
  if (!response.ok) throw new Failure(response.status, value as Api["Problem"]);
  return value as T;
}

export function get<P extends Path<"get">>(
  path: P,
  ...[parameters]: OnlyParameters<"get", P>
): Promise<Result<"get", P>> {
  return call("get", path, parameters);
}

export function post<P extends Path<"post">>(
  path: P,
  ...[body, parameters]: BodyAndParameters<P>
): Promise<Result<"post", P>> {
  return call("post", path, parameters, body ?? {});
}

export function remove<P extends Path<"delete">>(
  path: P,
  ...[parameters]: OnlyParameters<"delete", P>
): Promise<Result<"delete", P>> {
  return call("delete", path, parameters);
}

export const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
export const newId = (): string => `console-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;

export function noteWritten(applied: number): void {
  written = Math.max(written, applied);
  revision.value = Math.max(revision.peek(), applied);
}

export type Stored<T> = Omit<Api["Object"], "body"> & { body: T };

export async function objects<T = null>(kind: Kind, bodies = true): Promise<Stored<T>[]> {
  return (await get("/v1/objects/{kind}", { kind, bodies })).objects as Stored<T>[];
}

/** Reads a stored value. That of a list lacks people's rows, which no draft may copy. */
export function object<T>(kind: Kind, name: string, at?: number): Promise<Stored<T>> {
  const own = kind === "list" || undefined;
  return get("/v1/objects/{kind}/{name}", { kind, name, revision: at, own }) as Promise<Stored<T>>;
}
export const file = (kind: Kind, name: string, at?: number): Promise<Api["ObjectFile"]> =>
  get("/v1/files/{kind}/{name}", { kind, name, revision: at });

/** Turns the refusal of something that does not exist into `null`. */
export function unlessMissing(error: unknown): null {
  if (error instanceof Failure && error.status === 404) return null;
  throw error;
}

/** Follows the catalogue by one event stream, until the returned function is called. */
export function watch(): () => void {
  let source: EventSource;
  let timer = 0;
  const open = (): void => {
    source = new EventSource(new URL(addressOf("/v1/watch" satisfies Path<"get">), ROOT));
    source.addEventListener(
      "change",
      (event) => (revision.value = Math.max(revision.peek(), Number(event.lastEventId))),
    );
    source.onerror = () => {
      source.close();
      timer = setTimeout(open, 2_000);
      // A stream does not say why it ended.
      get("/v1/session").catch(() => undefined);
    };
    source.onopen = () => void (connection.peek() === "away" && (connection.value = "live"));
  };
  open();
  return () => {
    clearTimeout(timer);
    source.close();
  };
}
