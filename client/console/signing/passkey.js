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
import { ES256, OTHER_ALGORITHMS, publicKeyOf } from "./attestation.js";
import { encode } from "./protobuf.js";

const P256_ORDER =
  0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** The ledger allows five minutes. The fifth is for a clock that runs ahead. */
const COMMAND_LIFE_MS = 4 * 60_000;
/** In authenticator data, after the digest of the site's name. */
const FLAGS_AT = 32;
const USER_VERIFIED = 0x04;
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
      // A device that cannot do ES256 would fail without saying why.
      pubKeyCredParams: [ES256, ...OTHER_ALGORITHMS].map((alg) => ({
        type: "public-key",
        alg,
      })),
      authenticatorSelection: {
        residentKey: "required",
        requireResidentKey: true,
        userVerification: "required",
      },
      timeout: PROMPT_TIMEOUT_MS,
    },
  });
  // Password managers return objects of their own, which have only the data.
  const made = /** @type {PublicKeyCredential | null} */ (credential);
  const response = /** @type {AuthenticatorAttestationResponse | undefined} */ (
    made?.response
  );
  if (!made || !response?.attestationObject)
    throw new Error("The device returned no passkey.");

  const id = bytesOf(made.rawId);
  const point = publicKeyOf(bytesOf(response.attestationObject));
  await trySigning(id, point, operator);

  const compressed = concat(
    [2 + Number(fromBigEndian(point) & 1n)],
    point.subarray(1, 33),
  );
  const passkey = encode({
    1: id,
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
  const { id, operator, authenticatorData, clientData, signature } = await sign(
    challenge,
    [],
  );
  if (operator === null)
    throw new Error("The device did not say whose passkey this is.");
  const assertion = encode({ 1: id, 2: authenticatorData, 3: clientData });
  return encode({
    1: origin,
    2: nonce,
    3: expires,
    4: command,
    5: encode({
      1: operator,
      3: signature,
      4: assertion,
    }),
  });
}

/**
 * Shows that a new passkey can sign, before registrars enrol it.
 * @param {Bytes} id
 * @param {Bytes} point its public key
 * @param {string} operator
 */
async function trySigning(id, point, operator) {
  const challenge = random(32);
  const trial = await sign(challenge, [{ type: "public-key", id }]);

  const key = await crypto.subtle.importKey(
    "raw",
    point,
    { name: "ECDSA", namedCurve: "P-256" },
    false,
    ["verify"],
  );
  const signed = concat(
    trial.authenticatorData,
    await sha256(trial.clientData),
  );
  const isValid = await crypto.subtle.verify(
    { name: "ECDSA", hash: "SHA-256" },
    key,
    trial.signature,
    signed,
  );
  if (!isValid || !fromUtf8(trial.clientData).includes(base64url(challenge)))
    throw new Error(
      "The passkey's trial signature is not valid, so it cannot be enrolled.",
    );

  if (((trial.authenticatorData[FLAGS_AT] ?? 0) & USER_VERIFIED) === 0)
    throw new Error(
      "The device signed without a PIN or a fingerprint, so the ledger would refuse it.",
    );
  if (trial.operator !== null && trial.operator !== operator)
    throw new Error("The device did not keep the operator id.");
}

/**
 * @param {Bytes} challenge
 * @param {PublicKeyCredentialDescriptor[]} allowCredentials empty to let the person choose
 */
async function sign(challenge, allowCredentials) {
  const credential = /** @type {PublicKeyCredential | null} */ (
    await navigator.credentials.get({
      publicKey: {
        rpId: location.hostname,
        challenge,
        allowCredentials,
        userVerification: "required",
        timeout: PROMPT_TIMEOUT_MS,
      },
    })
  );
  const response = /** @type {AuthenticatorAssertionResponse | undefined} */ (
    credential?.response
  );
  if (!credential || !response?.signature)
    throw new Error("The device returned no signature.");

  // A device need not name the person when it is told which passkey to use.
  const handle = bytesOf(response.userHandle ?? []).subarray(
    HANDLE_PREFIX_BYTES,
  );
  return {
    id: bytesOf(credential.rawId),
    operator: handle.length > 0 ? fromUtf8(handle) : null,
    authenticatorData: bytesOf(response.authenticatorData),
    clientData: bytesOf(response.clientDataJSON),
    signature: withLowS(bytesOf(response.signature)),
  };
}

/** @param {ArrayBuffer | ArrayLike<number>} buffer */
const bytesOf = (buffer) => Uint8Array.from(new Uint8Array(buffer));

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
