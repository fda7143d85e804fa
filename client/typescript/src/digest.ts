/**
 * Digests the whole state of a value, so that two different values never share
 * an approval.
 */

import { createHash } from "node:crypto";
import { isDeepStrictEqual, types } from "node:util";

/** The work that one digest may take. A larger value cannot be encoded. */
export interface Limits {
  readonly values: number;
  readonly bytes: number;
}

const LIMITS: Limits = { values: 50_000, bytes: 64 * 1024 * 1024 };
const BUILT_IN = /^function (\w+)\(\) \{\s*\[native code\]\s*\}$/;
const LONE_SURROGATE = /\p{Surrogate}/u;
const builtInNames = new WeakMap<object, string | undefined>();

/**
 * Returns the digest of a value, or `undefined` if a part of it cannot be read,
 * as of a connection or a function.
 */
export function digest(value: unknown, limits = LIMITS): string | undefined {
  try {
    return new Digester(limits).digest(value);
  } catch {
    return undefined;
  }
}

/**
 * Returns the name of an object's class if the language has it, also in another
 * realm. An object without a class is an `Object`.
 */
export function builtInClass(value: object): string | undefined {
  if (types.isProxy(value)) return undefined;
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === null) return "Object";

  if (!builtInNames.has(prototype))
    builtInNames.set(
      prototype,
      BUILT_IN.exec(constructorSource(prototype))?.[1],
    );
  return builtInNames.get(prototype);
}

/** Returns whether UTF-8 can hold a text. */
export function isWellFormed(text: string): boolean {
  return !LONE_SURROGATE.test(text);
}

/** Reads each object once. A later reference to it is its number. */
class Digester {
  readonly #hash = createHash("sha256");
  readonly #seen = new Map<object, number>();
  readonly #left: { values: number; bytes: number };
  /**
   * What is not hashed yet: one update for each part would take most of the
   * time.
   */
  #pending = "";

  constructor(limits: Limits) {
    this.#left = { ...limits };
  }

  digest(value: unknown): string {
    this.#add(value);
    return this.#hash.update(this.#pending).digest("hex");
  }

  #add(part: unknown): void {
    if (typeof part === "string") this.#spend(0, part.length);

    if (typeof part === "string" && isWellFormed(part)) {
      this.#pending += `text ${String(part.length)} ${part}\n`;
    } else if (typeof part !== "object" || part === null) {
      this.#pending += `${typeof part} ${primitive(part)}\n`;
    } else if (this.#seen.has(part)) {
      this.#pending += `seen ${String(this.#seen.get(part))}\n`;
    } else {
      this.#seen.set(part, this.#seen.size);
      this.#addObject(part);
    }
  }

  #addObject(value: object): void {
    if (types.isProxy(value))
      throw new TypeError("a proxy may return a different value each time");

    // Before anything is read, so that a long list is refused at once.
    const items = Array.isArray(value) ? value.length : 0;
    const entries = types.isMap(value) || types.isSet(value) ? value.size : 0;
    if (entries > this.#left.values)
      throw new RangeError("the value is too large");
    this.#spend(
      items,
      types.isArrayBuffer(value) || types.isArrayBufferView(value)
        ? value.byteLength
        : 0,
    );

    const [kind, state] = internalState(value);
    const keys = ownKeys(value);
    this.#spend(Math.max(0, keys.length - items), 0);
    this.#pending += `object ${kind} ${String(keys.length)}\n`;
    this.#add(state);

    for (const key of keys) {
      const property = Object.getOwnPropertyDescriptor(value, key);
      if (property === undefined || !("value" in property))
        throw new TypeError("a getter may return a different value each time");
      this.#pending += property.enumerable ? "+" : "-";
      this.#add(key);
      this.#add(property.value);
    }
  }

  #spend(values: number, bytes: number): void {
    this.#left.values -= values;
    this.#left.bytes -= bytes;
    if (this.#left.values < 0 || this.#left.bytes < 0)
      throw new RangeError("the value is too large");
  }
}

function primitive(value: unknown): string {
  if (typeof value === "function")
    throw new TypeError(
      "the variables that a function has captured cannot be read",
    );
  if (typeof value === "symbol") {
    const key = Symbol.keyFor(value);
    if (key === undefined)
      throw new TypeError("a symbol has only its identity");
    return JSON.stringify(key);
  }
  if (typeof value === "string") return JSON.stringify(value);
  return Object.is(value, -0) ? "-0" : String(value);
}

/**
 * Returns an object's class, and what it holds besides its properties, in one
 * part each.
 */
function internalState(value: object): [kind: string, state: unknown] {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === Buffer.prototype) return ["Buffer", bytes(value as Buffer)];
  if (prototype === URL.prototype) return ["URL", (value as URL).href];
  if (prototype === URLSearchParams.prototype)
    return ["URLSearchParams", (value as URLSearchParams).toString()];

  const kind = builtInClass(value);
  if (kind === undefined) return ["class", dataClass(prototype)];
  if (kind === "Object" || kind === "Array") return [kind, undefined];
  if (types.isDate(value)) return [kind, value.getTime()];
  if (types.isRegExp(value)) return [kind, `${value.flags}/${value.source}`];
  if (types.isMap(value) || types.isSet(value)) return [kind, [...value]];
  if (types.isArrayBuffer(value)) return [kind, bytes(new Uint8Array(value))];
  if (types.isArrayBufferView(value)) return [kind, bytes(value)];
  throw new TypeError(`the state of a ${kind} cannot be read`);
}

/**
 * Returns the names of a class and its ancestors. With a method or a `#field`
 * it may have state that nothing outside can read.
 */
function dataClass(prototype: object | null): string[] {
  if (
    prototype === null ||
    BUILT_IN.exec(constructorSource(prototype))?.[1] === "Object"
  )
    return [];

  const source = constructorSource(prototype);
  if (
    !source.startsWith("class") ||
    source.includes("#") ||
    Reflect.ownKeys(prototype).length > 1
  ) {
    throw new TypeError("the object may have private state");
  }
  return [
    prototype.constructor.name,
    ...dataClass(Object.getPrototypeOf(prototype) as object | null),
  ];
}

function constructorSource(prototype: object): string {
  const constructor: unknown = Object.getOwnPropertyDescriptor(
    prototype,
    "constructor",
  )?.value;
  return typeof constructor === "function" &&
    constructor.prototype === prototype
    ? Function.prototype.toString.call(constructor)
    : "";
}

/**
 * Returns the keys of an object's own properties, in an order that does not
 * depend on how it was built.
 */
function ownKeys(value: object): (string | symbol)[] {
  // Listing the keys of a typed array makes a string for each of its elements.
  if (types.isTypedArray(value)) {
    if (!isDeepStrictEqual(value, value.subarray()))
      throw new TypeError("binary data has properties of its own");
    return [];
  }

  // Node.js keeps the state of a URL under symbols.
  const keys =
    value instanceof URL || value instanceof URLSearchParams
      ? Object.keys(value)
      : Reflect.ownKeys(value);
  return Array.isArray(value)
    ? keys
    : keys.sort((one, other) => (String(one) < String(other) ? -1 : 1));
}

function bytes({ buffer, byteOffset, byteLength }: ArrayBufferView): string {
  return createHash("sha256")
    .update(new Uint8Array(buffer, byteOffset, byteLength))
    .digest("hex");
}
