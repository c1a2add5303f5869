// The warning that a change ends somebody's rollout.
import type { VNode } from "preact";
import { objects } from "../api";
import { useLoad } from "../load";
import { Notes } from "./basics";

export const isLive = ({ phase }: { phase?: string | null }): boolean =>
  !!phase && !["completed", "rolled_back", "failed"].includes(phase);

export function Rivals({ changes }: { changes: { kind: string; name: string }[] }): VNode {
  const states = useLoad(() => objects<{ phase: string; bases?: object }>("rollout_state"), []).value ?? [];
  const ids = changes.map(({ kind, name }) => `${kind}/${name}`);
  const others = states.filter(({ name, body }) => isLive(body) && !ids.includes(`rollout_state/${name}`));
  const ended = others.filter(({ body }) => ids.some((id) => id in (body.bases ?? {})));
  return (
    <Notes tone="warn" notes={ended.map(({ name }) => `This ends the rollout ${name}, which tries the same object.`)} />
  );
}
