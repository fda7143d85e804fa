// Protobuf, as far as the page needs it. Decoding refuses whatever a schema
// does not name, so a decoded message can be shown in full.

/** @import { Bytes } from "./bytes.js" */
import { bigEndian, concat, fromBigEndian, fromUtf8, utf8 } from "./bytes.js";

/**
 * @typedef {"string" | "bytes" | "number" | "packed numbers" | "flag" | "time" | { values: string[] } | { fields: Schema }} Type
 *   The values of an enum count from 1.
 * @typedef {Record<number, { label: string, type: Type, isRepeated?: boolean }>} Schema
 * @typedef {{ number: number, label: string, value: string | Bytes | Date | Message }} Field
 *   Numbers, flags and the values of enums are in words.
 */

const [VARINT, FIXED64, LENGTH_DELIMITED] = [0, 1, 2];

export class Message {
  /** @param {Field[]} fields in the order of their numbers */
  constructor(fields) {
    this.fields = fields;
  }

  /** @param {number} number */
  #value = (number) =>
    this.fields.find((field) => field.number === number)?.value;

  /** @param {number} number */
  text(number) {
    const value = this.#value(number);
    return typeof value === "string" ? value : "";
  }

  /** @param {number} number */
  bytes(number) {
    const value = this.#value(number);
    return value instanceof Uint8Array ? value : new Uint8Array();
  }

  /** @param {number} number */
  message(number) {
    const value = this.#value(number);
    return value instanceof Message ? value : new Message([]);
  }
}

class Reader {
  /** @param {Bytes} bytes */
  constructor(bytes) {
    this.rest = bytes;
  }

  /** @param {number} length */
  take(length) {
    if (length > this.rest.length) throw new Error("The command is cut off.");
    const taken = this.rest.subarray(0, length);
    this.rest = this.rest.subarray(length);
    return taken;
  }

  varint() {
    const bytes = this.take(this.rest.findIndex((byte) => byte < 128) + 1);
    const number = bytes.reduceRight(
      (sum, byte) => (sum << 7n) | BigInt(byte & 127),
      0n,
    );
    if (number >= 2n ** 64n || varint(number).length !== bytes.length)
      throw new Error("The command has a malformed number.");
    return number;
  }
}

/**
 * @param {Schema} schema
 * @param {Bytes} bytes
 * @returns {Message}
 */
export function decode(schema, bytes) {
  const reader = new Reader(bytes);
  /** @type {Field[]} */
  const fields = [];
  while (reader.rest.length > 0) {
    const tag = reader.varint();
    const [number, before] = [Number(tag >> 3n), fields.at(-1)?.number ?? 0];
    const field = schema[number];
    if (!field || Number(tag & 7n) !== wireType(field.type))
      throw new Error(`This page cannot show field ${number} of the command.`);
    if (number < before || (number === before && !field.isRepeated))
      throw new Error(`The command repeats field ${number}.`);
    fields.push({
      number,
      label: field.label,
      value: read(field.type, reader),
    });
  }
  return new Message(fields);
}

/** @param {Type} type */
function wireType(type) {
  if (type === "time") return FIXED64;
  return type === "number" ||
    type === "flag" ||
    (typeof type === "object" && "values" in type)
    ? VARINT
    : LENGTH_DELIMITED;
}

/**
 * @param {Type} type
 * @param {Reader} reader
 * @returns {Field["value"]}
 */
function read(type, reader) {
  if (type === "time")
    return new Date(
      Number(fromBigEndian(reader.take(8).toReversed()) / 1_000_000n),
    );
  if (type === "number") return String(reader.varint());
  if (type === "flag") return read({ values: ["Yes"] }, reader);
  if (typeof type === "object" && "values" in type) {
    const number = reader.varint();
    const name = type.values[Number(number) - 1];
    if (name === undefined)
      throw new Error(
        `This page cannot show the value ${number} in the command.`,
      );
    return name;
  }
  const content = reader.take(Number(reader.varint()));
  if (type === "bytes") return content;
  if (type === "string") return fromUtf8(content);
  if (type !== "packed numbers") return decode(type.fields, content);
  const packed = new Reader(content);
  const numbers = [];
  while (packed.rest.length > 0) numbers.push(packed.varint());
  return numbers.join(", ");
}

/**
 * Encodes a message without empty fields. A bigint is a fixed64.
 * @param {Record<number, string | Bytes | bigint>} fields
 */
export function encode(fields) {
  const encoded = Object.entries(fields).map(([number, value]) => {
    /** @param {number} wire */
    const tag = (wire) => varint(BigInt(8 * Number(number) + wire));
    if (typeof value === "bigint")
      return concat(tag(FIXED64), bigEndian(value, 8).reverse());
    const content = typeof value === "string" ? utf8(value) : value;
    return concat(
      tag(LENGTH_DELIMITED),
      varint(BigInt(content.length)),
      content,
    );
  });
  return concat(...encoded);
}

/**
 * @param {bigint} number
 * @returns {number[]}
 */
const varint = (number) =>
  number < 128n
    ? [Number(number)]
    : [Number(number & 127n) | 128, ...varint(number >> 7n)];
