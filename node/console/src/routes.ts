// The types of each route's parameters, body and response. They follow from the generated description of the API.
import type { paths } from "./schema";

export type Method = "get" | "post" | "delete";

/** The paths that have a method. */
export type Path<M extends Method> = { [P in keyof paths]: paths[P][M] extends object ? P : never }[keyof paths];

type Operation<M extends Method, P extends keyof paths> = NonNullable<paths[P][M]>;
type Part<T> = [NonNullable<T>] extends [never] ? unknown : NonNullable<T>;
/** A call leaves out an optional parameter that is `null`. */
type Nullable<T> = { [Name in keyof T]: undefined extends T[Name] ? T[Name] | null : T[Name] };
type Merged<T> = T extends { path?: infer InPath; query?: infer InQuery }
  ? Nullable<Part<InPath> & Part<InQuery>>
  : never;

/** The parameters of the path and of the query, in one object. */
export type Parameters<M extends Method, P extends keyof paths> = Merged<Operation<M, P>["parameters"]>;

type Content<T> = T extends { content: { "application/json": infer Json } }
  ? Json
  : T extends { content: object }
    ? Blob
    : undefined;
export type Body<P extends keyof paths> = Content<Operation<"post", P>["requestBody"]>;

type Success<T> = T[keyof T & (200 | 201 | 202)];
export type Result<M extends Method, P extends keyof paths> = Content<Success<Operation<M, P>["responses"]>>;

type Argument<T> = [keyof T] extends [never]
  ? [parameters?: never]
  : Partial<T> extends T
    ? [parameters?: T]
    : [parameters: T];
export type OnlyParameters<M extends Method, P extends keyof paths> = Argument<Parameters<M, P>>;
export type BodyAndParameters<P extends keyof paths> = [body: Body<P>, ...OnlyParameters<"post", P>];
