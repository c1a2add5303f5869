// Numbers, times and values as people read them.
type Maybe = number | null | undefined;
export const NONE = "–";
export const UNKNOWN = "unknown";

export const count = (value: Maybe): string => (value == null ? NONE : Math.round(value).toLocaleString("en"));
export const short = (value: Maybe): string =>
  value == null ? NONE : value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 });
export const precise = (value: Maybe): string =>
  value == null ? NONE : value.toLocaleString("en", { maximumSignificantDigits: 3 });
export const signed = (value: number): string =>
  (value > 0 ? "+" : "") + (Number.isInteger(value) ? count(value) : precise(value));
export const percent = (share: Maybe): string =>
  share == null || !Number.isFinite(share) ? NONE : `${(share * 100).toFixed(1)}%`;
export const latency = (micros: Maybe): string => (micros == null ? NONE : `${precise(micros / 1_000)} ms`);
export const bytes = (value: number): string => `${precise(value / 1e6)} MB`;
export const words = (name: string): string => name.replaceAll("_", " ");
export const sum = (values: number[]): number => values.reduce((total, value) => total + value, 0);
export const plural = (number: number, noun: string): string => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const pretty = (value: unknown): string => JSON.stringify(value, null, 2);

export function duration(ms: Maybe): string {
  if (ms == null) return NONE;
  const units: [name: string, ms: number][] = [
    ["d", 86_400_000],
    ["h", 3_600_000],
    ["min", 60_000],
  ];
  const [unit, size] = units.find(([, size]) => ms >= size) ?? ["s", 1_000];
  return `${Number((ms / size).toFixed(1))} ${unit}`;
}

export function show(value: unknown): string {
  if (value == null) return "unknown";
  return typeof value === "string" ? value : JSON.stringify(value);
}

export function moment(at: string | number, part: "day" | "minute" | "second" = "second"): string {
  const clock = {
    hour: "2-digit",
    minute: "2-digit",
    second: part === "second" ? "2-digit" : undefined,
    hourCycle: "h23",
  } as const;
  return new Date(at).toLocaleString("en", {
    year: Math.abs(new Date(at).getTime() - Date.now()) > 180 * 86_400_000 ? "numeric" : undefined,
    month: "short",
    day: "numeric",
    ...(part === "day" ? { timeZone: "UTC", timeZoneName: "short" } : clock),
  });
}

/** Returns a command line in which every word stays one argument. */
export function command(...parts: (string | number)[]): string {
  const quote = (part: string): string => (/^[\w./:=@-]+$/.test(part) ? part : `'${part.replaceAll("'", "'\\''")}'`);
  return parts.map(String).map(quote).join(" ");
}

const HOUR = 3_600_000;
export const PERIODS = {
  "1h": { title: "Last hour", ms: HOUR, interval: "1m" },
  "24h": { title: "Last 24 hours", ms: 24 * HOUR, interval: "30m" },
  "7d": { title: "Last 7 days", ms: 168 * HOUR, interval: "3h" },
  "30d": { title: "Last 30 days", ms: 720 * HOUR, interval: "1d" },
  "90d": { title: "Last 90 days", ms: 2_160 * HOUR, interval: "1d" },
  "52w": { title: "Last 52 weeks", ms: 52 * 168 * HOUR, interval: "7d" },
};
export type Period = keyof typeof PERIODS;

export const periodOf = (name?: string): Period => (name && Object.hasOwn(PERIODS, name) ? (name as Period) : "30d");
export const since = (period: Period): string => new Date(Date.now() - PERIODS[period].ms).toISOString();

/** Returns the items with each key, the largest group first. */
export function groupBy<T>(items: T[], keyOf: (item: T) => string): [string, T[]][] {
  const groups = new Map<string, T[]>();
  for (const item of items) groups.set(keyOf(item), [...(groups.get(keyOf(item)) ?? []), item]);
  return [...groups].sort((left, right) => right[1].length - left[1].length);
}
