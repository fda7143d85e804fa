/** Digests the whole state of a value, so that two different values never share an approval. */

import { createHash } from "node:crypto";
import { types } from "node:util";

const VALUES_MAX = 250_000;
const BUILT_IN = /^function (\w+)\(\) \{\s*\[native code\]\s*\}$/;

/** Returns the digest of a value, or `undefined` if a part of it cannot be read, as of a connection or a function. */
export function digest(value: unknown): string | undefined {
  const hash = createHash("sha256");
  const ancestors: object[] = [];
  let count = 0;

  const add = (part: unknown): void => {
    count += 1;
    if (count > VALUES_MAX) throw new RangeError("the value is too large");
    if (typeof part !== "object" || part === null) {
      hash.update(`${typeof part} ${primitive(part)}\n`);
    } else if (ancestors.includes(part)) {
      hash.update(`cycle ${String(ancestors.indexOf(part))}\n`);
    } else {
      const parts = [...internalState(part), ...properties(part)];
      hash.update(`parts ${String(parts.length)}\n`);
      ancestors.push(part);
      parts.forEach(add);
      ancestors.pop();
    }
  };

  try {
    add(value);
  } catch (error) {
    if (error instanceof TypeError || error instanceof RangeError) return undefined;
    throw error;
  }
  return hash.digest("hex");
}

/** Returns the name of an object's class if the language has it, also in another realm. An object without a class is an `Object`. */
export function builtInClass(value: object): string | undefined {
  if (types.isProxy(value)) return undefined;
  const prototype = Object.getPrototypeOf(value) as object | null;
  return prototype === null ? "Object" : BUILT_IN.exec(constructorSource(prototype))?.[1];
}

function primitive(value: unknown): string {
  if (typeof value === "function") throw new TypeError("what a function has captured cannot be read");
  if (typeof value === "symbol") {
    const key = Symbol.keyFor(value);
    if (key === undefined) throw new TypeError("a symbol has only its identity");
    return JSON.stringify(key);
  }
  if (typeof value === "string") return JSON.stringify(value);
  return Object.is(value, -0) ? "-0" : String(value);
}

/** Returns an object's class, and what it holds besides its properties, in one part each. */
function internalState(value: object): [kind: string, state: unknown] {
  if (types.isProxy(value)) throw new TypeError("a proxy may answer differently each time");

  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === Buffer.prototype) return ["Buffer", bytes(value as Buffer)];
  if (prototype === URL.prototype) return ["URL", (value as URL).href];
  if (prototype === URLSearchParams.prototype) return ["URLSearchParams", (value as URLSearchParams).toString()];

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

/** Returns the names of a class and its ancestors. With a method or a `#field` it may have state that nothing outside can read. */
function dataClass(prototype: object | null): string[] {
  if (prototype === null || BUILT_IN.exec(constructorSource(prototype))?.[1] === "Object") return [];

  const source = constructorSource(prototype);
  if (!source.startsWith("class") || source.includes("#") || Reflect.ownKeys(prototype).length > 1) {
    throw new TypeError("the object may have private state");
  }
  return [prototype.constructor.name, ...dataClass(Object.getPrototypeOf(prototype) as object | null)];
}

function constructorSource(prototype: object): string {
  const constructor: unknown = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
  return typeof constructor === "function" && constructor.prototype === prototype ? Function.prototype.toString.call(constructor) : "";
}

/** Returns the key of each own property, whether it is enumerable, and its value. Their order does not matter. */
function properties(value: object): unknown[] {
  // Node.js keeps the state of a URL under symbols, and the elements of a typed array are its bytes.
  const keys = value instanceof URL || value instanceof URLSearchParams ? Object.keys(value) : Reflect.ownKeys(value);
  const named = keys.slice(types.isTypedArray(value) ? value.length : 0).sort((one, other) => (primitive(one) < primitive(other) ? -1 : 1));

  return named.flatMap((key): unknown[] => {
    const property = Object.getOwnPropertyDescriptor(value, key);
    if (property === undefined || !("value" in property)) throw new TypeError("a getter may answer differently each time");
    return [key, property.enumerable, property.value];
  });
}

function bytes({ buffer, byteOffset, byteLength }: ArrayBufferView): string {
  return createHash("sha256").update(new Uint8Array(buffer, byteOffset, byteLength)).digest("hex");
}
