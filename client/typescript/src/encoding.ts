/**
 * Encodes the arguments of a call twice: as JSON for rules and approvers, and
 * as a digest of what JSON loses.
 */

import { createHash } from "node:crypto";
import { types } from "node:util";

import { builtInClass, digest, isWellFormed, type Limits } from "./digest.js";
import {
  BYTES_MAX,
  DEPTH_MAX,
  measure,
  tooManyBytes,
  toJson,
  tooDeep,
  tooManyValues,
  VALUES_MAX,
  type Part,
} from "./limits.js";
import { label, preview, previewForm } from "./preview.js";

/**
 * What to do with parameters that cannot be encoded, such as a connection. A
 * call that has one never runs on an approval.
 *
 * A name is that of a member of the first parameter, or a position: `$0`, `$1`
 * and so on.
 */
export interface EncodingOptions {
  /**
   * The parameters to leave out: rules do not see them, and an approval does
   * not bind them.
   */
  readonly exclude?: readonly string[] | undefined;
  /** The functions whose results are sent in place of parameters. */
  readonly encode?:
    Readonly<Record<string, (value: never) => unknown>> | undefined;
}

/** All parameters of a call to a function. */
export class ParameterList {
  constructor(readonly values: readonly unknown[]) {}
}

type Parameter = readonly [name: string, value: unknown];

interface EncodedParameter {
  readonly name: string;
  readonly shown: unknown;
  /** Whether `shown` is the whole value. */
  readonly isPlain: boolean;
  /**
   * The text of plain JSON, or else a digest. Absent if the value cannot be
   * encoded.
   */
  readonly identity: string | undefined;
}

const FIRST = "$0";

const RENDERED_BYTES_MAX = 65_536;
/**
 * `rows.map` passes the whole list to each call, so the work for one further
 * parameter is multiplied by its length.
 */
const FURTHER_LIMITS: Limits = { values: 5_000, bytes: 16 * 1024 * 1024 };

/** The arguments of a call, as they were at one moment. */
export class EncodedArguments {
  readonly #rendered: unknown;
  /** Absent if the arguments are plain JSON, or incomplete. */
  readonly #digest: string | undefined;
  readonly #parameters: readonly EncodedParameter[];

  constructor(given: unknown, options: EncodingOptions) {
    if (typeof options.exclude === "string")
      throw new TypeError(
        '`exclude` takes a list of names, such as ["db"], not a string',
      );

    const values = given instanceof ParameterList ? given.values : [given];
    const positional = select(
      values.map((value, position) => [`$${String(position)}`, value]),
      options,
    );
    const first = positional.find(([name]) => name === FIRST);
    const members =
      first && hasNames(first[1])
        ? select(Object.entries(first[1]), options)
        : undefined;
    const leading = (members ?? (first ? [first] : [])).map(encodeLeading);
    const further = positional
      .filter((parameter) => parameter !== first)
      .map(encodeFurther);
    this.#parameters = [...leading, ...further];

    // Tool maps read the members of the first parameter, however many follow
    // it.
    const shown = members ? byName(leading) : leading[0]?.shown;
    if (further.length > 0)
      this.#rendered = {
        ...(isRecord(shown) ? shown : { [FIRST]: shown }),
        ...byName(further),
      };
    else
      this.#rendered =
        given instanceof ParameterList || !first ? (shown ?? {}) : shown;

    // `ask` without arguments says that they are unknown. A function that gets
    // nothing is sent `{}`, and so is one that gets these.
    const isEmpty =
      given instanceof ParameterList &&
      (values[0] === null ||
        (hasNames(values[0]) && Object.keys(values[0]).length === 0));
    const isExact =
      given === undefined ||
      (!isEmpty && this.#parameters.every(({ isPlain }) => isPlain));
    // The relay binds plain JSON itself, unless `$1` or `$digest` replaces a
    // member of that name.
    const identities = this.#parameters
      .map(({ name, isPlain, identity }) =>
        JSON.stringify([
          name,
          isPlain && !name.startsWith("$") ? null : identity,
        ]),
      )
      .sort();
    const whole = JSON.stringify([
      values.length,
      members?.length,
      isEmpty,
      identities,
    ]);
    this.#digest =
      isExact || this.incomplete.length > 0
        ? undefined
        : createHash("sha256").update(whole).digest("hex");
  }

