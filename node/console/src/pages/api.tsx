// The reference of the API, from the node's OpenAPI document, with a form that sends a request.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { get, parse, ROOT, send, withQuery } from "../api";
import { command, pretty } from "../format";
import { useLoad } from "../load";
import { here, route } from "../router";
import { Form } from "../ui/action";
import { Area, Badge, Card, Data, Heading, Input, Rows } from "../ui/basics";

interface Schema {
  $ref?: string;
  description?: string;
  type?: string | string[];
  const?: unknown;
  properties?: Record<string, Schema>;
  required?: string[];
  items?: Schema;
  anyOf?: Schema[];
  oneOf?: Schema[];
}
interface Body {
  description?: string;
  content?: Record<string, { schema?: Schema }>;
}
interface Parameter {
  name?: string;
  in: string;
  required?: boolean;
  description?: string;
}
interface Operation {
  operationId: string;
  summary: string;
  description?: string;
  parameters?: Parameter[];
  requestBody?: Body;
  responses: Record<string, Body>;
}
interface Document {
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, Schema> };
}
type Route = Operation & { method: string; path: string };

const SHOWN_CHARS_MAX = 20_000;
const jsonOf = (body?: Body): Schema | undefined => body?.content?.["application/json"]?.schema;

function resolve(document: Document, schema: Schema = {}): Schema {
  const next = schema.$ref
    ? document.components.schemas[schema.$ref.split("/").at(-1) ?? ""]
    : schema.properties
      ? undefined
      : (schema.anyOf ?? schema.oneOf)?.[0];
  return next ? resolve(document, next) : schema;
}

function typeOf(schema: Schema): string {
  if (schema.items) return `list of ${typeOf(schema.items)}`;
  return (
    schema.$ref?.split("/").at(-1) ??
    (schema.anyOf ?? schema.oneOf)?.map(typeOf).join(" or ") ??
    [schema.type ?? "any"].flat().join(" or ")
  );
}

function example(document: Document, schema?: Schema): unknown {
  const { type, properties = {}, required = [], const: fixed } = resolve(document, schema);
  const simple: Record<string, unknown> = { string: "", integer: 0, number: 0, boolean: false, array: [] };
  return (
    fixed ??
    simple[String(type)] ??
    Object.fromEntries(required.map((name) => [name, example(document, properties[name])]))
  );
}

function FieldTable({ document, title, schema }: { document: Document; title: string; schema?: Schema }): VNode | null {
  const { properties, required } = resolve(document, schema);
  if (!properties) return null;
  return (
    <Card title={title}>
      <Rows
        name={title}
        rows={Object.entries(properties)}
        columns={[
          [
            "Field",
            ([name]) => (
              <>
                <code>{name}</code>
                {!required?.includes(name) && <small> optional</small>}
              </>
            ),
          ],
          ["Type", ([, it]) => <small>{typeOf(it)}</small>],
          ["Meaning", ([, it]) => it.description],
        ]}
      />
    </Card>
  );
}

function Detail({ document, route }: { document: Document; route: Route }): VNode {
  const [values, setValues] = useState<Record<string, string>>({});
  const [body, setBody] = useState(jsonOf(route.requestBody) && pretty(example(document, jsonOf(route.requestBody))));
  const [result, setResult] = useState("");
  const parameters =
    route.parameters?.filter((it): it is Parameter & { name: string } => !!it.name && it.in !== "header") ?? [];
  const query = Object.fromEntries(
    parameters.filter((it) => it.in === "query").map(({ name }) => [name, values[name]]),
  );
  const address = withQuery(
    route.path
      .slice(1)
      .replace(/{(\w+)}/g, (_, name: string) => encodeURIComponent(values[name] ?? "").replaceAll("%3A", ":")),
    query,
  );
  const [status, success] = Object.entries(route.responses)[0] ?? [];
  const isStream = !!success?.content?.["text/event-stream"] && !values.poll_ms;
  const submit = async (): Promise<void> => {
    if (route.method !== "GET" && !confirm(`Send ${route.method} /${address}? It is a real request with your rights.`))
      return;
    const response = await send(route.method, address, body);
    const text = await response.text();
    const shown =
      /json/.test(response.headers.get("Content-Type") ?? "") &&
      !/ndjson/.test(response.headers.get("Content-Type") ?? "")
        ? pretty(parse(text))
        : text;
    setResult(
      `${response.status}\n${shown.slice(0, SHOWN_CHARS_MAX)}${shown.length > SHOWN_CHARS_MAX ? "\n… cut here" : ""}`,
    );
  };
  const curl = command(
    "curl",
    "-X",
    route.method,
    new URL(address, ROOT).href,
    ...(body ? ["-H", "Content-Type: application/json", "-d", body] : []),
  );
  return (
    <div class="stack">
      <Card title={`${route.method} ${route.path}`}>
        <p>
          {route.summary} {route.description}
        </p>
        <Form verb="Send" onSubmit={submit} disabled={isStream}>
          {parameters.map(({ name, required, description }) => (
            <Input
              key={name}
              label={`${name}: ${description ?? ""}`}
              required={required}
              value={values[name] ?? ""}
              onChange={(value) => setValues({ ...values, [name]: value })}
            />
          ))}
          {body !== undefined && <Area label="Body" value={body} onChange={setBody} />}
          <pre>{curl} -H "X-API-Key: $KEY"</pre>
        </Form>
        {result && <pre role="status">{result}</pre>}
      </Card>
      <FieldTable document={document} title="Request" schema={jsonOf(route.requestBody)} />
      <FieldTable document={document} title={`Response ${status}`} schema={jsonOf(success)} />
    </div>
  );
}

export function ApiPage(): VNode {
  const loaded = useLoad(() => get("/openapi.json") as Promise<unknown> as Promise<Document>, [], { isFixed: true });
  const [filter, setFilter] = useState("");
  return (
    <>
      <Heading title="API" about="The console uses only these routes.">
        <a class="button" href={new URL("openapi.json", ROOT).href}>
          OpenAPI document
        </a>
        <a class="button" href={new URL("ui/licences.txt", ROOT).href}>
          Licences
        </a>
      </Heading>
      <Data of={loaded}>
        {(document) => {
          const routes = Object.entries(document.paths).flatMap(([path, methods]) =>
            Object.entries(methods).map(([method, it]) => ({ ...it, path, method: method.toUpperCase() })),
          );
          const chosen = routes.find((it) => it.operationId === route.value.query.route);
          if (chosen)
            return (
              <>
                <a href="#/api">All routes</a>
                <Detail key={chosen.operationId} document={document} route={chosen} />
              </>
            );
          return (
            <Card>
              <Input label="Filter" type="search" value={filter} onChange={setFilter} />
              <Rows
                name="Routes"
                rows={routes.filter((it) => `${it.path} ${it.summary}`.toLowerCase().includes(filter.toLowerCase()))}
                columns={[
                  ["Method", (it) => <Badge word={it.method === "GET" ? "" : "running"} text={it.method} />],
                  [
                    "Route",
                    (it) => (
                      <>
                        <a href={here({ route: it.operationId })}>{it.path}</a>
                        <br />
                        <small>{it.summary}</small>
                      </>
                    ),
                  ],
                ]}
              />
            </Card>
          );
        }}
      </Data>
    </>
  );
}
