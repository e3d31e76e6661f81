/**
 * The declaration of a route. Dispatch, the permission check, the preflight, validation and the OpenAPI document all read it.
 * `../table.ts` lists the families of routes. The paths of streams are not routes; they have a faster path of their own.
 */

import type { TSchema } from "@sinclair/typebox";
import type { MaybePromise } from "../../../../lib/async/maybe-promise.ts";
import type { Act } from "../../../../services/audit/acts.ts";
import type { Traffic } from "../../../../services/auth/account.ts";
import type { ListenerKind } from "../../../../services/ownership/router.ts";
import type { Rejection } from "../../../../wire/error-table.ts";
import type { Document } from "../../../../wire/schemas/parts.ts";
import type { Check, Rule } from "../../access/permissions.ts";
import type { ProtocolContext } from "../../pipeline/context.ts";
import type { Exchange } from "../../server/exchange.ts";
import type { Call } from "./call.ts";
import type { BodySpec, Failure, ParameterSpec, ResponseSpec } from "./operation-spec.ts";
import type { PathParameter, QuerySpec } from "./parameters.ts";

/** In the order of an `Allow` header. A `GET` route also serves `HEAD`. */
export const METHODS = ["GET", "PUT", "PATCH", "POST", "DELETE"] as const;

type PathParameters = Readonly<Record<string, PathParameter<unknown>>>;
export type Responses = Readonly<Record<number, ResponseSpec | Failure>>;

/** What the routes of one feature share. */
export interface FamilyOptions<Parameters extends PathParameters = PathParameters> {
  readonly listeners: readonly ListenerKind[];
  /** The heading in the API explorer. @default that of the listener's protocol */
  readonly tag?: string;
  /** Leaves the routes out of the OpenAPI document. */
  readonly isInternal?: boolean;
  /** Every `{parameter}` that occurs in the routes' paths. */
  readonly parameters: Parameters;
  /** @default 16 KiB */
  readonly bodyBytesMax?: number;
  /** If true, an empty body stands for `{}`. */
  readonly isBodyOptional?: boolean;
  /**
   * Returns the path to compare with the routes' paths, and the `root` in front of it, or null if the request is not for this family.
   * `context` is null if only the path counts, as in a preflight. @default the whole path
   */
  readonly locate?: (exchange: Exchange, context: ProtocolContext | null) => { readonly path: string; readonly root?: string } | null;
  /** The 404 and the `Allow` header for a path that `locate` accepts and no route has. @default it is treated like a stream's name */
  readonly unknownPath?: { readonly message: string; readonly allow: string };
  /** If true, a request with `Authorization` is forwarded to the owner, because the client would drop that header in a redirect. */
  readonly forwardsTokens?: boolean;
  /** The error code of a 503 in the Pico protocol. @default unavailable */
  readonly unavailableCode?: string;
  /** @default the format of the listener's protocol */
  readonly errors?: ErrorFormat;
}

export interface ErrorFormat {
  readonly schema: TSchema;
  /** Returns the status and the document of an error. */
  render(rejection: Rejection): { readonly status: number; readonly document: object };
  example(failure: Failure): object;
}

export interface RouteFamily extends FamilyOptions {
  readonly routes: readonly Route[];
}

export interface JsonBody<Schema extends TSchema> {
  readonly description: string;
  readonly schema: Schema;
  /** Also shown to a client whose body is not a JSON object. */
  readonly example: object;
}

/** Declared as a method, so that a route with its own parameters is still a `Route`. */
type AuditMark<AnyCall> = { actOf(call: AnyCall): MaybePromise<Act> }["actOf"] | "handler" | "none";

export interface Route<
  Params = never,
  Query extends QuerySpec = QuerySpec,
  Body extends TSchema = TSchema,
  R extends Responses = Responses,
> {
  readonly method: (typeof METHODS)[number];
  readonly path: string;
  readonly permission: Rule;
  /** What some of its requests need besides, by a name for them. The handler enforces it, and the dashboard learns of it from here. */
  readonly variants?: Readonly<Record<string, Check>>;
  /**
   * Whether it can delete or repeat data. It then refuses a parameter or a body that it does not declare, and the schema of its body must
   * forbid other members. @default true for DELETE and PATCH
   */
  readonly isDestructive?: boolean;
  /**
   * Whether a client may send the request again without knowing if it has taken effect. Such an outcome then gets 504 instead of 500
   * (`repeats.ts`). @default true except for POST
   */
  readonly isRepeatable?: boolean | ((exchange: Exchange) => boolean);
  /** Whether the request may wait for an event before it responds. Only a route other than a GET needs to say so. */
  readonly isPoll?: boolean;
  /**
   * Returns the act for the audit log, which gets it once the handler has succeeded. `handler` means that only some requests are acts, and
   * that the handler passes those to `Call.audit`. `none` is for the everyday work of clients. A destructive route must have one of these.
   */
  readonly audit?: AuditMark<Call<Params, NoInfer<Query>, NoInfer<Body>>>;
  /** Whether the request's body counts as appended by its token, or the response's as read. @default "other" */
  readonly traffic?: Traffic;
  /** A request for which this is false needs the permission too, but gets the error for a reserved name. */
  readonly when?: (exchange: Exchange) => boolean;
  /** Returns the stream whose owner serves the request. Other nodes redirect or forward it. @default any node serves it */
  owner?(call: Call<Params, QuerySpec, TSchema>): string;
  /** A few words, without a full stop. */
  readonly summary: string;
  readonly description: string;
  readonly query?: Query;
  /** For the OpenAPI document only. */
  readonly headers?: readonly ParameterSpec[];
  /** The handler of a body that is not JSON reads it from the exchange. */
  readonly body?: JsonBody<Body> | BodySpec;
  /**
   * By status. Every route also has the protocol's 401, 403, 500 and 503. Unless it is open, it has the 429 of a token's limits, and if it
   * is repeatable, a 504.
   */
  readonly responses: R;
  /** Returns the document of its 200 (or else of its 201), nothing for a 204, or a response that it has built. */
  handle(call: Call<Params, NoInfer<Query>, NoInfer<Body>>): MaybePromise<Result<NoInfer<R>>>;
}

export function isDestructive({ method, isDestructive: isDeclared }: Pick<Route, "method" | "isDestructive">): boolean {
  return isDeclared ?? (method === "DELETE" || method === "PATCH");
}

type DocumentOf<Spec> = Spec extends { readonly schema: infer Schema extends TSchema } ? Document<Schema> : never;
// biome-ignore lint/suspicious/noConfusingVoidType: a handler for a 204 returns what its service returns, which is void
type Result<R extends Responses> = Response | DocumentOf<R[200]> | DocumentOf<R[201]> | (204 extends keyof R ? void : never);

type NamesIn<Path> = Path extends `${string}{${infer Name}}${infer Rest}` ? Name | NamesIn<Rest> : never;
type ParamsOf<Path, Parameters extends PathParameters> = { readonly [Name in NamesIn<Path>]: ReturnType<Parameters[Name]["parse"]> };

/** Returns the function that declares the routes of a family. It infers the types of a handler's parameters, query, body and result. */
export function routeOf<Parameters extends PathParameters>(_family: FamilyOptions<Parameters>) {
  return <Path extends string, Query extends QuerySpec, Body extends TSchema, R extends Responses>(
    route: Route<ParamsOf<Path, Parameters>, Query, Body, R> & { readonly path: Path },
  ): Route => route as unknown as Route;
}
