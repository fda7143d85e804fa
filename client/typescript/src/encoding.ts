/** Encodes the arguments of a call twice: as JSON for rules and approvers, and as a digest of what JSON loses. */

import { randomUUID } from "node:crypto";
import { types } from "node:util";

import { builtInClass, digest } from "./digest.js";

/**
 * What to do with parameters that cannot be encoded, such as a connection. A call that has one never runs on an approval.
 *
 * A name is that of a member of the first parameter, or a position: `$0`, `$1` and so on.
 */
export interface EncodingOptions {
  /** The parameters to leave out: rules do not see them, and an approval does not bind them. */
  readonly exclude?: readonly string[] | undefined;
  /** The functions whose results stand for parameters. */
  readonly encode?: Readonly<Record<string, (value: never) => unknown>> | undefined;
}

/** All parameters of a call to a function. */
export class ParameterList {
  constructor(readonly values: readonly unknown[]) {}
}

type Parameter = readonly [name: string, value: unknown];

const FIRST = "$0";
const RENDERED_VALUES_MAX = 1_000_000;
const RENDERED_BYTES_MAX = 65_536;
const LONE_SURROGATE = /\p{Surrogate}/u;

/** The arguments of a call, as they were at one moment. */
export class EncodedArguments {
  readonly #rendered: unknown;
  /** Absent if the arguments are plain JSON, or incomplete. */
  readonly #digest: string | undefined;
  /** The digest of each parameter, or its text if all are plain JSON. */
  readonly #identities: readonly (readonly [name: string, identity: string | undefined])[];

  constructor(given: unknown, options: EncodingOptions) {
    if (typeof options.exclude === "string") throw new TypeError("`exclude` takes a list of names");

    const values = given instanceof ParameterList ? given.values : [given];
    const positional = select(values.map((value, position) => [`$${String(position)}`, value]), options);
    const first = positional.find(([name]) => name === FIRST);
    const others = positional.filter((parameter) => parameter !== first);
    const members = first && hasNames(first[1]) ? select(Object.entries(first[1]), options) : undefined;
    const parameters = members ? [...members, ...others] : positional;

    // Tool maps read the members of the first parameter, however many follow it.
    const shown = members ? Object.fromEntries(members.map(([name, value]) => [name, render(value)])) : render(first?.[1]);
    const shownOthers = Object.fromEntries(others.map(([name, value]) => [name, renderOther(value)]));
    if (others.length > 0) this.#rendered = { ...(isRecord(shown) ? shown : { [FIRST]: shown }), ...shownOthers };
    else this.#rendered = given instanceof ParameterList || !first ? (shown ?? {}) : shown;

    // `ask` without arguments says that they are unknown.
    const isPlain = given === undefined || (others.length === 0 && parameters.every(([, value]) => isPlainJson(value)));
    this.#identities = parameters.map(([name, value]) => [name, isPlain ? JSON.stringify([value]) : digest(value)]);

    // A function's `null` is rendered as `{}`.
    const isExact = isPlain && !(given instanceof ParameterList && values[0] === null);
    const identities = this.#identities.map((identity) => JSON.stringify(identity)).sort();
    this.#digest = isExact || this.incomplete.length > 0 ? undefined : digest([values.length, members?.length, identities]);
  }

  /** The parameters that cannot be encoded. */
  get incomplete(): string[] {
    return this.#identities.filter(([, identity]) => identity === undefined).map(([name]) => name);
  }

