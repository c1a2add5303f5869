// The rules of a flow with their record, and the objects that rules read.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Kind, mayDraft, objects, type Stored } from "../api";
import { useCounts } from "../counts";
import { findEdit } from "../draft";
import { count, NONE, periodOf, words } from "../format";
import { kindsWithTab } from "../kinds";
import { useLoad } from "../load";
import { blindSpots, type Flow, flows, ruleId, type RuleSet } from "../objects";
import { go, here, link, objectLink, route, ruleLink } from "../router";
import { isDisabled } from "../rule-edit";
import { Form, Opens } from "../ui/action";
import {
  Badge,
  Card,
  Data,
  Empty,
  Failed,
  Heading,
  Input,
  Notes,
  PeriodSelect,
  Rows,
  Select,
  Tabs,
} from "../ui/basics";
import { Caveats, fraudRate, Sums } from "../ui/fates";
import { phrase } from "../wording";
import { NewRule } from "./rule";

function RuleTable({ flow }: { flow: Stored<Flow> }): VNode {
  const period = periodOf(route.value.query.period);
  const sets = useLoad(() => objects<RuleSet>("rule_set"), []);
  const counts = useCounts({ flow: flow.name, by_rule: true }, period);
  const [filter, setFilter] = useState("");
  return (
    <Card>
      <Input label="Filter by name, description or condition" type="search" value={filter} onChange={setFilter} />
      <Notes tone="warn" notes={blindSpots(flow)} />
      <Failed failure={counts.failure} />
      {counts.value && <Caveats of={counts.value} />}
      <Data of={sets}>
        {(found) => {
          const rules = found
            .filter((set) => set.body.flow === flow.name)
            .flatMap((set) =>
              set.body.rules.map((rule) => {
                const key = ruleId(flow.body, found, set.name, rule.id);
                const counted = counts.value?.rule_fates;
                const fates = counted?.[key];
                return { ...rule, key, set: set.name, fates, hits: counted ? (fates?.all.count ?? 0) : undefined };
              }),
            );
          const rows = rules.filter((rule) =>
            [rule.id, words(rule.id), rule.description, rule.when]
              .join(" ")
              .toLowerCase()
              .includes(filter.toLowerCase()),
          );
          rows.sort((left, right) => (right.hits ?? 0) - (left.hits ?? 0));
          return (
            <>
              <Rows
                name="Rules"
                rows={rows.slice(0, 300)}
                empty="No rule."
                columns={[
                  [
                    "Rule",
                    (rule) => (
                      <>
                        <a href={ruleLink(flow.name, rule.set, rule.id)}>{phrase(rule.key)}</a>
                        <br />
                        <small>{rule.description ?? rule.when}</small>
                      </>
                    ),
                  ],
                  [
                    "Effect",
                    (rule) => (
                      <>
                        {isDisabled(rule) && <Badge word="disabled" />}{" "}
                        {rule.then?.allow === true && <Badge word="approve" text="allow" />}{" "}
                        {typeof rule.then?.outcome === "string" && <Badge word={rule.then.outcome} />}{" "}
                        {rule.table ? (
                          <a href={objectLink("table", rule.table.name)}>table</a>
                        ) : (
                          rule.then?.points != null && `${String(rule.then.points)} points`
                        )}
                      </>
                    ),
                  ],
                  [
                    "Hits",
                    (rule) => (
                      <a href={link(["decisions"], { flow: flow.name, rule: rule.key, period })}>{count(rule.hits)}</a>
                    ),
                    "number",
                  ],
                  ["Fraud so far", (rule) => (rule.fates ? fraudRate(rule.fates) : NONE), "number"],
                  ["Undisputed", (rule) => count(rule.fates?.undisputed.count), "number"],
                  ["Money", (rule) => <Sums of={rule.fates?.all} />, "number"],
                  ["Of it known fraud", (rule) => <Sums of={rule.fates?.fraud} />, "number"],
                ]}
              />
              <small>
                {rows.length > 300 && `The first 300 of ${count(rows.length)} are shown. `}Fraud so far is the share of
                known fraud in all hits. It grows as undisputed payments get chargebacks. A declined payment gets none,
                so the share of a rule that declines is usually unknown.
              </small>
            </>
          );
        }}
      </Data>
    </Card>
  );
}

function Objects({ kind }: { kind: Kind }): VNode {
  const all = useLoad(() => objects(kind, false), [kind]);
  return (
    <Card>
      <Data of={all}>
        {(rows) => (
          <Rows
            name="Objects"
            rows={rows}
            columns={[
              [
                "Name",
                ({ name }) => (
                  <>
                    <a href={objectLink(kind, name)}>{name}</a>{" "}
                    {findEdit(kind, name) && <Badge word="draft" text="edited" />}
                  </>
                ),
              ],
              ["Owner", (it) => it.ownership?.owner],
              [
                "Last change",
                (it) => <a href={link(["history"], { kind, name: it.name })}>revision {it.revision}</a>,
                "number",
              ],
            ]}
          />
        )}
      </Data>
    </Card>
  );
}

export function NewObject({ kind, address }: { kind: Kind; address: (name: string) => string }): VNode {
  const [name, setName] = useState("");
  return (
    <Opens title={`New ${words(kind)}`} look="primary">
      {(close) => (
        <Form verb="Open the editor" close={close} onSubmit={() => go(address(name))}>
          <Input label="Name" value={name} onChange={setName} required autofocus pattern="[a-z0-9][a-z0-9._\-]{0,63}" />
        </Form>
      )}
    </Opens>
  );
}

export function RulesPage({ tab }: { tab?: Kind } = {}): VNode {
  const { query } = route.value;
  const all = useLoad(flows, []);
  const flow = all.value?.find((it) => !query.flow || it.name === query.flow);
  const tabs = kindsWithTab().map(({ kind, title }): [Kind, string] => [kind, title]);
  const kind = tabs.find(([name]) => name === (tab ?? query.tab))?.[0];
  return (
    <>
      <Heading title={tabs.find(([name]) => name === kind)?.[1] ?? "Rules"} about={!kind && flow?.body.description}>
        {!kind && (
          <Select
            label="Flow"
            value={flow?.name ?? ""}
            options={all.value?.map((it) => it.name) ?? []}
            onChange={(flow) => go(here({ flow }))}
          />
        )}
        {!kind && <PeriodSelect period={periodOf(query.period)} />}
        {mayDraft() &&
          (kind ? (
            <NewObject kind={kind} address={(name) => objectLink(kind, name, { flow: flow?.name })} />
          ) : (
            flow && <NewRule flow={flow.name} />
          ))}
      </Heading>
      {!tab && <Tabs tabs={[["", "Rules"], ...tabs]} current={kind ?? ""} />}
      {kind ? (
        <Objects kind={kind} />
      ) : (
        <Data of={all}>
          {() =>
            flow ? (
              <RuleTable flow={flow} />
            ) : (
              <Empty>There is no such flow. Create one under “Flows and features”.</Empty>
            )
          }
        </Data>
      )}
    </>
  );
}
