// The diff of two texts.
import { structuredPatch } from "diff";
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { count } from "../format";

const LINES_MAX = 1_000;
const EDITS_MAX = 2_000;

function compare(before: string, after: string): string[] {
  const patch = structuredPatch("", "", before, after, "", "", { context: 2, maxEditLength: EDITS_MAX });
  if (patch)
    return patch.hunks.flatMap((hunk) => [
      `@ line ${hunk.newStart}`,
      ...hunk.lines.filter((line) => !line.startsWith("\\")),
    ]);
  const only = (text: string, other: string, sign: string): string[] => {
    const known = new Set(other.split("\n"));
    return text
      .split("\n")
      .filter((line) => !known.has(line))
      .map((line) => sign + line);
  };
  const [removed, added] = [only(before, after, "-"), only(after, before, "+")];
  return [
    `@ ${count(removed.length)} lines removed and ${count(added.length)} added; moved and repeated lines are not shown`,
    ...removed,
    ...added,
  ];
}

export function Diff({ before, after }: { before: string; after: string }): VNode {
  const lines = useMemo(() => compare(before, after), [before, after]);
  const draw = (line: string, key: number): VNode => {
    const text = `${line[0]} ${line.slice(1)}`;
    if (line[0] === "@")
      return (
        <span key={key} class="gap">
          {line.slice(2)}
        </span>
      );
    return line[0] === "+" ? (
      <ins key={key}>{text}</ins>
    ) : line[0] === "-" ? (
      <del key={key}>{text}</del>
    ) : (
      <span key={key}>{text}</span>
    );
  };
  const rest =
    lines.length > LINES_MAX
      ? [`@ and ${count(lines.length - LINES_MAX)} more lines`]
      : lines.length
        ? []
        : ["@ No difference."];
  return <pre class="diff">{[...lines.slice(0, LINES_MAX), ...rest].map(draw)}</pre>;
}