  /** Returns the members of an authorization request. */
  members(): object {
    return { arguments: this.#rendered, arguments_digest: this.#digest, ...(this.incomplete.length > 0 && { arguments_incomplete: true }) };
  }

  /** Returns arguments that hold their own digest. Incomplete ones get one that no other call has. */
  forOlderRelay(): object {
    const named = isRecord(this.#rendered) ? this.#rendered : { [FIRST]: this.#rendered };
    return { ...named, $digest: this.#digest ?? randomUUID() };
  }

  /** Returns the parameters that have another value in `later`. */
  changedIn(later: EncodedArguments): string[] {
    const missingIn = (one: EncodedArguments, other: EncodedArguments): string[] => {
      const known = new Set(other.#identities.map((identity) => JSON.stringify(identity)));
      return one.#identities.filter((identity) => !known.has(JSON.stringify(identity))).map(([name]) => name);
    };
    return [...new Set([...missingIn(this, later), ...missingIn(later, this)])];
  }
}

function select(parameters: Parameter[], { exclude = [], encode = {} }: EncodingOptions): Parameter[] {
  return parameters
    .filter(([name]) => !exclude.includes(name))
    .map(([name, value]) => [name, Object.hasOwn(encode, name) ? encode[name]?.(value as never) : value]);
}

/** Returns whether a value is an object that `Object.entries` lists completely. */
function hasNames(value: unknown): value is object {
  if (!isRecord(value) || builtInClass(value) !== "Object" || typeof value["toJSON"] === "function") return false;
  return Reflect.ownKeys(value).every((key) => isPlainProperty(value, key));
}

function isPlainProperty(value: object, key: string | symbol): boolean {
  const property = Object.getOwnPropertyDescriptor(value, key);
  return isPlainJson(key) && property?.enumerable === true && "value" in property;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns whether the relay gets exactly this value from its JSON. */
function isPlainJson(value: unknown, ancestors: readonly unknown[] = []): boolean {
  if (typeof value === "string") return !LONE_SURROGATE.test(value);
  if (typeof value === "number") return Number.isFinite(value) && !Object.is(value, -0);
  if (typeof value !== "object" || value === null) return value === null || typeof value === "boolean";
  if (ancestors.includes(value) || !(isPlainArray(value) || hasNames(value))) return false;

  const within = [...ancestors, value];
  return Object.values(value).every((item) => isPlainJson(item, within));
}

function isPlainArray(value: object): boolean {
  if (!Array.isArray(value) || builtInClass(value) !== "Array") return false;
  const keys = Reflect.ownKeys(value);
  return keys.length === value.length + 1 && keys.slice(0, -1).every((key, index) => key === String(index) && isPlainProperty(value, key));
}

/** A later parameter that cannot be encoded is often a client or a request, whose members hold secrets. */
function renderOther(value: unknown): unknown {
  return digest(value) === undefined ? label(value) : render(value);
}

/** Returns a copy of a value as JSON can hold it. */
function render(value: unknown): unknown {
  const ancestors: { readonly given: unknown; readonly rendered: unknown }[] = [];
  // An instance with a cycle in it is shown once: the parts of a connection refer to each other in many ways.
  const opaque = new Set<unknown>();
  let count = 0;

  function replace(this: unknown, _: string, given: unknown): unknown {
    count += 1;
    if (count > RENDERED_VALUES_MAX) throw new RangeError(`an argument has more than ${String(RENDERED_VALUES_MAX)} values`);
    if (typeof given === "bigint" || (typeof given === "number" && !Number.isFinite(given))) return String(given);
    if (typeof given !== "object" || given === null) return given;

    while (ancestors.length > 0 && ancestors.at(-1)?.rendered !== this) ancestors.pop();
    if (ancestors.some((ancestor) => ancestor.given === given)) {
      ancestors.filter((ancestor) => builtInClass(ancestor.given as object) === undefined).forEach((ancestor) => opaque.add(ancestor.given));
      return "[cycle]";
    }
    if (opaque.has(given)) return label(given);

    const rendered = convert(given);
    ancestors.push({ given, rendered });
    return rendered;
  }

  const [copy] = Object.values(JSON.parse(JSON.stringify({ value }, replace)) as Record<string, unknown>);
  return copy;
}

/** `JSON.stringify` makes `{}` of each of these. */
function convert(value: object): unknown {
  if (types.isSet(value)) return [...value];
  if (types.isRegExp(value) || value instanceof URLSearchParams) return value.toString();
  if (types.isArrayBuffer(value)) return value.byteLength > RENDERED_BYTES_MAX ? label(value) : Buffer.from(value).toString("base64");
  if (!types.isMap(value)) return value;

  const keys = [...value.keys()];
  const hasDistinctNames = keys.every((key) => Object(key) !== key) && new Set(keys.map(String)).size === keys.length;
  return hasDistinctNames ? Object.fromEntries(value as Map<string, unknown>) : [...value];
}

function label(value: unknown): string {
  return `[${(value as { constructor?: { name?: string } }).constructor?.name ?? "Object"}]`;
}
