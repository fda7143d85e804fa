// Byte strings and their encodings.

/** @typedef {Uint8Array<ArrayBuffer>} Bytes */

/** @param {string} text */
export const utf8 = (text) => new TextEncoder().encode(text);

/**
 * Throws if the bytes are not UTF-8.
 * @param {Bytes} bytes
 */
export const fromUtf8 = (bytes) =>
  new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);

/** @param {Bytes} bytes */
export const hex = (bytes) =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @param {Bytes} bytes */
export function base64url(bytes) {
  const binary = Array.from(bytes, (byte) => String.fromCharCode(byte)).join(
    "",
  );
  return btoa(binary)
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "");
}

/** @param {string} text */
export const fromBase64url = (text) =>
  Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (it) =>
    it.charCodeAt(0),
  );

/** @param {ArrayLike<number>[]} parts */
export const concat = (...parts) =>
  Uint8Array.from(parts.flatMap((part) => Array.from(part)));

/**
 * @param {number | bigint} number
 * @param {number} width in bytes
 */
export const bigEndian = (number, width) =>
  Uint8Array.from({ length: width }, (_, at) =>
    Number((BigInt(number) >> BigInt(8 * (width - 1 - at))) & 255n),
  );

/** @param {Bytes} bytes */
export const fromBigEndian = (bytes) =>
  bytes.reduce((number, byte) => (number << 8n) | BigInt(byte), 0n);

/** @param {Bytes} bytes */
export const sha256 = async (bytes) =>
  new Uint8Array(await crypto.subtle.digest("SHA-256", bytes));

/** @param {number} length */
export const random = (length) =>
  crypto.getRandomValues(new Uint8Array(length));
