// The units that share a card or a device: a small graph, and a table with the rare and the fraudulent first.
import type { VNode } from "preact";
import type { Api } from "../api";
import { groupBy, plural, since } from "../format";
import { useLoad } from "../load";
import { currencyField } from "../money";
import { flowOf } from "../objects";
import { searchAll } from "../search";
import { Card, Data, Fold, Rows } from "../ui/basics";
import { LabelBadge, named, type Named, unitOf, ValueLink } from "../ui/values";
import { noun } from "../wording";

export interface Link {
  value: Named;
  units: (Named & { isFraud: boolean })[];
  hasMore: boolean;
}
/** A value of more units, such as a merchant, says little about any of them. */
const RARE_MAX = 8;
const JUDGED_MAX = 5;
const DRAWN_MAX = 8;
const ROW_PX = 28;

const isRare = (it: Link): boolean => !it.hasMore && it.units.length <= RARE_MAX;
const fraudShareOf = (it: Link): number => it.units.filter((unit) => unit.isFraud).length / it.units.length;

/** Returns the rarest shared values of a unit, and marks the units that have had a fraud with one. */
async function readLinks(view: Api["UnitView"]): Promise<Link[]> {
  const flow = flowOf(view.decisions[0]?.flow);
  const links = view.linked.flatMap(({ field, value: shown, alias, units: others, more }): Link[] => {
    const value = named(field, shown, alias);
    const units = others.flatMap((it) => named(flow?.unit ?? "unit", it.unit, it.unit_alias, true) ?? []);
    return value && units.length && field !== currencyField(flow)
      ? [{ value, hasMore: more, units: units.map((it) => ({ ...it, isFraud: false })) }]
      : [];
  });
  links.sort((left, right) => Number(left.hasMore) - Number(right.hasMore) || left.units.length - right.units.length);
  for (const { value, units } of links.filter((it, at) => isRare(it) || at < JUDGED_MAX)) {
    const { decisions } = await searchAll(
      { [`field.${value.field}`]: value.key, label: "positive", since: since("90d") },
      100,
    );
    for (const unit of units) unit.isFraud = decisions.some((it) => unitOf(it)?.key === unit.key);
    units.sort((left, right) => Number(right.isFraud) - Number(left.isFraud));
  }
  return links.sort(
    (left, right) => Number(isRare(right)) - Number(isRare(left)) || fraudShareOf(right) - fraudShareOf(left),
  );
}

export function Graph({ links }: { links: Link[] }): VNode {
  const drawn = links.slice(0, 3).map((it, _, all) => ({ ...it, units: it.units.slice(0, DRAWN_MAX / all.length) }));
  const units = groupBy(
    drawn.flatMap((it) => it.units),
    (it) => it.key,
  ).flatMap(([, same]) => same.find((it) => it.isFraud) ?? same.slice(0, 1));
  const height = Math.max(units.length, drawn.length) * ROW_PX;
  const y = (at: number, all: unknown[]): number => ((at + 0.5) / all.length) * height;
  const cut = (title: string): string => (title.length > 17 ? `${title.slice(0, 16)}…` : title);
  return (
    <svg
      class="graph"
      viewBox={`0 0 360 ${height}`}
      role="img"
      aria-label="Shared values and their units. The table has the same."
    >
      {drawn.map((link, at) => (
        <g key={link.value.address}>
          {link.units.map(({ key }) => (
            <line
              key={key}
              x1={124}
              y1={y(at, drawn)}
              x2={226}
              y2={y(
                units.findIndex((it) => it.key === key),
                units,
              )}
            />
          ))}
          <rect x={118} y={y(at, drawn) - 6} width={12} height={12} />
          <text x={112} y={y(at, drawn)} text-anchor="end">
            {cut(link.value.title)}
          </text>
        </g>
      ))}
      {units.map((unit, at) => (
        <g key={unit.key} class={unit.isFraud ? "bad" : undefined}>
          <circle cx={226} cy={y(at, units)} r={6} />
          <text x={238} y={y(at, units)}>
            {cut(unit.title)}
          </text>
        </g>
      ))}
    </svg>
  );
}

function LinkRows({ name, links }: { name: string; links: Link[] }): VNode {
  const others = ({ units, hasMore }: Link): VNode => (
    <div class="row">
      {units.slice(0, RARE_MAX).map((unit) => (
        <span key={unit.key}>
          <ValueLink to={unit} /> {unit.isFraud && <LabelBadge label="positive" />}
        </span>
      ))}
      {(hasMore || units.length > RARE_MAX) && "and more"}
    </div>
  );
  return (
    <Rows
      name={name}
      rows={links}
      empty="It shares no rare value."
      columns={[
        [
          "Shares",
          ({ value }) => (
            <>
              <small>{noun(value.field)}</small> <ValueLink to={value} />
            </>
          ),
        ],
        ["With", others],
      ]}
    />
  );
}

export function SharedValues({ unit, isBrief }: { unit: Api["UnitView"]; isBrief?: boolean }): VNode {
  const loaded = useLoad(() => readLinks(unit), [unit.unit_hash], { isFixed: true });
  return (
    <Card title="Links to others">
      <Data of={loaded}>
        {(links) => {
          const first = links.filter((it) => isRare(it) || fraudShareOf(it) >= 0.5).slice(0, isBrief ? 2 : undefined);
          const rest = links.filter((it) => !first.includes(it));
          return (
            <>
              {!isBrief && links.length > 0 && <Graph links={first.length ? first : links} />}
              <LinkRows name="Rare values" links={first} />
              {rest.length > 0 && (
                <Fold title={plural(rest.length, "other shared value")}>
                  <LinkRows name="Common values" links={rest} />
                  <small>
                    Fraud is marked for rare values and the first {JUDGED_MAX}. The page of a value has all.
                  </small>
                </Fold>
              )}
            </>
          );
        }}
      </Data>
    </Card>
  );
}
