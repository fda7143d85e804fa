/** HTTP requests to a relay: one connection each, over TCP or a Unix socket. */

import { readFileSync } from "node:fs";
import {
  request as overHttp,
  type ClientRequest,
  type IncomingMessage,
  type RequestOptions,
} from "node:http";
import { request as overHttps } from "node:https";
import { text } from "node:stream/consumers";

import type { JsonObject } from "./answer.js";

/** Added to the time that the relay may take, before a request times out. */
export const GRACE_S = 2;
/** The error code of a request that got no valid response. */
const UNREACHABLE = "relay_away";
const UNIX = "unix:";
export const TIMER_MAX_MS = 2 ** 31 - 1;

/** A relay's response, or an error in the same form if there was none. */
export class Response {
  constructor(
    readonly status: number,
    readonly body: JsonObject,
  ) {}

  static failure(
    error: string,
    message: string,
    { retry }: { retry: boolean },
  ): Response {
    return new Response(0, { error, message, retry });
  }

  get isOk(): boolean {
    return this.status >= 200 && this.status < 300;
  }

  get isRetryable(): boolean {
    return !this.isOk && this.body["retry"] === true;
  }

  get error(): string {
    const { error } = this.body;
    return typeof error === "string" ? error : "";
  }

  get message(): string {
    const { message } = this.body;
    return typeof message === "string"
      ? message
      : `HTTP status ${String(this.status)}`;
  }

  /** Returns this error with a prefix that says what it prevented. */
  explained(prefix: string): Response {
    return Response.failure(this.error, `${prefix}: ${this.message}`, {
      retry: this.isRetryable,
    });
  }
}

/** A file is read for each request, because its token may be renewed. */
export type Token = string | { readonly file: string };

/**
 * A relay's address, `http://HOST:PORT` or `unix:PATH`, and the caller's token.
 */
export class Endpoint {
  readonly #token: Token | undefined;

  constructor(
    readonly address: string,
    token: Token | undefined,
  ) {
    this.#token = token;
  }

  equals(other: Endpoint): boolean {
    return (
      this.address === other.address &&
      JSON.stringify(this.#token) === JSON.stringify(other.#token)
    );
  }

  /** Makes one request: a POST, or a GET if there is no body. Never rejects. */
  async send(
    path: string,
    body: string | undefined,
    timeout_s: number,
  ): Promise<Response> {
    let token = this.#token;
    try {
      if (typeof token === "object") token = readText(token.file).trim();
    } catch (error) {
      const message = `the token cannot be read (${messageOf(error)})`;
      return Response.failure(UNREACHABLE, message, { retry: true });
    }

    let request: ClientRequest;
    try {
      request = this.#open(body === undefined ? "GET" : "POST", path, token);
    } catch (error) {
      const message = `${messageOf(error)}. Check PROOFLINE_RELAY and PROOFLINE_TOKEN`;
      return Response.failure(UNREACHABLE, message, { retry: false });
    }

    const timer = setTimeout(
      () => {
        request.destroy(
          new Error(`nothing came within ${String(timeout_s)} s`),
        );
      },
      Math.min(timeout_s * 1000, TIMER_MAX_MS),
    );

    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request.on("response", resolve).on("error", reject).end(body);
      });
      return this.#parse(response.statusCode ?? 0, await text(response));
    } catch (error) {
      const message = `the relay at ${this.address} does not answer (${messageOf(error)}). Check that it is running`;
      return Response.failure(UNREACHABLE, message, { retry: true });
    } finally {
      clearTimeout(timer);
    }
  }

  #parse(status: number, json: string): Response {
    const empty = new Response(status, {});
    if (json === "" && empty.isOk) return empty;

    const body = parseObject(json);
    if (body) return new Response(status, body);

    // A proxy responds like this while the relay behind it restarts.
    const message =
      `the response of ${this.address} (HTTP status ${String(status)}) is not a JSON object. ` +
      "Check that a relay listens at that address";
    return Response.failure(UNREACHABLE, message, { retry: status >= 500 });
  }

  #open(
    method: string,
    path: string,
    token: string | undefined,
  ): ClientRequest {
    const { address } = this;
    const options: RequestOptions = {
      method,
      agent: false,
      headers: {
        "Content-Type": "application/json",
        ...(token && { Authorization: `Bearer ${token}` }),
      },
    };
    if (address.startsWith(UNIX))
      return overHttp({
        ...options,
        socketPath: address.slice(UNIX.length),
        path,
      });

    const url = URL.canParse(path, address)
      ? new URL(path, address)
      : undefined;
    if (url?.protocol === "https:") return overHttps(url, options);
    if (url?.protocol === "http:") return overHttp(url, options);
    throw new Error(
      `the relay address "${address}" is neither http://HOST:PORT nor unix:PATH`,
    );
  }
}

/** Returns the delay after a number of earlier delays, in milliseconds. */
export function backoffMs(retries: number): number {
  return Math.min(50 * 2 ** retries, 1000);
}

/**
 * Returns the time that is `seconds` from now, as `performance.now` counts it.
 */
export function deadlineIn(seconds: number): number {
  return performance.now() + seconds * 1000;
}

/** Returns the first line of an error's message. */
export function messageOf(error: unknown): string {
  const message = (error instanceof Error && error.message) || String(error);
  return message.split("\n", 1).join("");
}

function parseObject(json: string): JsonObject | undefined {
  try {
    const value: unknown = JSON.parse(json);
    const isObject =
      typeof value === "object" && value !== null && !Array.isArray(value);
    return isObject ? (value as JsonObject) : undefined;
  } catch {
    return undefined;
  }
}

/** Reads UTF-8, or the UTF-16 that PowerShell writes. */
function readText(file: string): string {
  const saved = readFileSync(file);
  const isUtf16 = saved[0] === 0xff && saved[1] === 0xfe;
  return new TextDecoder(isUtf16 ? "utf-16le" : "utf-8").decode(saved);
}
