// The cluster: members, storage, actors and alerts.
import type { VNode } from "preact";
import { type Api, get } from "../api";
import { bytes, count, NONE, precise, words } from "../format";
import { useLoad } from "../load";
import { Badge, Card, Data, Facts, Heading, Notes, Rows, Stats, Time } from "../ui/basics";

export function Alerts(): VNode {
  const loaded = useLoad(() => get("/v1/alerts"), [], { everyMs: 15_000, isFixed: true });
  return (
    <Card title="Alerts">
      <Data of={loaded}>
        {({ alerts }) => (
          <Rows
            name="Alerts"
            rows={alerts}
            empty="No alert."
            columns={[
              [
                "Alert",
                (it) => (
                  <>
                    {words(it.name)} {it.subject}
                    <br />
                    <small>{it.summary}</small>
                    {it.page && (
                      <p>
                        <Badge word="critical" text="page" /> {it.action}
                      </p>
                    )}
                  </>
                ),
              ],
              ["Severity", (it) => <Badge word={it.silenced_by ? "silenced" : it.severity} />],
              ["Since", (it) => <Time at={it.since} />],
            ]}
          />
        )}
      </Data>
    </Card>
  );
}

const flatten = (actor: Api["Actor"], above = ""): Api["Actor"][] =>
  actor.children.flatMap((child) => [
    { ...child, name: above + child.name },
    ...flatten(child, `${above}${child.name} / `),
  ]);

function Members(): VNode {
  const loaded = useLoad(() => get("/v1/admin/members"), [], { everyMs: 5_000 });
  return (
    <Card title="Members">
      <Data of={loaded}>
        {({ peers, members, leader, node_id }) => (
          <Rows
            name="Members"
            rows={peers.map((peer) => ({ ...peer, ...members.find((it) => it.node_id === peer.member.node_id) }))}
            columns={[
              ["Node", ({ member }) => `${member.node_id}${member.node_id === node_id ? " (this one)" : ""}`],
              [
                "Role",
                ({ member }) => (
                  <Badge word={member.node_id === leader ? "leader" : member.voter ? "voter" : "learner"} />
                ),
              ],
              ["Region", ({ member }) => member.attributes.region || NONE],
              ["Zone", ({ member }) => member.attributes.zone || NONE],
              ["Address", ({ member }) => member.attributes.http_address],
              ["Log behind", (it) => count(it.lag), "number"],
              [
                "Windows behind",
                (it) => (it.windows_lag_ms == null ? NONE : `${count(it.windows_lag_ms)} ms`),
                "number",
              ],
              ["Last heard", (it) => (it.heard_ms == null ? NONE : `${count(it.heard_ms)} ms`), "number"],
            ]}
          />
        )}
      </Data>
    </Card>
  );
}

export function ClusterPage(): VNode {
  const status = useLoad(() => get("/v1/status"), [], { everyMs: 5_000 });
  return (
    <>
      <Heading
        title="Cluster"
        about={
          status.value && `As node ${status.value.cluster?.node_id ?? ""} sees it. Verdict ${status.value.version}.`
        }
      />
      <Data of={status}>
        {({ revision, cluster, runtime: { journal, readiness, warnings, publisher, tree, log, flows } }) => (
          <>
            <Notes
              tone="bad"
              notes={[
                ...readiness.details,
                ...publisher.faults.map((it) => `${it.object.kind}/${it.object.name}: ${it.fault.message}`),
              ]}
            />
            <Notes tone="warn" notes={warnings} />
            <Notes
              tone="warn"
              notes={Object.entries(flows).flatMap(([flow, { decisions, degraded_by_cause }]) =>
                Object.entries(degraded_by_cause ?? {}).map(
                  ([cause, degraded]) =>
                    `${flow}: ${count(degraded)} of ${count(decisions)} decisions in the last hour were degraded by ${cause}.`,
                ),
              )}
            />
            <Stats
              items={[
                ["Leader", cluster?.leader == null ? "none" : `node ${cluster.leader}`, `term ${count(cluster?.term)}`],
                ["Revision", count(revision), `cluster version ${count(cluster?.version)}`],
                ["Records on this node", count(journal.records), bytes(journal.bytes)],
                ["Readiness", readiness.ready ? "ready" : "not ready"],
              ]}
            />
            <Members />
            <div class="columns">
              <div class="stack">
                <Alerts />
                <Card title="Storage of this node">
                  <Facts
                    items={[
                      ["journal", `${bytes(journal.bytes)} in ${count(journal.segments)} segments`],
                      [
                        "retention",
                        `${count(journal.retention_days)} days, of which ${precise(journal.days_held)} fit on the disk`,
                      ],
                      [
                        "second copy",
                        journal.copy?.holder == null
                          ? "none"
                          : `on node ${journal.copy.holder}, ${count(journal.copy.lag_ms)} ms behind`,
                      ],
                      ["series of windows", count(journal.window_series)],
                      ["log", bytes(log.log_bytes)],
                      ["failure", journal.failed ?? log.failed],
                    ]}
                  />
                </Card>
              </div>
              <Card title="Actors of this node">
                <Rows
                  name="Actors"
                  rows={tree ? flatten(tree).sort((left, right) => right.restarts - left.restarts) : []}
                  columns={[
                    [
                      "Actor",
                      (it) => (
                        <>
                          {it.name} <small>{it.last_panic}</small>
                        </>
                      ),
                    ],
                    ["State", (it) => <Badge word={it.state} />],
                    ["Restarts", (it) => it.restarts, "number"],
                    ["Queue", (it) => count(it.queue_depth), "number"],
                  ]}
                />
              </Card>
            </div>
          </>
        )}
      </Data>
    </>
  );
}
