// Models: their versions, cards, lineage, performance and drift, and the learning jobs.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Api, get, may, object, objects, post } from "../api";
import { bytes, count, latency, moment, NONE, percent, plural, precise, sum, words } from "../format";
import { useLoad } from "../load";
import type { Flag } from "../objects";
import { go, here, link, route } from "../router";
import { tar } from "../tar";
import { ChangeForm, Opens } from "../ui/action";
import {
  Badge,
  Card,
  Data,
  Facts,
  FilePicker,
  Gaps,
  Heading,
  Input,
  Notes,
  Rows,
  Select,
  Stats,
  Time,
} from "../ui/basics";
import { Lines, type Series } from "../ui/charts";
import { capital } from "../wording";
import { DataQuality, DriftByColumn, InputState, NewestInputs } from "./inputs";
import { JobVerbs, Registry, Retrain } from "./registry";

type Model = Api["ModelObject"];
/** The entries of a manifest's metrics that describe the training, and measure nothing. */
const RECIPE_KEY = /^recipe\.|_ms$/;
const METRIC_NAMES: Record<string, string> = {
  n: "rows tested",
  auc: "AUC",
  macro_f1: "macro F1",
  brier: "Brier score",
  ece: "calibration error",
};

function Upload({ close }: { close: () => void }): VNode {
  const [files, setFiles] = useState<File[]>([]);
  const [name, setName] = useState("");
  const staged = useLoad(async () => (files.length ? post("/v1/models", tar(files)) : null), [files], {
    isFixed: true,
  });
  return (
    <>
      <FilePicker label="A folder from verdict train or verdict model import" isFolder onPick={setFiles} />
      <Data of={staged}>
        {(body) => {
          if (!body)
            return (
              <div>
                <button onClick={close}>Cancel</button>
              </div>
            );
          const chosen = name || `${body.manifest.name}-${body.content_hash.slice(0, 6)}`;
          return (
            <ChangeForm
              verb="Add the model"
              route="/v1/changes"
              body={{ changes: [{ kind: "model", name: chosen, op: "put", expected_revision: 0, body }] }}
              words={["model", "push", "DIR", "--name", chosen]}
              isShown
              close={close}
            >
              <Input label="Name" value={name} placeholder={chosen} onChange={setName} />
              <p>The model decides nothing until a flow, a flag or an alias names it.</p>
            </ChangeForm>
          );
        }}
      </Data>
    </>
  );
}

function Jobs(): VNode {
  const list = useLoad(() => get("/v1/learning/jobs"), []);
  const starts = may("releaser") && list.value?.models.map(({ model }) => <Retrain key={model} model={model} />);
  return (
    <Card title="Learning jobs" side={starts}>
      <Data of={list}>
        {({ jobs }) => (
          <Rows
            name="Learning jobs"
            rows={jobs}
            keyOf={(job) => job.id}
            empty="No job has run."
            columns={[
              ["Job", (job) => <a href={link(["models", job.model])}>{job.id}</a>],
              ["Started", (job) => <Time at={job.started_at} />],
              ["Phase", (job) => <Badge word={job.phase} />],
              [
                "Reason",
                (job) => (
                  <div class="row">
                    {job.reason}
                    <JobVerbs job={job} />
                  </div>
                ),
              ],
            ]}
          />
        )}
      </Data>
    </Card>
  );
}

/** The stages of a flow that select models. */
interface Scoring {
  models?: Record<string, { model: unknown }>;
  classify?: { model?: unknown } | null;
}
interface Selectors {
  aliases: { name: string; body: { model: string } }[];
  flags: { name: string; body: Flag }[];
  flows: { name: string; body: Scoring }[];
}

async function loadSelectors(): Promise<Selectors> {
  const [aliases, flags, flows] = await Promise.all([
    objects<{ model: string }>("alias"),
    objects<Flag>("flag"),
    objects<Scoring>("flow"),
  ]);
  return { aliases, flags, flows };
}

