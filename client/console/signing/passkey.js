// Makes a passkey, and signs a command with one: docs/reference/formats.md,
// section 6.5.
//
// The operator id is in the passkey's user handle, so the device says who
// signs, and no console does.

/** @import { Bytes } from "./bytes.js" */
import {
  base64url,
  bigEndian,
  concat,
  fromBigEndian,
  fromUtf8,
  hex,
  random,
  sha256,
  utf8,
} from "./bytes.js";
import { encode } from "./protobuf.js";

const ES256 = -7;
const P256_ORDER =
  0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** The ledger allows five minutes. The fifth is for a clock that runs ahead. */
const COMMAND_LIFE_MS = 4 * 60_000;
const PROMPT_TIMEOUT_MS = 2 * 60_000;
/**
 * Random bytes before the id. With the same handle, a new passkey would
 * overwrite an enrolled one.
 */
const HANDLE_PREFIX_BYTES = 4;
const OPERATOR_ID_BYTES_MAX = 64 - HANDLE_PREFIX_BYTES;

/**
 * Returns what the registrars need.
 * @param {string} operator
 */
export async function createPasskey(operator) {
  if (operator === "" || utf8(operator).length > OPERATOR_ID_BYTES_MAX)
    throw new Error(`An operator id has 1 to ${OPERATOR_ID_BYTES_MAX} bytes.`);
  const credential = await navigator.credentials.create({
    publicKey: {
      rp: { id: location.hostname, name: "Proofline" },
      user: {
        id: concat(random(HANDLE_PREFIX_BYTES), utf8(operator)),
        name: operator,
        displayName: operator,
      },
      challenge: random(32),
      pubKeyCredParams: [{ type: "public-key", alg: ES256 }],
      authenticatorSelection: {
        residentKey: "required",
        requireResidentKey: true,
        userVerification: "required",
      },
      timeout: PROMPT_TIMEOUT_MS,
    },
  });
  const isMade =
    credential instanceof PublicKeyCredential &&
    credential.response instanceof AuthenticatorAttestationResponse;
  const spki = isMade ? credential.response.getPublicKey() : null;
  if (!isMade || !spki) throw new Error("The device returned no public key.");
  const key = await crypto.subtle.importKey(
    "spki",
    spki,
    { name: "ECDSA", namedCurve: "P-256" },
    true,
    ["verify"],
  );
  const point = new Uint8Array(await crypto.subtle.exportKey("raw", key));
  const compressed = concat(
    [2 + Number(fromBigEndian(point) & 1n)],
    point.subarray(1, 33),
  );
  const passkey = encode({
    1: new Uint8Array(credential.rawId),
    2: compressed,
    3: location.origin,
  });
  const fingerprint = hex((await sha256(passkey)).subarray(0, 12)).replace(
    /.{4}(?!$)/g,
    "$&-",
  );
  return {
    enrolment: `passkey:${base64url(encode({ 1: operator, 2: passkey }))}`,
    fingerprint,
  };
}

/**
 * Returns the encoded SignedCommand.
 * @param {string} origin the name of the log
 * @param {Bytes} command
 */
export async function signCommand(origin, command) {
  const [nonce, expires] = [
    random(16),
    BigInt(Date.now() + COMMAND_LIFE_MS) * 1_000_000n,
  ];
  const names = ["proofline/command/v1", origin]
    .map(utf8)
    .flatMap((name) => [bigEndian(name.length, 2), name]);
  const challenge = await sha256(
    concat(
      ...names,
      nonce,
      bigEndian(expires, 8),
      bigEndian(command.length, 4),
      command,
    ),
  );
  const credential = await navigator.credentials.get({
    publicKey: {
      rpId: location.hostname,
      challenge,
      userVerification: "required",
      timeout: PROMPT_TIMEOUT_MS,
    },
  });
  if (!(
    credential instanceof PublicKeyCredential &&
    credential.response instanceof AuthenticatorAssertionResponse &&
    credential.response.userHandle
  )) {
    throw new Error("The device did not say whose passkey this is.");
  }
  const { userHandle, authenticatorData, clientDataJSON, signature } =
    credential.response;
  const operator = fromUtf8(new Uint8Array(userHandle, HANDLE_PREFIX_BYTES));
  const assertion = encode({
    1: new Uint8Array(credential.rawId),
    2: new Uint8Array(authenticatorData),
    3: new Uint8Array(clientDataJSON),
  });
  return encode({
    1: origin,
    2: nonce,
    3: expires,
    4: command,
    5: encode({
      1: operator,
      3: withLowS(new Uint8Array(signature)),
      4: assertion,
    }),
  });
}

/**
 * Turns a signature from DER into r and s. Of the two values of s that verify,
 * the ledger accepts the lower.
 * @param {Bytes} der
 */
export function withLowS(der) {
  const endOfR = 4 + (der[3] ?? 0);
  const [r, s] = [
    fromBigEndian(der.subarray(4, endOfR)),
    fromBigEndian(der.subarray(endOfR + 2)),
  ];
  return concat(
    bigEndian(r, 32),
    bigEndian(s > P256_ORDER / 2n ? P256_ORDER - s : s, 32),
  );
}
