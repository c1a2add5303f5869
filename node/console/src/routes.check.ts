// Wrong calls, which tsc must refuse. The bundle does not include this file.
import { get, post, remove } from "./api";
import type { Change } from "./ui/action";

// @ts-expect-error The path does not exist.
void get("/v1/nothing");
// @ts-expect-error The path has no such method.
void remove("/v1/status");
// @ts-expect-error The parameter of the path is missing.
void get("/v1/drafts/{key}");
// @ts-expect-error The query has no such parameter.
void get("/v1/history", { limt: 5 });
// @ts-expect-error The parameter is a number.
void get("/v1/history", { limit: "5" });
// @ts-expect-error The body lacks a field.
void post("/v1/drafts/{key}/approve", {}, { key: "a" });
// @ts-expect-error The response has no such field.
void get("/v1/session").then((session) => session.drafts_list);
// @ts-expect-error The body belongs to another route.
void ({ route: "/v1/rollback", body: { changes: [] }, words: [] } satisfies Change);
