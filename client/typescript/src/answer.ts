/** What the relay says to a question, and the errors that it becomes. */

/** A JSON object of the relay. */
export type Said = Readonly<Record<string, unknown>>;

/** The relay's answer to a question. */
export interface Answer {
  readonly id: string;
  readonly go: boolean;
  readonly verdict: string;
  readonly message: string;
  readonly rules: readonly string[];
  readonly index: string | undefined;
  readonly sign_in: string | undefined;
  /** Why the call was stopped and what to do instead, if the rules say so. */
  readonly explanation?: string;
}

/** The call must not run. `message` says why, in words for an agent. */
export class NotAllowed extends Error {
  override readonly name: string = "NotAllowed";

  constructor(readonly answer: Answer) {
    const { explanation, message, verdict } = answer;
    super(
      explanation === undefined
        ? message
        : verdict === "deny"
          ? explanation
          : `${explanation} ${message}`,
    );
  }

  /** The rules that spoke against the call. */
  get why(): readonly string[] {
    return this.answer.rules;
  }
}

/** A rule forbids the call, or the session or the agent is contained. */
export class Denied extends NotAllowed {
  override readonly name = "Denied";
}

/** This exact call needs an approval first; then retry. */
export class ApprovalNeeded extends NotAllowed {
  override readonly name = "ApprovalNeeded";
}

/**
 * The person has to sign in again first, at `answer.sign_in`; then ask again.
 */
export class SignInNeeded extends NotAllowed {
  override readonly name = "SignInNeeded";
}

/**
 * There is no verdict: the relay or the ledger is away, or the question was
 * wrong.
 */
export class NoAnswer extends NotAllowed {
  override readonly name = "NoAnswer";
}

const REFUSALS: Readonly<Record<string, new (answer: Answer) => NotAllowed>> = {
  deny: Denied,
  require_approval: ApprovalNeeded,
  step_up: SignInNeeded,
};

export function answerOf(id: string, said: Said): Answer {
  const why = Array.isArray(said["why"]) ? (said["why"] as Said[]) : [];
  return {
    id,
    // Only a plain true lets a call run.
    go: said["go"] === true,
    verdict: text(said["verdict"] ?? said["error"]) ?? "",
    message: text(said["message"]) ?? "",
    rules: why.map((finding) => text(finding["rule"]) ?? ""),
    index: text(said["index"]),
    sign_in: text(said["sign_in"]),
    ...(typeof said["explanation"] === "string"
      ? { explanation: said["explanation"] }
      : {}),
  };
}

/** Whether the ledger has judged the call. */
export function hasVerdict(answer: Answer): boolean {
  return answer.go || answer.verdict in REFUSALS;
}

export function refusalOf(answer: Answer): NotAllowed {
  return new (REFUSALS[answer.verdict] ?? NoAnswer)(answer);
}

function text(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}
