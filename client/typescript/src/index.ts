/**
 * Authorize tool calls, and record what an agent does, through a Proofline
 * relay.
 */

export { accessToken, NoToken } from "./access.js";
export {
  ApprovalNeeded,
  Denied,
  NoAnswer,
  NotAllowed,
  SignInNeeded,
  type Answer,
} from "./answer.js";
export type { Credential } from "./context.js";
export type { EncodingOptions } from "./encoding.js";
export { guarded, type GuardOptions } from "./guard.js";
export { Permit, type Outcome, type Status } from "./permit.js";
export {
  ask,
  flush,
  lost,
  record,
  Relay,
  type AskOptions,
  type RecordOptions,
} from "./relay.js";
export { carry, session, withPrompt, type SessionOptions } from "./session.js";
