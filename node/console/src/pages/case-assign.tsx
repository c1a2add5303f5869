// The assignment of cases to a reviewer.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { may, objects, post } from "../api";
import type { Case } from "../cases";
import { plural } from "../format";
import { useLoad } from "../load";
import type { Key } from "../objects";
import { Form, Opens } from "../ui/action";
import { Input, Note } from "../ui/basics";

export const assign = (found: Case, to: string): Promise<Case> =>
  post("/v1/cases/{key}:assign", { to: to.trim() || null }, { key: found.id });

interface Props {
  cases: Case[];
  onAssign: (to: string) => Promise<unknown>;
  close: () => void;
}

export function AssignForm({ cases, onAssign, close }: Props): VNode {
  const [to, setTo] = useState((cases.length === 1 && cases[0]?.assignee) || "");
  // Only operators read keys.
  const keys = useLoad(async () => (may("operator") ? objects<Key>("key") : undefined), [], { isFixed: true }).value;
  const reviewers = keys
    ?.filter(({ body }) => !body.group && (body.cases || ["reviewer", "operator"].includes(body.role)))
    .map((it) => it.body.person ?? it.name);
  return (
    <Form verb="Assign" close={close} onSubmit={() => onAssign(to)}>
      <Input
        label="Reviewer, or empty for anybody"
        value={to}
        onChange={setTo}
        list="reviewers"
        autofocus
        maxLength={64}
      />
      <datalist id="reviewers">
        {[...new Set(reviewers)].map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      {to && reviewers && !reviewers.some((name) => name.toLowerCase().startsWith(to.trim().toLowerCase())) && (
        <Note tone="warn">No reviewer of this name has a key or a session. Check the spelling.</Note>
      )}
      <p>
        This person gets {cases.length === 1 ? `case ${cases[0]?.id}` : plural(cases.length, "case")} next. Others get a
        case once it is overdue.
      </p>
    </Form>
  );
}

export const Assign = ({ found, onDone }: { found: Case; onDone: () => void }): VNode | null =>
  may("reviewer") ? (
    <Opens title="Assign">
      {(close) => <AssignForm cases={[found]} onAssign={(to) => assign(found, to).then(onDone)} close={close} />}
    </Opens>
  ) : null;
