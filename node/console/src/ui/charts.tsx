// Charts. Each stretches to its card, and keeps its text at the size of the page.
import type { VNode } from "preact";
import type { Api } from "../api";
import { count, moment, type Period, PERIODS, precise, short, sum } from "../format";
import { type Child, Empty } from "./basics";

export const OUTCOMES = ["approve", "challenge", "review", "decline", "block"] as const;
export interface Series {
  name: string;
  colour: string;
  values: (number | null | undefined)[];
}
const paint = (colour: string): string => `var(--${colour})`;

function Plot({
  name,
  ticks,
  labels,
  series,
  warning,
  children,
}: {
  name: string;
  ticks: string[];
  labels: string[];
  series: Series[];
  warning?: string;
  children: Child;
}): VNode {
  const shown = [...new Set([0, labels.length >> 1, labels.length - 1])].map((at) => labels[at]);
  return (
    <figure class="plot">
      <div class="ticks up">
        {ticks.map((tick, at) => (
          <span key={at}>{tick}</span>
        ))}
      </div>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" role="img" aria-label={name}>
        {[0, 50].map((y) => (
          <line key={y} x1={0} x2={100} y1={y} y2={y} stroke={paint("line")} />
        ))}
        {children}
      </svg>
      <span />
      <div class="ticks">
        {shown.map((label, at) => (
          <span key={at}>{label}</span>
        ))}
      </div>
      <span />
      <div class="row">
        {series.map(({ name, colour }) => (
          <span key={name} class="key" style={{ "--colour": paint(colour) }}>
            {name}
          </span>
        ))}
        {warning && <span class="badge warn">{warning}</span>}
      </div>
    </figure>
  );
}

function roundUp(value: number): number {
  const unit = 10 ** Math.floor(Math.log10(value || 1));
  return ([1, 2, 3, 4, 6, 8, 10].find((step) => step * unit >= value) ?? 10) * unit;
}

/** A last bar that is this many times as high as every other one would flatten them. */
const OUTLIER_FACTOR = 4;
/** With fewer earlier bars, there is no usual height to keep readable. */
const EARLIER_BARS_MIN = 7;

/** Returns the top of the axis. It leaves out a last bar that dwarfs the others. */
function axisTop(totals: number[]): number {
  const earlier = totals.slice(0, -1).filter((total) => total > 0);
  const usual = Math.max(2, ...earlier);
  const last = totals.at(-1) ?? 0;
  const isOutlier = earlier.length >= EARLIER_BARS_MIN && last > OUTLIER_FACTOR * usual;
  return roundUp(isOutlier ? 1.5 * usual : Math.max(usual, last));
}

export function Bars({ name, labels, series }: { name: string; labels: string[]; series: Series[] }): VNode {
  const below = (at: number, end: number): number => sum(series.slice(0, end).map(({ values }) => values[at] ?? 0));
  const totals = labels.map((_, at) => below(at, series.length));
  const top = axisTop(totals);
  const width = 100 / labels.length;

  // A bar above the axis shrinks as a whole, so that its layers keep their shares.
  const scale = (at: number): number => Math.max(top, totals[at] ?? 0);
  const last = totals.at(-1) ?? 0;
  const warning = last > top ? `The last bar is off the scale: ${count(last)}` : undefined;

  return (
    <Plot name={name} labels={labels} series={series} ticks={[0, top / 2, top].map(short)} warning={warning}>
      {labels.map((label, at) => (
        <g key={label}>
          <title>{[label, ...series.map(({ name, values }) => `${name}: ${count(values[at] ?? 0)}`)].join("\n")}</title>
          {series.map(({ colour, values }, layer) => (
            <rect
              key={colour}
              x={(at + 0.12) * width}
              width={width * 0.76}
              y={100 - (below(at, layer + 1) / scale(at)) * 100}
              height={((values[at] ?? 0) / scale(at)) * 100}
              fill={paint(colour)}
            />
          ))}
        </g>
      ))}
    </Plot>
  );
}

