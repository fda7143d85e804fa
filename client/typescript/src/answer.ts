/**
 * The relay's response to an authorization request, and the matching errors.
 */

/** The body of a response. */
export type JsonObject = Readonly<Record<string, unknown>>;

/** The response to an authorization request. */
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
  /** The call's access token. It is not enumerable, so no log or copy has it. */
  readonly token?: string;
  /** Why an allowed call has no token, although a tool map gives it one. */
  readonly token_error?: string;
  /** The command with which a responder approves a held call. */
  readonly grant?: string | undefined;
}

/** The call must not run. `message` gives the reason, in a form for a model. */
export class NotAllowed extends Error {
  override readonly name: string = "NotAllowed";

  constructor(readonly answer: Answer) {
    const { explanation, grant, message, verdict } = answer;
    // Only the message names the groups that must approve.
    const nextStep =
      grant === undefined || message.includes(" must grant it ")
        ? message
        : `A responder can grant it with \`${grant}\`. Then repeat the call.`;
    super(
      explanation === undefined
        ? message
        : verdict === "deny"
          ? explanation
          : `${explanation} ${nextStep}`,
    );
  }

  /** The rules that stopped the call. */
  get why(): readonly string[] {
    return this.answer.rules;
  }
}

/** A rule forbids the call, or the session or the agent is contained. */
export class Denied extends NotAllowed {
  override readonly name = "Denied";
}

/** This exact call needs an approval. Retry once it is granted. */
export class ApprovalNeeded extends NotAllowed {
  override readonly name = "ApprovalNeeded";
}

/** The user must sign in again at `answer.sign_in`. Retry after that. */
export class SignInNeeded extends NotAllowed {
  override readonly name = "SignInNeeded";
}

/**
 * There is no verdict: the relay or the ledger is unreachable, or the request
 * is invalid.
 */
export class NoAnswer extends NotAllowed {
  override readonly name = "NoAnswer";
}

const REFUSALS: Readonly<Record<string, new (answer: Answer) => NotAllowed>> = {
  deny: Denied,
  require_approval: ApprovalNeeded,
  step_up: SignInNeeded,
};

export function answerOf(id: string, body: JsonObject): Answer {
  const why = Array.isArray(body["why"]) ? (body["why"] as JsonObject[]) : [];
  const answer: Answer = {
    id,
    // Only the JSON value `true` lets a call run.
    go: body["go"] === true,
    verdict: text(body["verdict"] ?? body["error"]) ?? "",
    message: text(body["message"]) ?? "",
    rules: why.map((finding) => text(finding["rule"]) ?? ""),
    index: text(body["index"]),
    sign_in: text(body["sign_in"]),
    ...(typeof body["explanation"] === "string"
      ? { explanation: body["explanation"] }
      : {}),
    ...(typeof body["grant"] === "string" ? { grant: body["grant"] } : {}),
    ...(typeof body["token_error"] === "string"
      ? { token_error: body["token_error"] }
      : {}),
  };
  return Object.defineProperty(answer, "token", { value: text(body["token"]) });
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
