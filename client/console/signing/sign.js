// The screen that shows a command in full, and signs it.

/** @import { Call, Request } from "./request.js" */
import { base64url } from "./bytes.js";
import { signCommand } from "./passkey.js";
import { Message } from "./protobuf.js";
import { element, fieldList, form, section, show, untrusted } from "./view.js";

/** @param {Request} request */
export function showRequest({
  origin,
  command,
  title,
  action,
  isApproval,
  call,
  returnTo,
}) {
  const sign = async () => {
    const address = new URL(returnTo);
    address.searchParams.set(
      "signed",
      base64url(await signCommand(origin, command)),
    );
    location.replace(address);
  };
  const mayCoverMore = isApproval && call && asksFirst(call.intent);
  const scope =
    "Your rules may let this approval also cover later calls of this tool by this agent on the resources tagged ask-first, for up to 30 days.";
  show(
    title,
    element(
      "p",
      { class: "muted" },
      "Your passkey signs exactly what this page shows, whatever the console showed.",
    ),
    ...(call ? callSections(call) : []),
    section(
      "Command",
      fieldList([...action.fields, { label: "Log", value: origin }]),
    ),
    ...(mayCoverMore ? [element("p", { class: "warning" }, scope)] : []),
    form({
      label: "Sign with passkey",
      links: [element("a", { href: returnTo.href }, "Cancel")],
      act: sign,
    }),
  );
}

/** @param {Call} call */
function callSections(call) {
  const checked =
    call.arguments === undefined
      ? "This call matches"
      : "This call and its arguments match";
  const shown = section("Arguments", ...argumentList(call.arguments));
  shown.className = "arguments";
  return [
    section(
      "Call",
      fieldList([{ label: "Agent", value: call.agent }, ...call.intent.fields]),
    ),
    shown,
    element(
      "p",
      { class: "verified" },
      `${checked} the digest in the command.`,
    ),
  ];
}

/** @param {string | undefined} text */
function argumentList(text) {
  if (text === undefined)
    return [
      element("p", { class: "warning" }, "The console sent no arguments."),
    ];
  const redacted = text.includes("[REDACTED:")
    ? [
        element(
          "p",
          { class: "warning" },
          "Parts marked REDACTED are not shown. The call has their real values.",
        ),
      ]
    : [];
  /** @param {unknown} value */
  const block = (value) =>
    element(
      "pre",
      {},
      untrusted(
        typeof value === "string" ? value : JSON.stringify(value, null, 2),
      ),
    );
  const rows = members(text).flatMap(([name, value]) => [
    element("dt", {}, untrusted(name)),
    element("dd", {}, block(value)),
  ]);
  return [
    rows.length > 0 ? element("dl", {}, ...rows) : block(text),
    ...redacted,
  ];
}

/**
 * Returns the members of a JSON object; none if parsing would lose anything,
 * such as a repeated name or the digits of a long number.
 * @param {string} text
 */
function members(text) {
  try {
    const parsed = JSON.parse(text);
    return text.startsWith("{") && JSON.stringify(parsed) === text
      ? Object.entries(parsed)
      : [];
  } catch {
    // Arguments need not be JSON.
    return [];
  }
}

/** @type {(message: Message) => boolean} */
const asksFirst = (message) =>
  message.fields.some(({ label, value }) =>
    value instanceof Message
      ? asksFirst(value)
      : label === "Tag" && value === "ask-first",
  );
