// The parts of the screens. Text only ever enters the page as text nodes.

/** @import { Field } from "./protobuf.js" */
import { hex } from "./bytes.js";
import { Message } from "./protobuf.js";

/**
 * Characters that are invisible, look like a space, or reorder their
 * neighbours.
 */
const HIDDEN = /((?![ \n\t])[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}])/u;

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string>} attributes
 * @param {(Node | string)[]} children
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  Object.entries(attributes).forEach(([name, value]) =>
    made.setAttribute(name, value),
  );
  children.forEach((child) => made.append(child));
  return made;
}

/**
 * Shows text that somebody else wrote, with a mark for each hidden character.
 * @param {string} text
 */
export function untrusted(text) {
  /** @param {string} character */
  const marked = (character) =>
    element(
      "mark",
      {},
      `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0")}`,
    );
  const shown = element("bdi");
  text
    .split(HIDDEN)
    .forEach((part, at) => shown.append(at % 2 === 0 ? part : marked(part)));
  return shown;
}

/**
 * @param {string} title
 * @param {(Node | string)[]} children
 */
export const section = (title, ...children) =>
  element(
    "section",
    { "aria-label": title },
    element("h2", {}, title),
    ...children,
  );

/**
 * Lists every field, at any depth.
 * @param {Pick<Field, "label" | "value">[]} fields
 */
export const fieldList = (fields) => element("dl", {}, ...fields.flatMap(row));

/**
 * @param {Pick<Field, "label" | "value">} field
 * @returns {HTMLElement[]}
 */
function row({ label, value }) {
  if (value instanceof Message) return value.fields.flatMap(row);
  const text =
    value instanceof Date
      ? value.toLocaleString(undefined, {
          dateStyle: "medium",
          timeStyle: "long",
        })
      : value;
  return [
    element("dt", {}, label),
    typeof text === "string"
      ? element("dd", {}, untrusted(text))
      : element("dd", { class: "muted" }, hex(text)),
  ];
}

/**
 * A form that runs `act` once at a time, and shows why it failed.
 * @param {{ inputs?: Node[], label: string, links?: Node[], act: () =>
 *   Promise<void> }} parts
 */
export function form({ inputs = [], label, links = [], act }) {
  const [button, problem] = [
    element("button", {}, label),
    element("p", { class: "error", role: "alert" }),
  ];
  const made = element(
    "form",
    {},
    ...inputs,
    problem,
    element("div", { class: "actions" }, button, ...links),
  );
  made.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (button.ariaDisabled === "true") return;
    button.ariaDisabled = "true";
    problem.replaceChildren();
    try {
      await act();
    } catch (error) {
      problem.replaceChildren(untrusted(explained(error)));
    } finally {
      button.ariaDisabled = null;
    }
  });
  return made;
}

/** @param {unknown} error */
export function explained(error) {
  if (error instanceof DOMException && error.name === "NotAllowedError") {
    return "No passkey was used: the prompt was cancelled or timed out, or this device has none for this page.";
  }
  return error instanceof Error ? error.message : String(error);
}

/**
 * Replaces the screen.
 * @param {string} title
 * @param {Node[]} content
 */
export function show(title, ...content) {
  const heading = element("h1", { tabindex: "-1" }, title);
  document.title = `${title} · Proofline`;
  document
    .querySelector("main")
    ?.replaceWith(
      element("main", { "aria-busy": "false" }, heading, ...content),
    );
  heading.focus();
}
