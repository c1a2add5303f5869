// The members of the cluster: who is up, their traffic and latency, and the last backup.
import type { VNode } from "preact";
import { type Api, get } from "../api";
import { count, duration, latency, NONE, plural, sum, UNKNOWN } from "../format";
import { useLoad } from "../load";
import { Badge, Card, type Child, Data, Note, Rows, Stats, Time } from "../ui/basics";

type View = Api["MembersResponse"];
type Tile = [name: string, value: Child, detail?: Child];

interface Row {
  member: Api["Member"];
  summary?: Api["MemberSummary"];
  state: Api["MemberState"] | "unknown";
  traffic?: Api["MemberTraffic"] | null;
}

const REFRESH_MS = 5_000;

function loadMembers(): Promise<View> {
  return get("/v1/admin/members", { health: true });
}

function rowsOf({ peers, members, health }: View): Row[] {
  return peers.map(({ member }) => {
    const summary = members.find(({ node_id }) => node_id === member.node_id);
    const reported = health?.members.find(({ node_id }) => node_id === member.node_id);
    return { member, summary, state: reported?.state ?? "unknown", traffic: reported?.traffic };
  });
}

function trafficTiles(rows: Row[]): Tile[] {
  const known = rows.flatMap(({ traffic }) => traffic ?? []);
  if (!known.length) return [["Decisions in 5 minutes", UNKNOWN]];

  const decisions = sum(known.map((traffic) => traffic.decisions));
  const errors = sum(known.map((traffic) => traffic.errors));
  const totalMicros = sum(known.map((traffic) => traffic.took_us_mean * traffic.decisions));
  const slowestMicros = Math.max(...known.map((traffic) => traffic.took_us_max));
  const coverage = known.length < rows.length ? `, on ${known.length} of ${rows.length} nodes` : "";

  return [
    ["Decisions in 5 minutes", count(decisions), plural(errors, "error") + coverage],
    decisions
      ? ["Mean latency", latency(totalMicros / decisions), `slowest ${latency(slowestMicros)}`]
      : ["Mean latency", NONE],
  ];
}

function backupTile({ health }: View): Tile {
  const name = "Last backup";
  if (!health) return [name, UNKNOWN];
  if (!health.backups) return [name, "none", "Set archive.url to get backups."];

  const { last_at, interval_seconds } = health.backups;
  const schedule = interval_seconds ? `every ${duration(interval_seconds * 1_000)}` : "only on request";
  if (!last_at) return [name, "none yet", schedule];

  const ageMs = Math.max(0, Date.now() - Date.parse(last_at));
  return [
    name,
    `${duration(ageMs)} ago`,
    <>
      <Time at={last_at} />, {schedule}
    </>,
  ];
}

function Summary({ view, rows }: { view: View; rows: Row[] }): VNode {
  const up = rows.filter(({ state }) => state === "up");
  const down = rows.filter(({ state }) => state === "down");
  const isKnown = rows.every(({ state }) => state !== "unknown");
  const leader = view.leader == null ? "no leader" : `node ${view.leader} is the leader`;

  return (
    <>
      {down.map(({ member }) => (
        <Note key={member.node_id} tone="bad">
          Node {member.node_id} is down, or node {view.node_id} cannot reach it.
        </Note>
      ))}
      {view.health?.backups?.verification_failed && (
        <Note tone="bad">
          A backup failed its verification. Run <code>verdict backup</code>, and then{" "}
          <code>verdict backup --verify</code>.
        </Note>
      )}
      <Stats
        items={[
          ["Nodes up", isKnown ? `${up.length} of ${rows.length}` : UNKNOWN, leader],
          ...trafficTiles(rows),
          backupTile(view),
        ]}
      />
    </>
  );
}

function MemberRows({ view, rows }: { view: View; rows: Row[] }): VNode {
  const name = ({ member }: Row): VNode => (
    <>
      Node {member.node_id}
      {member.node_id === view.node_id && " (this one)"}
      <br />
      <small>{member.attributes.http_address}</small>
    </>
  );
  const role = ({ member }: Row): string => {
    if (member.node_id === view.leader) return "leader";
    return member.voter ? "voter" : "learner";
  };
  const place = ({ member, summary }: Row): string => {
    const names = new Set([summary?.region ?? member.attributes.region, member.attributes.zone]);
    return [...names].filter(Boolean).join(" / ") || NONE;
  };
  const windowLag = ({ summary }: Row): string =>
    summary?.windows_lag_ms == null ? NONE : `${count(summary.windows_lag_ms)} ms`;

  return (
    <Rows
      name="Members"
      rows={rows}
      columns={[
        ["Node", name],
        ["State", ({ state }) => <Badge word={state} />],
        ["Role", role],
        ["Region and zone", place],
        ["Decisions", ({ traffic }) => count(traffic?.decisions), "number"],
        ["Degraded", ({ traffic }) => count(traffic?.degraded), "number"],
        ["Errors", ({ traffic }) => count(traffic?.errors), "number"],
        ["Mean latency", ({ traffic }) => (traffic?.decisions ? latency(traffic.took_us_mean) : NONE), "number"],
        ["Slowest", ({ traffic }) => (traffic?.decisions ? latency(traffic.took_us_max) : NONE), "number"],
        ["Log lag", ({ summary }) => count(summary?.lag), "number"],
        ["Window lag", windowLag, "number"],
      ]}
    />
  );
}

export function Members(): VNode {
  const loaded = useLoad(loadMembers, [], { everyMs: REFRESH_MS, isFixed: true });
  return (
    <Data of={loaded}>
      {(view) => {
        const rows = rowsOf(view);
        return (
          <>
            <Summary view={view} rows={rows} />
            <Card title="Members" side={<small>Traffic of the last 5 minutes</small>}>
              <MemberRows view={view} rows={rows} />
            </Card>
          </>
        );
      }}
    </Data>
  );
}