/** Returns the flows that call a model. A flow is marked if only a flag's other variants or shadows have the model. */
function flowsOf(model: string, { aliases, flags, flows }: Selectors): string[] {
  const names: unknown[] = [model, ...aliases.filter(({ body }) => body.model === model).map(({ name }) => name)];
  const hasName = (value: unknown): boolean =>
    value instanceof Object ? Object.values(value).some(hasName) : names.includes(value);
  const flagOf = (choice: unknown): Flag | undefined =>
    choice instanceof Object && "flag" in choice ? flags.find(({ name }) => name === choice.flag)?.body : undefined;
  const servesByDefault = (choice: unknown): boolean => {
    const flag = flagOf(choice);
    const chosen = flag ? flag.variants[flag.defaultVariant ?? ""] : choice;
    return names.includes(chosen instanceof Object && "model" in chosen ? chosen.model : chosen);
  };

  return flows.flatMap(({ name, body: { models = {}, classify } }) => {
    const choices = [...Object.values(models), classify].map((stage) => stage?.model);
    if (choices.some(servesByDefault)) return name;
    return choices.some((choice) => hasName(flagOf(choice)?.variants ?? choice)) ? `${name} (not by default)` : [];
  });
}

export function ModelsPage(): VNode {
  const all = useLoad(() => Promise.all([objects<Model>("model"), loadSelectors()]), []);
  return (
    <>
      <Heading title="Models">
        {may("editor") && (
          <Opens title="Upload a model" look="primary">
            {(close) => <Upload close={close} />}
          </Opens>
        )}
      </Heading>
      <Card>
        <Data of={all}>
          {([models, selectors]) => (
            <Rows
              name="Models"
              rows={models}
              empty="No model yet. Make one with verdict train, and upload it."
              columns={[
                [
                  "Model",
                  ({ name }) => (
                    <>
                      <a href={link(["models", name])}>{name}</a>{" "}
                      {selectors.aliases
                        .filter((it) => it.body.model === name)
                        .map((it) => (
                          <Badge key={it.name} word="running" text={`alias ${it.name}`} />
                        ))}
                    </>
                  ),
                ],
                ["Version", ({ body }) => body.manifest.version],
                ["Serves in", ({ name }) => flowsOf(name, selectors).join(", ") || "no flow"],
                ["Task", ({ body }) => body.manifest.task],
                ["Network", ({ body }) => words(body.manifest.network)],
                ["AUC at training", ({ body }) => precise(body.manifest.metrics.auc), "number"],
                ["Size", ({ body }) => bytes(sum(body.files.map((it) => it.size))), "number"],
              ]}
            />
          )}
        </Data>
      </Card>
      <Jobs />
    </>
  );
}

const ALL_KEPT = "90d";
/** A reader who chose all that nodes keep has asked for no start. */
const LATE_START = /^the report begins later than you asked, because /i;
const SPANS: [string, string][] = [
  ["1h", "Last hour"],
  ["6h", "Last 6 hours"],
  ["24h", "Last 24 hours"],
  ["48h", "Last 48 hours"],
  [ALL_KEPT, "All that nodes keep"],
];

/** Returns the tile of a model's quality. A classifier has its accuracy with a range, or none. */
function qualityTile({ accuracy, realised }: Api["ModelMonitoring"]): [string, string, string] {
  if (!accuracy) {
    const labels = plural(realised?.n ?? 0, "label");
    const detail = `${labels}, also of earlier calls. Declined fraud has none, which lowers it`;
    return ["Quality (AUC; 0.5 is chance)", precise(realised?.auc), detail];
  }

  const { range, labels } = accuracy;
  if (!range) {
    const advice = "Resolve the audits and the other cases of the flow's queue with a code";
    return ["Accuracy", "unknown", `${plural(labels, "label")}, but no random sample. ${advice}`];
  }
  const detail = `${percent(range.low)} to ${percent(range.high)}, from ${plural(range.labels, "label")}`;
  return ["Accuracy", percent(range.value), detail];
}

