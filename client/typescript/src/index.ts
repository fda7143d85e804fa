/** Ask before a tool runs, and record what an agent does, through a Proofline relay. */

export { ApprovalNeeded, Denied, NoAnswer, NotAllowed, SignInNeeded, type Answer } from "./answer.js";
export { guarded, type GuardOptions } from "./guard.js";
export { Permit, type Outcome, type Status } from "./permit.js";
export { withPrompt } from "./prompt.js";
export { ask, lost, record, Relay, type AskOptions, type RecordOptions } from "./relay.js";
