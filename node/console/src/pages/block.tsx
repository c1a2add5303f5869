// "Block" and "Allow": a value goes into a list that a rule of its flow declines, or allows.
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { type Api, may, objects, post } from "../api";
import { moment, show, words } from "../format";
import { useLoad } from "../load";
import { flowOf, type Rule, type RuleSet } from "../objects";
import { ruleLink } from "../router";
import { type Found, searchAll } from "../search";
import { ChangeForm, Opens } from "../ui/action";
import { Data, Note, Select } from "../ui/basics";
import type { Named } from "../ui/values";
import { noun } from "../wording";

interface Props {
  flow: string;
  /** Whether the list is one of an allow rule. */
  isAllow?: boolean;
  /** Returns the value that a field has here. */
  valueIn: (field: string) => Named | undefined;
}
interface Target {
  list: string;
  value: Named;
  rule: Rule;
}
export const ENDS: [days: string, title: string][] = [
  ["1", "For a day"],
  ["7", "For a week"],
  ["30", "For 30 days"],
  ["365", "For a year"],
  ["3653", "For ten years"],
];
const OUTCOMES = ["block", "decline"];

/** Finds the rules whose whole condition, or one of whose alternatives, is that a value is listed. */
async function findTargets({ flow, valueIn, isAllow }: Props): Promise<Target[]> {
  const sets = (await objects<RuleSet>("rule_set")).filter((set) => flowOf(flow)?.rules?.includes(set.name));
  const all = sets.flatMap((set) => set.body.rules);
  const rules = isAllow
    ? all.filter((rule) => rule.then?.allow)
    : OUTCOMES.flatMap((outcome) => all.filter((rule) => rule.then?.outcome === outcome));
  return rules.flatMap((rule) => {
    const parts = /&&|!\s*\(|\?/.test(rule.when ?? "") ? [] : (rule.when?.split("||") ?? []);
    return parts.flatMap((part) => {
      const [, list = "", field = ""] = /^\s*listed\(\s*["']([\w.-]+)["']\s*,\s*(\w+)\s*\)\s*$/.exec(part) ?? [];
      const value = list && valueIn(field);
      return value ? [{ list, value, rule }] : [];
    });
  });
}

const findEntry = (flow: string, { list, value }: Target): Promise<Api["FoundEntry"]> =>
  post("/v1/trials/entry", { flow, list, field: value.field, value: value.key });
const isValid = (it: Api["FoundEntry"]["present"][number]): boolean =>
  !it.expires || Date.parse(it.expires) > Date.now();

async function findListed(props: Props): Promise<(Target & { isListed: boolean })[]> {
  const withState = async (target: Target): Promise<Target & { isListed: boolean }> => ({
    ...target,
    isListed: (await findEntry(props.flow, target)).present.some(isValid),
  });
  return may("editor") ? Promise.all((await findTargets(props)).map(withState)) : [];
}

/** Says whom else a block would stop. */
function Reach({ flow, value }: { flow: string; value: Named }): VNode | null {
  const isShared = value.field !== flowOf(flow)?.unit && flowOf(flow)?.fields[value.field]?.indexed;
  const read = async (): Promise<Found[]> =>
    isShared ? (await searchAll({ flow, [`field.${value.field}`]: value.key }, 100)).decisions : [];
  const { size } = new Set(useLoad(read, [value.key], { isFixed: true }).value?.map((it) => it.unit_alias ?? it.unit));
  return size > 1 ? (
    <Note tone="warn">
      At least {size} customers have used this {noun(value.field)}.
    </Note>
  ) : null;
}

/** Says that the entry of a rule that only declines would have no effect. */
function AllowedNote(props: Props): VNode | null {
  const allowed = useLoad(() => findListed({ ...props, isAllow: true }), []).value?.find((it) => it.isListed);
  return allowed ? (
    <Note tone="warn">
      {allowed.value.title} is in the list {words(allowed.list)}, which overrides this rule. Choose “Stop allowing” too.
    </Note>
  ) : null;
}

function BlockForm({
  flow,
  targets,
  valueIn,
  isAllow,
  close,
}: Props & {
  targets: Target[];
  close: () => void;
}): VNode {
  const [chosen, choose] = useState("0");
  const [days, setDays] = useState("30");
  const [comment, setComment] = useState("");
  const { list, value, rule } = targets[Number(chosen)] as Target;
  const entry = useLoad(() => findEntry(flow, { list, value, rule }), [chosen]);
  const expires = useMemo(() => new Date(Date.now() + Number(days) * 86_400_000).toISOString(), [days]);
  const checkReason = async (): Promise<void> => {
    const hidden = Object.entries(flowOf(flow)?.fields ?? {}).flatMap(
      ([name, field]) => (field.sensitive && valueIn(name)) || [],
    );
    const quoted = hidden.find(({ title }) => title.length > 3 && comment.toLowerCase().includes(title.toLowerCase()));
    if (quoted) throw new Error(`Take the ${noun(quoted.field)} out of the reason.`);
  };
  const options = targets.map((it, at): [string, string] => [String(at), `${it.value.title}, in ${words(it.list)}`]);
  return (
    <Data of={entry}>
      {({ value: listed, present }) => {
        const valid = present.find(isValid);
        const body = valid
          ? { remove: [...new Set(present.map((it) => it.value))] }
          : { add: [{ value: listed, expires, comment: comment || undefined }] };
        return (
          <ChangeForm
            key={!valid}
            verb={isAllow ? (valid ? "Stop allowing" : "Allow") : valid ? "Unblock" : "Block"}
            route="/v1/changes"
            body={{ changes: [{ kind: "list", name: list, op: "patch", body }] }}
            words={[
              "admin",
              "list",
              valid ? "remove" : "add",
              list,
              valid?.value ?? listed,
              ...(valid ? [] : ["--expires", expires]),
            ]}
            isShown
            reason={valid ? "" : comment}
            onReason={setComment}
            guard={checkReason}
            close={close}
          >
            <Select label="What, and in which list" value={chosen} onChange={choose} options={options} />
            {valid ? (
              <Note tone="warn">
                It is {isAllow ? "allowed" : "blocked"} already,{" "}
                {valid.expires ? `until ${moment(valid.expires, "minute")}` : "without an end"}.{" "}
                {valid.comment && `The reason was “${valid.comment}”.`}
              </Note>
            ) : (
              <Select label="End" value={days} onChange={setDays} options={ENDS} />
            )}
            <Reach flow={flow} value={value} />
            {rule.then?.outcome === "decline" && !valid && <AllowedNote flow={flow} valueIn={valueIn} />}
            <p>
              While it is listed, the rule “{words(rule.id)}”{" "}
              {isAllow
                ? "overrides the declines of other rules, but no blocks or sanctions, for"
                : `asks to ${show(rule.then?.outcome)}`}{" "}
              each request with this {noun(value.field)}.
            </p>
            <small>Every viewer reads the reason, and no erasure reaches it. So name no card or person in it.</small>
          </ChangeForm>
        );
      }}
    </Data>
  );
}

function WithTargets(props: Props & { close: () => void }): VNode {
  const loaded = useLoad(() => findTargets(props), [], { isFixed: true });
  const none = (
    <Note tone="warn">
      No rule declines such a value for being in a list. Make <a href="#/rules?tab=list">a list</a>, and{" "}
      <a href={ruleLink(props.flow)}>a rule</a> with a condition like <code>listed("stolen_cards", card_id)</code>. The
      field must be the unit, or have <code>indexed: true</code>.
    </Note>
  );
  return <Data of={loaded}>{(targets) => (targets.length ? <BlockForm {...props} targets={targets} /> : none)}</Data>;
}

/** Appears only if the flow has an allow rule for one of the values. */
function Allow(props: Props): VNode | null {
  const targets = useLoad(() => findListed(props), []).value ?? [];
  if (!targets.length) return null;
  return (
    <Opens title={targets.every((target) => target.isListed) ? "Stop allowing" : "Allow"}>
      {(close) => <BlockForm {...props} targets={targets} close={close} />}
    </Opens>
  );
}

export function Block(props: Props): VNode | null {
  const targets = useLoad(() => findListed(props), []).value ?? [];
  const listed = targets.filter((it) => it.isListed);
  if (!may("editor")) return null;
  return (
    <>
      <span role="status" class="notice">
        {listed.map((it) => `${it.value.title} is in the list ${words(it.list)}. `)}
      </span>
      {listed.some((it) => it.rule.then?.outcome === "decline") && <AllowedNote {...props} />}
      <Allow {...props} isAllow />
      <Opens
        title={listed.length ? (listed.length < targets.length ? "Block or unblock" : "Unblock") : "Block"}
        look="danger"
      >
        {(close) => <WithTargets {...props} close={close} />}
      </Opens>
    </>
  );
}
