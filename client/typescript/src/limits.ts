/**
 * Checks a request against the relay's limits, to name the part that exceeds
 * one. The relay cannot do that: it closes the connection while a large body is
 * still arriving.
 */

import { messageOf } from "./transport.js";

export const BYTES_MAX = 24 << 20;
export const VALUES_MAX = 500_000;
export const DEPTH_MAX = 127;

/** A part of a request cannot be sent. `code` is the relay's name for that. */
export class InputError extends RangeError {
  constructor(
    readonly code: "too_large" | "invalid",
    message: string,
  ) {
    super(message);
  }
}

/** A value in a request that an error may blame, with its description. */
export type Part = readonly [description: string, value: unknown];

interface Size {
  bytes: number;
  values: number;
  depth: number;
}

/** Returns a request's body as JSON. Throws an `InputError`. */
export function encodeBody(body: object, parts: readonly Part[]): string {
  let json: string;
  try {
    json = toJson(body) ?? "";
  } catch (error) {
    parts.forEach(encodePart);
    throw new InputError(
      "invalid",
      `the request cannot be encoded as JSON (${messageOf(error)})`,
    );
  }

  const size = measure(json);
  if (size.bytes > BYTES_MAX) throw tooManyBytes(...largest(parts, "bytes"));
  if (size.values > VALUES_MAX)
    throw tooManyValues(largest(parts, "values")[0]);
  if (size.depth > DEPTH_MAX) throw tooDeep(largest(parts, "depth")[0]);
  return json;
}

export function tooManyBytes(part: string, bytes: number): InputError {
  return new InputError(
    "too_large",
    `${part} is too large: it has ${grouped(bytes)} bytes, and a whole request can have ${grouped(BYTES_MAX)}`,
  );
}

export function tooManyValues(part: string): InputError {
  return new InputError(
    "too_large",
    `${part} is too large: a whole request can have ${grouped(VALUES_MAX)} JSON values`,
  );
}

export function tooDeep(part: string): InputError {
  return new InputError(
    "too_large",
    `${part} is nested too deeply: a request can have ${String(DEPTH_MAX)} levels`,
  );
}

/** Returns the members of an object as parts. */
export function partsOf(members: object, prefix = ""): Part[] {
  return Object.entries(members).map(([name, value]) => [
    `${prefix}\`${name}\``,
    value,
  ]);
}

/**
 * Like `JSON.stringify`, but it also encodes a `bigint`, and the contents of a
 * `Map` or a `Set`.
 */
export function toJson(value: unknown): string | undefined {
  return JSON.stringify(value, (_, item: unknown): unknown => {
    if (typeof item === "bigint") return item.toString();
    if (item instanceof Map) return Object.fromEntries(item);
    return item instanceof Set ? [...item] : item;
  });
}

/** Measures a JSON text as the relay does. */
export function measure(json: string): Size {
  const size = { bytes: Buffer.byteLength(json), values: 0, depth: 0 };
  let depth = 0;
  let isInString = false;

  for (let offset = 0; offset < json.length; offset += 1) {
    const character = json[offset];
    if (character === '"') {
      isInString = !isInString;
    } else if (isInString) {
      if (character === "\\") offset += 1;
    } else if (character === "{" || character === "[") {
      depth += 1;
      size.depth = Math.max(size.depth, depth);
      size.values += 1;
    } else if (character === "}" || character === "]") {
      depth -= 1;
    } else if (character === ",") {
      size.values += 1;
    }
  }
  return size;
}

export function grouped(count: number): string {
  return count.toLocaleString("en-US");
}

function encodePart([description, value]: Part): string {
  try {
    return toJson(value) ?? "";
  } catch (error) {
    throw new InputError(
      "invalid",
      `${description} cannot be encoded as JSON (${messageOf(error)})`,
    );
  }
}

function largest(
  parts: readonly Part[],
  by: keyof Size,
): [description: string, size: number] {
  let found: [string, number] = ["the request", 0];
  for (const part of parts) {
    const size = measure(encodePart(part))[by];
    if (size > found[1]) found = [part[0], size];
  }
  return found;
}
