// Reads what a console asks to have signed. Nothing in it is trusted: what is
// returned is the command itself, or bound by a digest in it.

/**
 * @import { Bytes } from "./bytes.js"
 * @import { Message } from "./protobuf.js"
 */
import { deriveKey, keyedHash } from "./blake3.js";
import {
  bigEndian,
  concat,
  fromBase64url,
  fromUtf8,
  hex,
  sha256,
  utf8,
} from "./bytes.js";
import { decode } from "./protobuf.js";
import {
  APPROVE,
  COMMAND,
  CONFIRMATION,
  CONTAIN,
  INTENT,
  RESOLVE_APPROVAL,
  WITHDRAW_APPROVAL,
} from "./schema.js";

/**
 * @typedef {{ agent: string, intent: Message, arguments: string | undefined }} Call
 * @typedef {object} Request
 * @property {string} origin the name of the log
 * @property {Bytes} command
 * @property {string} title
 * @property {Message} action
 * @property {boolean} isApproval by a second person
 * @property {Call | undefined} call
 * @property {URL} returnTo
 */

/**
 * Throws, with a message for the person, unless the page can show all that they
 * would sign.
 * @param {string} fragment
 * @param {string[]} consoles the origins that the page may return to
 * @returns {Promise<Request>}
 */
export async function readRequest(fragment, consoles) {
  const request = parse(fragment);
  const returnTo = new URL(text(request, "return_to"));
  if (!consoles.includes(`${returnTo.protocol}//${returnTo.host}`))
    throw new Error(
      `The request comes from ${returnTo.origin}, which is not a console of this page.`,
    );

  const command = fromBase64url(text(request, "command"));
  const decoded = decode(COMMAND, command);
  const [chosen, ...more] = decoded.fields;
  if (!chosen || more.length > 0)
    throw new Error("The request does not hold exactly one command.");
  const action = decoded.message(chosen.number);
  const tenant =
    chosen.number === CONTAIN ? action.message(1).text(2) : action.text(1);
  if (tenant === "" || tenant === "*")
    throw new Error("A passkey signs only for one named tenant.");

  const verdict =
    chosen.number === RESOLVE_APPROVAL ? action.text(5) : undefined;
  const isConfirmation =
    verdict === APPROVE &&
    action.fields.some(({ number }) => number === CONFIRMATION);
  const answer = isConfirmation ? "Confirm" : verdict;
  const title =
    verdict === undefined
      ? chosen.number === CONTAIN
        ? action.text(2)
        : chosen.label
      : verdict && `${answer} this call`;
  if (!title) throw new Error("The command does not say what to do.");
  const call =
    chosen.number === RESOLVE_APPROVAL || chosen.number === WITHDRAW_APPROVAL
      ? await readCall(request.call, action)
      : undefined;
  const isApproval = verdict === APPROVE;
  if (
    isApproval &&
    (call?.arguments === undefined ||
      /\[cut from \d+ bytes\]$/.test(call.arguments))
  ) {
    throw new Error(
      "The arguments of the call are missing or incomplete, so you cannot see what you would approve.",
    );
  }
  return {
    origin: text(request, "origin"),
    command,
    title,
    action,
    isApproval: isApproval && !isConfirmation,
    call,
    returnTo,
  };
}

/**
 * @param {unknown} call
 * @param {Message} answer
 * @returns {Promise<Call>}
 */
async function readCall(call, answer) {
  const [agent, exact] = [
    text(call, "agent_id"),
    fromBase64url(text(call, "intent")),
  ];
  const parts = [
    utf8(answer.text(1)),
    utf8(answer.text(2)),
    utf8(agent),
    exact,
  ];
  const digest = deriveKey(
    "proofline/v1 action",
    concat(...parts.flatMap((part) => [bigEndian(part.length, 8), part])),
  );
  if (hex(digest) !== hex(answer.bytes(4)))
    throw new Error(
      "The call in the request is not the one that the command answers.",
    );
  const intent = decode(INTENT, exact);
  if (member(call, "arguments") === undefined)
    return { agent, intent, arguments: undefined };

  const content = fromBase64url(text(call, "arguments"));
  const bound =
    member(call, "salt") === undefined
      ? await sha256(content)
      : keyedHash(fromBase64url(text(call, "salt")), content);
  if (hex(bound) !== hex(intent.bytes(5)))
    throw new Error("The arguments in the request are not those of the call.");
  return { agent, intent, arguments: fromUtf8(content) };
}

/**
 * @param {string} fragment
 * @returns {Record<string, unknown>}
 */
function parse(fragment) {
  try {
    return JSON.parse(fromUtf8(fromBase64url(fragment)));
  } catch (cause) {
    throw new Error("The link is damaged or cut off.", { cause });
  }
}

/** @type {(object: unknown, name: string) => unknown} */
const member = (object, name) => Object(object)[name];

/** @type {(object: unknown, name: string) => string} */
function text(object, name) {
  const value = member(object, name);
  if (typeof value !== "string")
    throw new Error(`The request lacks "${name}".`);
  return value;
}