export function Lines({
  name,
  labels,
  series,
  format = precise,
  mark,
}: {
  name: string;
  labels: string[];
  series: Series[];
  format?: (value: number) => string;
  mark?: number;
}): VNode {
  const known = series.flatMap(({ values }) => values).filter((value): value is number => Number.isFinite(value));
  if (!known.length) return <Empty>No data for this chart yet.</Empty>;
  const top = roundUp(Math.max(...known.map(Math.abs)));
  const bottom = Math.min(...known) < 0 ? -top : 0;
  const x = (at: number): number => (labels.length > 1 ? (at / (labels.length - 1)) * 100 : 50);
  // `h0` draws a dot where a point has no neighbour.
  const trace = (values: Series["values"]): string =>
    values
      .map((value, at) =>
        Number.isFinite(value)
          ? `${at > values.findIndex(Number.isFinite) ? "L" : "M"}${x(at)} ${((top - Number(value)) / (top - bottom)) * 100}h0`
          : "",
      )
      .join("");
  return (
    <Plot name={name} labels={labels} series={series} ticks={[bottom, (top + bottom) / 2, top].map(format)}>
      {series.map(({ name, colour, values }) => (
        <path
          key={name}
          d={trace(values)}
          fill="none"
          stroke={paint(colour)}
          stroke-width={labels.length > 1 ? 2 : 8}
          stroke-linecap="round"
        />
      ))}
      {mark !== undefined && (
        <line x1={x(mark)} x2={x(mark)} y1={0} y2={100} stroke={paint("text")} stroke-dasharray="3 3" />
      )}
    </Plot>
  );
}

/** A bar from one value to another on an axis that several rows share. */
export function Span({
  from,
  to,
  axis: [low, high],
  colour = "first",
  marks = [],
}: {
  from: number;
  to: number;
  axis: [number, number];
  colour?: string;
  marks?: number[];
}): VNode {
  const place = (value: number): number => Math.min(100, Math.max(0, ((value - low) / (high - low || 1)) * 100));
  const [left, right] = [place(Math.min(from, to)), place(Math.max(from, to))];
  return (
    <div class="track" aria-hidden="true">
      {marks.map((mark) => (
        <span key={mark} class="mark" style={{ left: `${place(mark)}%` }} />
      ))}
      <span style={{ left: `${left}%`, width: `${right - left}%`, background: paint(colour) }} />
    </div>
  );
}

/** Returns every interval of a period with its label, also those without a decision. */
export function intervalsOf(
  counts: Api["DecisionCounts"],
  period?: Period,
): { labels: string[]; found: (Api["CountedInterval"] | undefined)[] } {
  const step = counts.interval_ms;
  const known = new Map(counts.intervals.map((interval) => [Date.parse(interval.at), interval]));
  const last = Math.max(period ? Math.floor(Date.now() / step) * step : 0, ...known.keys());
  const length = (period ? PERIODS[period].ms : last - Math.min(last, ...known.keys())) / step + 1;
  const starts = Array.from({ length }, (_, at) => last - (length - 1 - at) * step);
  return {
    labels: starts.map((start) => moment(start, step < 86_400_000 ? "minute" : "day")),
    found: starts.map((start) => known.get(start)),
  };
}

export function OutcomeBars({ counts, period }: { counts: Api["DecisionCounts"]; period?: Period }): VNode {
  if (!counts.total.count) return <Empty>No decision in this period.</Empty>;
  const { labels, found } = intervalsOf(counts, period);
  const series = OUTCOMES.filter((name) => counts.total.outcomes[name]).map((name) => ({
    name,
    colour: name,
    values: found.map((it) => it?.outcomes[name]?.count),
  }));
  return <Bars name={`${count(counts.total.count)} decisions over time, by outcome`} labels={labels} series={series} />;
}
