/** A session's context: its agent, subject, purpose, credential and parent. */

import { randomUUID } from "node:crypto";

/**
 * A credential's id, or its members, such as
 * `{ credential_id: "tok-1", scopes: ["read"] }`.
 */
export type Credential = string | Readonly<Record<string, unknown>>;

/** A session's context, without its id. */
export interface SessionOptions {
  /** The person for whom the agent acts. */
  readonly subject?: string | undefined;
  readonly agent?: string | undefined;
  /** A declared purpose, which limits the session and its sub-agents. */
  readonly purpose?: string | undefined;
  readonly credential?: Credential | undefined;
  /** The parent session. Default: the enclosing one; `""` for none. */
  readonly parent?: string | undefined;
  /** What the agent was asked. */
  readonly prompt?: string | undefined;
}

/** The opening events of a session and its descendants. */
interface Openings {
  /**
   * Equal events have the same id, so that the relay records one if parallel
   * calls each send it.
   */
  readonly ids: Map<string, string>;
  readonly accepted: Set<string>;
}

/**
 * What is sent with each request of a session. `outer` is the parent's context,
 * if this process has it.
 */
export class Context {
  readonly #values: SessionOptions;

  constructor(
    readonly id: string,
    given: SessionOptions,
    readonly outer?: Context,
    private readonly openings: Openings = {
      ids: new Map(),
      accepted: new Set(),
    },
  ) {
    this.#values = checked(given);
  }

  get prompt(): string | undefined {
    return this.#values.prompt;
  }

  /**
   * Returns the members by their names in the relay's API. Those that are not
   * set have no JSON form: older relays refuse unknown ones.
   */
  members(): object {
    const { parent, subject, agent, purpose, credential } = this.#values;
    return {
      session: this.id,
      ...(parent && { parent_session: parent }),
      subject,
      agent,
      purpose,
      credential,
    };
  }

  /** Returns the ids of this session and of its known ancestors. */
  relatedSessions(): string[] {
    const { parent } = this.#values;
    return [
      this.id,
      ...(this.outer?.relatedSessions() ?? (parent ? [parent] : [])),
    ];
  }

  /** Returns the context of this session or of an ancestor, by its id. */
  find(id: string): Context | undefined {
    return id === this.id ? this : this.outer?.find(id);
  }

  /**
   * Returns the context of a sub-agent, which inherits all that is not given,
   * except the prompt.
   */
  child(id: string, given: SessionOptions): Context {
    this.#checkSame(
      "subject",
      given,
      `For another person's run, open a session with parent: ""`,
    );
    return new Context(
      id,
      {
        ...this.#values,
        prompt: undefined,
        ...checked(given),
        parent: this.id,
      },
      this,
      this.openings,
    );
  }

  /** Returns the same session with another prompt, purpose or credential. */
  updated(given: SessionOptions): Context {
    for (const name of ["subject", "agent", "parent"] as const)
      this.#checkSame(name, given, "Open another session");
    return new Context(
      this.id,
      { ...this.#values, ...checked(given) },
      this.outer,
      this.openings,
    );
  }

  /** Returns the key of the event that declares this session's prompt. */
  promptKey(relay: string): string {
    return JSON.stringify([
      relay,
      "intent_declared",
      this.id,
      this.prompt ?? "",
    ]);
  }

  /**
   * Returns the prompts and spawns that a relay needs before a request of this
   * session, from the root down, by their keys.
   */
  pendingOpenings(relay: string): Map<string, object> {
    const events =
      this.outer?.pendingOpenings(relay) ?? new Map<string, object>();
    const add = (key: string, event: object): void => {
      if (this.openings.accepted.has(key)) return;
      const text = JSON.stringify(event);
      const id = this.openings.ids.get(text) ?? randomUUID();
      this.openings.ids.set(text, id);
      events.set(key, { id, ...event });
    };

    const { agent, purpose, prompt } = this.#values;
    if (this.outer) {
      // A child's reads count for its parent only if the parent has recorded the
      // spawn.
      const sub_agent_spawned = {
        child_session_id: this.id,
        child_agent_id: agent ?? "",
      };
      add(
        JSON.stringify([relay, "sub_agent_spawned", this.id, this.outer.id]),
        { ...this.outer.members(), sub_agent_spawned },
      );
    }

    // The relay delays a verdict until its session's events are logged. This
    // event extends that to all that are queued before it.
    if (this.outer || prompt) {
      add(this.promptKey(relay), {
        ...this.members(),
        ...(prompt && { prompt }),
        intent_declared: { declared_purpose: purpose },
      });
    }
    return events;
  }

  /** Remembers that a relay has these opening events. */
  noteAccepted(keys: Iterable<string>): void {
    for (const key of keys) this.openings.accepted.add(key);
  }

  #checkSame(
    name: "subject" | "agent" | "parent",
    given: SessionOptions,
    advice: string,
  ): void {
    const [own, other] = [this.#values[name], given[name]];
    if (own !== undefined && other !== undefined && own !== other) {
      throw new TypeError(
        `the session "${this.id}" has the ${name} "${own}", not "${other}". ${advice}`,
      );
    }
  }
}

const MEMBERS = [
  "subject",
  "agent",
  "purpose",
  "credential",
  "parent",
  "prompt",
];

/**
 * Returns the members that are set. Plain JavaScript has no compiler to find a
 * misspelt or mistyped one.
 */
function checked(given: SessionOptions): SessionOptions {
  const set = Object.entries(given).filter(
    ([, value]) => value !== undefined && value !== null,
  );
  for (const [name, value] of set) {
    if (!MEMBERS.includes(name))
      throw new TypeError(
        `a session has no option "${name}", only ${MEMBERS.join(", ")}`,
      );
    if (
      typeof value === "string" ||
      (name === "credential" &&
        typeof value === "object" &&
        !Array.isArray(value))
    )
      continue;
    throw new TypeError(
      `the ${name} must be ${name === "credential" ? "its id or an object" : "a string"}, not ${typeof value}`,
    );
  }
  return Object.fromEntries(set);
}