function performanceSeries({ accuracy, windows }: Api["ModelMonitoring"]): Series[] {
  const meanScore = { name: "mean score", colour: "edge", values: windows.map((it) => it.scores?.mean) };
  if (accuracy) {
    const values = windows.map((it) => it.accuracy?.range?.value);
    return [{ name: "accuracy", colour: "first", values }, meanScore];
  }
  return [
    { name: "AUC", colour: "first", values: windows.map((it) => it.realised?.auc) },
    { name: "average precision", colour: "second", values: windows.map((it) => it.realised?.average_precision) },
    meanScore,
  ];
}

function Monitoring({ name }: { name: string }): VNode {
  const { last = ALL_KEPT } = route.value.query;
  const loaded = useLoad(() => get("/v1/models/{name}/monitoring", { name, last }), [name, last], {
    everyMs: 30_000,
    isFixed: true,
  });
  return (
    <Data of={loaded}>
      {(found) => (
        <>
          <Gaps of={found} />
          <Notes
            notes={last === ALL_KEPT ? found.notes.map((note) => capital(note.replace(LATE_START, ""))) : found.notes}
          />
          <Stats
            items={[
              ["Calls", count(found.requests), `${count(found.errors)} errors`],
              ["Latency, p99", latency(found.latency_us?.p99)],
              qualityTile(found),
              ["Inputs now", <InputState of={found} />],
            ]}
          />
          <NewestInputs of={found} />
          <DataQuality of={found} />
          <div class="columns">
            <Card title="Performance over time">
              <Lines
                name="Performance over time"
                labels={found.windows.map((it) => moment(it.from, "minute"))}
                series={performanceSeries(found)}
              />
            </Card>
            <DriftByColumn of={found} />
          </div>
        </>
      )}
    </Data>
  );
}

export function ModelPage({ name }: { name: string }): VNode {
  const model = useLoad(async () => {
    const alias = (await objects<{ model: string }>("alias")).find((alias) => alias.name === name);
    return object<Model>("model", alias?.body.model ?? name);
  }, [name]);
  const lineage = useLoad(() => get("/v1/lineage/{key}", { key: name }), [name]);
  return (
    <>
      <Heading title={name} about="Model">
        <Select
          label="Period"
          value={route.value.query.last ?? ALL_KEPT}
          options={SPANS}
          onChange={(last) => go(here({ last }))}
        />
        <a class="button" href={link(["history"], { kind: "model", name })}>
          Change history
        </a>
      </Heading>
      <Data of={model}>
        {({ name: target, body: { manifest, content_hash, owner, purpose } }) => (
          <>
            <Registry name={name} />
            <Monitoring key={content_hash} name={target} />
            <div class="columns">
              <Card title="About the model">
                <Facts
                  items={[
                    ["version", manifest.version],
                    ["task", `${manifest.task} by ${words(manifest.network)}`],
                    ["labels", manifest.labels.join(", ")],
                    ["columns", manifest.columns.map((it) => it.name).join(", ")],
                    ["owner", owner],
                    ["purpose", purpose],
                    ["licence", manifest.licence],
                    ...Object.entries(manifest.metrics)
                      .filter(([metric]) => !RECIPE_KEY.test(metric))
                      .map(([metric, value]): [string, string] => [
                        `${METRIC_NAMES[metric] ?? words(metric)} at training`,
                        precise(value),
                      ]),
                    ["content", <code>{content_hash.slice(0, 16)}</code>],
                  ]}
                />
              </Card>
              <div class="stack">
                <Card title="Lineage">
                  <Data of={lineage}>
                    {({ versions, notes }) => (
                      <>
                        <Rows
                          name="Lineage"
                          rows={versions}
                          columns={[
                            ["Version", (it) => `${it.name}@${it.version}`],
                            ["Made by", (it) => it.job ?? it.author ?? NONE],
                            ["Approved by", (it) => it.approver ?? NONE],
                            ["Data", (it) => <code>{it.data_hash?.slice(0, 12) ?? NONE}</code>],
                          ]}
                        />
                        <Notes notes={notes} />
                      </>
                    )}
                  </Data>
                </Card>
              </div>
            </div>
          </>
        )}
      </Data>
    </>
  );
}