  /** The parameters that cannot be encoded. */
  get incomplete(): string[] {
    return this.#parameters
      .filter(({ identity }) => identity === undefined)
      .map(({ name }) => name);
  }

  /** Returns the parameters as they are sent, for errors that name one. */
  parts(): Part[] {
    return this.#parameters.map(({ name, shown }) => [described(name), shown]);
  }

  /** Returns the members of an authorization request. */
  members(): object {
    return {
      arguments: this.#rendered,
      arguments_digest: this.#digest,
      ...(this.incomplete.length > 0 && { arguments_incomplete: true }),
    };
  }

  /** Returns the parameters that have another value in `later`. */
  changedIn(later: EncodedArguments): string[] {
    const missingIn = (
      one: EncodedArguments,
      other: EncodedArguments,
    ): string[] => {
      const known = new Set(
        other.#parameters.map(({ name, identity }) =>
          JSON.stringify([name, identity]),
        ),
      );
      return one.#parameters
        .filter(
          ({ name, identity }) => !known.has(JSON.stringify([name, identity])),
        )
        .map(({ name }) => name);
    };
    return [...new Set([...missingIn(this, later), ...missingIn(later, this)])];
  }
}

/**
 * Returns a tool's result as JSON, or `undefined` if it has no JSON form, like a
 * function or a bare `bigint`. It never throws: the call has run, so no result
 * may keep its status from being recorded. The relay truncates a large one.
 */
export function encodeResult(result: unknown): string | undefined {
  if (typeof result === "bigint") return undefined;

  let json: string | undefined;
  try {
    json = toJson(result);
  } catch {
    json = renderedJson(result);
  }

  // The relay cannot parse this depth, but it can still search the text.
  return json !== undefined && measure(json).depth >= DEPTH_MAX
    ? JSON.stringify(json)
    : json;
}

/** Returns the readable parts of a value that `toJson` cannot encode. */
function renderedJson(value: unknown): string | undefined {
  try {
    return toJson(render("result", value)[0]);
  } catch {
    return JSON.stringify(label(value));
  }
}

function described(name: string): string {
  return `the argument \`${name}\``;
}

function select(
  parameters: Parameter[],
  { exclude = [], encode = {} }: EncodingOptions,
): Parameter[] {
  return parameters
    .filter(([name]) => !exclude.includes(name))
    .map(([name, value]) => [
      name,
      Object.hasOwn(encode, name) ? encode[name]?.(value as never) : value,
    ]);
}

/** Encodes the first parameter, or one of its members. */
function encodeLeading([name, value]: Parameter): EncodedParameter {
  const [shown, isReadable] = render(name, value);
  const isPlain = isReadable && isPlainJson(value);
  return {
    name,
    shown,
    isPlain,
    identity: isPlain
      ? JSON.stringify([value])
      : isReadable
        ? digest(value)
        : undefined,
  };
}

function encodeFurther([name, value]: Parameter): EncodedParameter {
  const identity = digest(value, FURTHER_LIMITS);
  try {
    // An instance that cannot be encoded is often a client or a request.
    const isOpaque =
      identity === undefined &&
      builtInClass(Object(value) as object) === undefined;
    return {
      name,
      shown: isOpaque ? label(value) : preview(value),
      isPlain: false,
      identity,
    };
  } catch {
    return { name, shown: label(value), isPlain: false, identity: undefined };
  }
}

function byName(
  parameters: readonly EncodedParameter[],
): Record<string, unknown> {
  return Object.fromEntries(parameters.map(({ name, shown }) => [name, shown]));
}

/**
 * Returns whether a value is an object that `Object.entries` lists completely.
 */
function hasNames(value: unknown): value is object {
  if (
    types.isProxy(value) ||
    !isRecord(value) ||
    builtInClass(value) !== "Object"
  )
    return false;
  if (
    typeof Object.getOwnPropertyDescriptor(value, "toJSON")?.value ===
    "function"
  )
    return false;
  return Reflect.ownKeys(value).every((key) => isPlainProperty(value, key));
}

