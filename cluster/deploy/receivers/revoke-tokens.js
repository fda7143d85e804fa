// Ends an agent's tokens in oidc-provider when Proofline revokes its session. Register the stream with `--subject complex`.

import { createRemoteJWKSet, errors, jwtVerify } from "jose";

const SESSION_REVOKED = "https://schemas.openid.net/secevent/caep/event-type/session-revoked";
const BYTES_MAX = 65_536;

/**
 * @param {import("oidc-provider").default} provider
 * @param {{ issuer: string, audience: string }} stream As the outlet was registered.
 * @param {(subject: { tenant: string, session?: string, agent?: string }) => Promise<string[]>} grantsOf
 *   Returns the ids of the grants that match all given members. With a tenant alone, all its agents are stopped.
 * @returns {import("node:http").RequestListener}
 */
export function receiver(provider, stream, grantsOf) {
  const keys = createRemoteJWKSet(new URL("/jwks.json", stream.issuer));
  /** @param {string} token */
  async function obey(token) {
    const { payload } = await jwtVerify(token, keys, { ...stream, typ: "secevent+jwt", algorithms: ["RS256", "EdDSA"] });
    if (!(SESSION_REVOKED in Object(payload.events))) return;
    const { tenant, session, application } = Object(payload.sub_id);
    for (const id of await grantsOf({ tenant: tenant.id, session: session?.id, agent: application?.id.replace(/^agent:/, "") })) {
      await Promise.all([provider.AccessToken.revokeByGrantId(id), provider.RefreshToken.revokeByGrantId(id)]);
      await (await provider.Grant.find(id))?.destroy();
    }
  }
  return async (request, response) => {
    try {
      let token = "";
      for await (const chunk of request) if ((token += chunk).length > BYTES_MAX) break;
      await obey(token);
      response.writeHead(202).end();
    } catch (error) {
      // After a 400 Proofline gives up. Whatever may pass, such as a key that is not fetched yet, gets a 503.
      const final = [errors.JWSInvalid, errors.JWSSignatureVerificationFailed, errors.JWTClaimValidationFailed, errors.JOSEAlgNotAllowed];
      const status = final.some((kind) => error instanceof kind) ? 400 : 503;
      response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify({ err: "invalid_request", description: `${error}` }));
    }
  };
}
