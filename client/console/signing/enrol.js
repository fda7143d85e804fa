// The screens that make a passkey, and show its enrolment for the registrars.

import { createPasskey } from "./passkey.js";
import { element, form, section, show, untrusted } from "./view.js";

export function showEnrolment() {
  const input = element("input", {
    required: "",
    autocomplete: "username",
    autocapitalize: "none",
    spellcheck: "false",
  });
  const act = async () =>
    showResult(input.value.trim(), await createPasskey(input.value.trim()));
  show(
    "Create a passkey",
    element(
      "p",
      {},
      "With a passkey, you answer approvals, contain agents and handle incidents. It works once two registrars have enrolled it.",
    ),
    element(
      "p",
      { class: "muted" },
      "Ask a registrar for your operator id. Use the same one on all your devices. The device asks twice: to create the passkey, and for a trial signature.",
    ),
    form({
      inputs: [element("label", {}, "Operator id", input)],
      label: "Create passkey",
      act,
    }),
  );
}

/**
 * @param {string} operator
 * @param {{ enrolment: string, fingerprint: string }} passkey
 */
function showResult(operator, { enrolment, fingerprint }) {
  const status = element("span", { role: "status" });
  const copy = async () => {
    await navigator.clipboard.writeText(enrolment);
    status.textContent = "Copied";
  };
  show(
    "Passkey created",
    element(
      "p",
      {},
      "It cannot sign for ",
      element("strong", {}, untrusted(operator)),
      " yet. Keep this page open until you have done both steps.",
    ),
    section(
      "1. Send this enrolment to a registrar",
      element("pre", {}, enrolment),
      form({ label: "Copy enrolment", links: [status], act: copy }),
    ),
    section(
      "2. Read this fingerprint to both registrars",
      element("pre", { class: "fingerprint" }, fingerprint),
      element(
        "p",
        { class: "muted" },
        "Do it in person or on a call, so that nobody can swap the passkey on its way. Neither text is a secret.",
      ),
    ),
  );
}
