// The commands that a passkey signs, and the intent of a call, with a label for
// every field: proto/proofline/v1.

/** @import { Schema, Type } from "./protobuf.js" */

/** @type {(label: string, type?: Type) => Schema[number]} */
const field = (label, type = "string") => ({ label, type });
/** @type {(label: string, ...values: string[]) => Schema[number]} */
const choice = (label, ...values) => field(label, { values });
/** @type {(label: string, fields: Schema) => Schema[number]} */
const message = (label, fields) => field(label, { fields });

export const [
  CONTAIN,
  RESOLVE_APPROVAL,
  WITHDRAW_APPROVAL,
  OPEN_INCIDENT,
  ADVANCE_INCIDENT,
] = [12, 22, 23, 32, 33];
export const APPROVE = "Approve";
/** The field of an answer that makes it a confirmation. */
export const CONFIRMATION = 8;

/** @type {Schema} */
const REQUEST = {
  1: field("Tenant"),
  2: field("Session"),
  3: field("Request in entry", "number"),
  4: field("Digest of the call", "bytes"),
};

/** @type {Schema} */
export const COMMAND = {
  [CONTAIN]: message("Contain", {
    1: message("Target", {
      1: choice(
        "Target",
        "Session and its sub-agents",
        "Agent",
        "Agent instance",
        "Credential",
        "MCP server",
        "Every agent of the tenant",
        "Every session of a person",
      ),
      2: field("Tenant"),
      3: field("Id"),
    }),
    2: choice(
      "Action",
      "Suspend a session",
      "Revoke a session",
      "Revoke a credential",
      "Quarantine an agent",
      "Block an MCP server",
      "Halt all agents",
      "Suspend a person",
    ),
    3: field("Reason"),
    4: field("Incident"),
    5: field(
      "Also its credentials and agent instances, in every session",
      "flag",
    ),
  }),
  [RESOLVE_APPROVAL]: message("Answer", {
    ...REQUEST,
    5: choice("Answer", APPROVE, "Deny"),
    6: field("Valid until", "time"),
    7: field("Reason"),
    8: field("Your own call, with no second person", "flag"),
    9: field(
      "Also later calls with the same person, agent, tool, outline and resources, until",
      "time",
    ),
    10: {
      ...message("Approver", {
        1: field("Approver"),
        2: field("Their subject"),
        3: field("Approves for the group"),
      }),
      isRepeated: true,
    },
    11: field("Others must approve too", "flag"),
  }),
  [WITHDRAW_APPROVAL]: message("Withdraw an approval", {
    ...REQUEST,
    5: field("Reason"),
  }),
  [OPEN_INCIDENT]: message("Open an incident", {
    1: field("Tenant"),
    2: field("Incident"),
    3: field("Title"),
    4: choice("Severity", "Info", "Low", "Medium", "High", "Critical"),
    5: field("Containments", "packed numbers"),
  }),
  [ADVANCE_INCIDENT]: message("Advance an incident", {
    1: field("Tenant"),
    2: field("Incident"),
    3: choice(
      "New stage",
      "Opened",
      "Contained",
      "Preserved",
      "Scoped",
      "Classified",
      "Credentials revoked",
      "Policy rebuilt",
      "Closed",
    ),
    4: choice(
      "Cause",
      "Over-privilege",
      "Unsafe tool use",
      "Mis-scoped deployment",
      "Compromise",
    ),
    5: field("Note"),
    6: field("Containments", "packed numbers"),
  }),
};

const EFFECT = choice(
  "Effect",
  ...["Read", "Ordinary", "Routine", "Change", "Publish", "Secret"],
  ...["Sensitive", "Not understood", "Guard", "Discard", "Rewrite"],
  ...["Credential", "Open", "Run download", "Destroy"],
);

/** @type {Schema} */
export const INTENT = {
  1: choice(
    "Action",
    ...[
      "Tool call",
      "Read",
      "Write",
      "Delete",
      "Model call",
      "Code execution",
      "Network egress",
      "Send a message",
      "Payment",
    ],
    ...["Configuration change", "Start a sub-agent", "Credential request"],
  ),
  2: message("Tool", {
    1: field("MCP server"),
    2: field("Tool"),
    4: field("Tool type"),
    5: field("Digest of the tool", "bytes"),
    6: message("Hints", {
      1: field("Declared read-only", "flag"),
      2: field("Declared destructive", "flag"),
      3: field("Declared idempotent", "flag"),
      4: field("Declared open-world", "flag"),
    }),
    7: choice("Risk tier", "Read", "Write", "Destructive", "Provision"),
  }),
  3: {
    isRepeated: true,
    ...message("Resource", {
      1: field("Resource"),
      2: field("System"),
      3: choice(
        "Kind",
        "Database",
        "Table",
        "File",
        "Object store",
        "API",
        "Secret",
        "Repository",
        "Host",
        "Message channel",
        "Record",
      ),
      4: choice("Environment", "Development", "Test", "Staging", "Production"),
      5: choice(
        "Classification",
        "Public",
        "Internal",
        "Confidential",
        "Restricted",
      ),
      6: { isRepeated: true, ...field("Tag") },
      7: field("Region"),
    }),
  },
  4: field("Declared purpose"),
  5: field("Digest of the arguments", "bytes"),
  6: field("Records", "number"),
  7: choice("Destination", "Internal", "External"),
  8: field("Amount, in minor units", "number"),
  9: field("Currency"),
  10: message("Outline", {
    1: {
      isRepeated: true,
      ...message("Step", {
        1: field("Program"),
        2: { isRepeated: true, ...field("Word") },
        3: { isRepeated: true, ...field("Target") },
        4: EFFECT,
      }),
    },
    2: EFFECT,
    3: field("Cut", "flag"),
    4: field("Unparsed", "flag"),
  }),
};
