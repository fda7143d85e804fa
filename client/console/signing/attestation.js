// Reads the public key of a new passkey from its attestation object, which is
// CBOR. Not every device offers `getPublicKey()`.

/** @import { Bytes } from "./bytes.js" */
import { concat, fromBigEndian, fromUtf8 } from "./bytes.js";

/** @typedef {number | string | Bytes | unknown[] | Map<unknown, unknown> | null} Item */

export const ES256 = -7;
/** The other algorithms of devices in use, by their COSE numbers. */
const NAMES = new Map([
  [-257, "RS256"],
  [-8, "EdDSA"],
]);
export const OTHER_ALGORITHMS = [...NAMES.keys()];

/** The labels in a COSE key. */
const [ALGORITHM, X, Y] = [3, -2, -3];
/** In authenticator data: the length of the credential id, which the key follows. */
const ID_LENGTH_AT = 53;
const UNREADABLE = "The device returned no public key that can be read.";

/**
 * Returns the uncompressed P-256 point.
 * @param {Bytes} attestation
 */
export function publicKeyOf(attestation) {
  const data = member(decode(attestation), "authData");
  if (!(data instanceof Uint8Array)) throw new Error(UNREADABLE);

  const idAt = ID_LENGTH_AT + 2;
  const idLength = Number(fromBigEndian(data.slice(ID_LENGTH_AT, idAt)));
  const key = decode(data.slice(idAt + idLength));

  const algorithm = Number(member(key, ALGORITHM));
  if (algorithm !== ES256) {
    const name = NAMES.get(algorithm) ?? `COSE algorithm ${algorithm}`;
    throw new Error(
      `This device made a passkey with ${name}, and the ledger accepts only ES256. Delete it, and use a phone, a security key or a password manager.`,
    );
  }

  const [x, y] = [member(key, X), member(key, Y)];
  if (!(x instanceof Uint8Array && y instanceof Uint8Array))
    throw new Error(UNREADABLE);
  return concat([4], x, y);
}

/**
 * @param {Item} map
 * @param {string | number} name
 */
const member = (map, name) => (map instanceof Map ? map.get(name) : undefined);

/**
 * Decodes the first item. Authenticators use only definite lengths.
 * @param {Bytes} bytes
 */
function decode(bytes) {
  let at = 0;

  /** @param {number} length */
  const take = (length) => {
    if (at + length > bytes.length) throw new Error(UNREADABLE);
    at += length;
    return bytes.slice(at - length, at);
  };

  /** @returns {Item} */
  const item = () => {
    const head = take(1)[0] ?? 0;
    const short = head & 31;
    if (short > 27) throw new Error(UNREADABLE);
    const value =
      short < 24 ? short : Number(fromBigEndian(take(2 ** (short - 24))));

    const length = Math.min(value, bytes.length);
    switch (head >> 5) {
      case 0:
        return value;
      case 1:
        return -1 - value;
      case 2:
        return take(value);
      case 3:
        return fromUtf8(take(value));
      case 4:
        return Array.from({ length }, item);
      case 5:
        return new Map(Array.from({ length }, () => [item(), item()]));
      case 6:
        return item();
      default:
        return null;
    }
  };
  return item();
}
