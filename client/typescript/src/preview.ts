/**
 * Shows rules and approvers a bounded part of a parameter after the first. The
 * digest binds the rest.
 *
 * A preview is stored, and such a parameter may be a client that holds a
 * password, or the whole list of `rows.map`. So it has only short scalars, one
 * level deep, under public names that do not suggest a credential.
 */

import { types } from "node:util";

import { builtInClass } from "./digest.js";

const MEMBERS_MAX = 32;
const CHARACTERS_MAX = 128;
// The Python package has the same two patterns.
const CREDENTIAL_NAME =
  /auth|bearer|cert|conn|cookie|cred|dsn|hmac|jwt|key|otp|pass|private|pw|salt|secret|seed|session|sig|token|webhook|(^|[^a-z])(pat|pin|cvc|cvv)($|[^a-z])/i;
const CREDENTIAL_TEXT =
  /:\/\/[^/]*@|(key|pass|password|pwd|secret|sig|token)=|^(basic|bearer) /i;

/**
 * Returns a scalar, or the members of a short list or a small object. It runs
 * none of the value's getters.
 */
export function preview(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return scalar(value);
  if (value instanceof URLSearchParams) return scalar(previewForm(value));

  const kind = builtInClass(value);
  if (kind === "Array")
    return (value as unknown[]).length > MEMBERS_MAX
      ? label(value)
      : members(value).map(([, item]) => item);
  if (
    kind !== "Object" &&
    (kind !== undefined || ArrayBuffer.isView(value) || value instanceof URL)
  )
    return scalar(value);
  return Object.keys(value).length > MEMBERS_MAX
    ? label(value)
    : Object.fromEntries(members(value));
}

/**
 * Returns the text of a form, with labels for the values that a preview does
 * not show.
 */
export function previewForm(form: URLSearchParams): string {
  if (form.size > MEMBERS_MAX) return label(form);
  return new URLSearchParams(
    [...form].map(([name, value]): [string, string] => [
      name,
      String(member(name, value)),
    ]),
  ).toString();
}

/** Returns the name of a value's class, in brackets. */
export function label(value: unknown): string {
  try {
    const prototype = Object.getPrototypeOf(value) as {
      constructor: { name: unknown };
    };
    return `[${String(prototype.constructor.name)}]`;
  } catch {
    return "[Object]";
  }
}

function members(value: object): [name: string, shown: unknown][] {
  const names = Object.keys(value).filter((name) => !name.startsWith("_"));
  return names.map((name) => {
    const property = Object.getOwnPropertyDescriptor(value, name);
    return [name, property?.get ? "[Getter]" : member(name, property?.value)];
  });
}

function member(name: string, value: unknown): unknown {
  return CREDENTIAL_NAME.test(name) && value !== undefined && value !== null
    ? label(value)
    : scalar(value);
}

function scalar(value: unknown): unknown {
  if (
    value === undefined ||
    value === null ||
    typeof value === "boolean" ||
    Number.isFinite(value)
  )
    return value;
  if (types.isDate(value)) return value.toJSON();

  const hasText =
    typeof value === "string" ||
    typeof value === "number" ||
    typeof value === "bigint" ||
    types.isRegExp(value) ||
    value instanceof URL;
  const text = hasText ? value.toString() : undefined;
  return text === undefined ||
    text.length > CHARACTERS_MAX ||
    CREDENTIAL_TEXT.test(text)
    ? label(value)
    : text;
}