function isPlainProperty(value: object, key: string | symbol): boolean {
  const property = Object.getOwnPropertyDescriptor(value, key);
  return (
    isPlainJson(key) && property?.enumerable === true && "value" in property
  );
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns whether the relay gets exactly this value from its JSON. */
function isPlainJson(
  value: unknown,
  ancestors: readonly unknown[] = [],
): boolean {
  if (typeof value === "string") return isWellFormed(value);
  if (typeof value === "number")
    return Number.isFinite(value) && !Object.is(value, -0);
  if (typeof value !== "object" || value === null)
    return value === null || typeof value === "boolean";
  if (ancestors.includes(value) || !(isPlainArray(value) || hasNames(value)))
    return false;

  const within = [...ancestors, value];
  return Object.values(value).every((item) => isPlainJson(item, within));
}

function isPlainArray(value: object): boolean {
  if (!Array.isArray(value) || builtInClass(value) !== "Array") return false;
  const keys = Reflect.ownKeys(value);
  return (
    keys.length === value.length + 1 &&
    keys
      .slice(0, -1)
      .every(
        (key, index) => key === String(index) && isPlainProperty(value, key),
      )
  );
}

/**
 * Returns a copy of a value as JSON can hold it, and whether all of it could be
 * read. A part that throws is a label.
 */
function render(
  name: string,
  value: unknown,
): [shown: unknown, isReadable: boolean] {
  const ancestors = new Set<unknown>();
  // A value that contains a cycle is shown once: there are too many paths
  // through objects that all refer to each other.
  const cyclic = new Set<unknown>();
  let count = 0;
  let depth = 0;
  let characters = 0;
  let isReadable = true;

  const visit = (holder: object, key: string): unknown => {
    count += 1;
    depth = Math.max(depth, ancestors.size);
    if (count > VALUES_MAX || depth > DEPTH_MAX) return undefined;

    let part: unknown;
    try {
      part = Reflect.get(holder, key);
      if (!ancestors.has(part) && !cyclic.has(part)) return copy(part, key);
    } catch {
      isReadable = false;
      return label(part);
    }
    ancestors.forEach((ancestor) => cyclic.add(ancestor));
    return "[cycle]";
  };

  const copy = (part: unknown, key: string): unknown => {
    const plain = convert(part, key);
    if (typeof plain === "string") characters += plain.length;
    if (typeof plain !== "object" || plain === null) return plain;

    ancestors.add(part);
    try {
      if (Array.isArray(plain))
        return Array.from(
          { length: Math.min(plain.length, VALUES_MAX) },
          (_, index) => visit(plain, String(index)),
        );
      return Object.fromEntries(
        Object.keys(plain).map((member) => [member, visit(plain, member)]),
      );
    } finally {
      ancestors.delete(part);
    }
  };

  const shown = visit({ [name]: value }, name);
  // A label in its place would hide from the rules what they are meant to
  // judge.
  if (characters > BYTES_MAX) throw tooManyBytes(described(name), characters);
  if (count > VALUES_MAX) throw tooManyValues(described(name));
  if (depth > DEPTH_MAX) throw tooDeep(described(name));
  return [shown, isReadable];
}

/** Returns the JSON form of a value, one level deep. */
function convert(given: unknown, key: string): unknown {
  // Before `toJSON`, which makes a list of a Buffer's bytes.
  if (
    types.isArrayBuffer(given) ||
    (ArrayBuffer.isView(given) && given.byteLength > RENDERED_BYTES_MAX)
  )
    return label(given);

  const toJSON = (given as { toJSON?: unknown } | null | undefined)?.toJSON;
  const form: unknown =
    typeof toJSON === "function" ? toJSON.call(given, key) : given;
  const value: unknown = types.isBoxedPrimitive(form)
    ? (form as object).valueOf()
    : form;

  if (typeof value === "function" || typeof value === "symbol")
    return undefined;
  if (
    typeof value === "bigint" ||
    (typeof value === "number" && !Number.isFinite(value)) ||
    types.isRegExp(value)
  )
    return value.toString();
  if (value instanceof URLSearchParams) return previewForm(value);
  if (types.isSet(value)) return [...value];
  if (!types.isMap(value)) return value;

  const keys = [...value.keys()];
  const hasDistinctNames =
    keys.every((name) => Object(name) !== name) &&
    new Set(keys.map(String)).size === keys.length;
  return hasDistinctNames
    ? Object.fromEntries(value as Map<string, unknown>)
    : [...value];
}
