// Runs oidc-provider for tests. The argument is a JSON object with the options of `RealProvider`.
// It prints its issuer, then executes one JSON command for each line of its input, and ends with the input.

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

const options = JSON.parse(process.argv[2]);
const accounts = new Map(Object.entries(options.accounts));
const pages = new Set([options.page]);
const DAY = 86400;

const server = options.tls
  ? https.createServer({ cert: readFileSync(options.tls[0]), key: readFileSync(options.tls[1]) })
  : http.createServer();
await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
const issuer = `${options.tls ? "https" : "http"}://127.0.0.1:${server.address().port}`;

const html = (body) => `<!doctype html><meta name="viewport" content="width=device-width"><title>Provider</title>${body}`;
const client = { grant_types: ["authorization_code", "refresh_token"], redirect_uris: [`${options.page}login`] };
const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
const provider = new Provider(issuer, {
  clients: [
    { ...client, client_id: options.publicClient, token_endpoint_auth_method: "none" },
    { ...client, client_id: options.secretClient, client_secret: options.secret },
  ],
  jwks: { keys: [{ ...key, kid: randomUUID(), use: "sig" }] },
  cookies: { keys: [randomUUID()] },
  claims: { openid: ["sub"], email: ["email", "email_verified"], profile: ["name", "preferred_username", "groups", "roles"] },
  // Like the providers of companies, it puts the claims of all scopes into the ID token.
  conformIdTokenClaims: false,
  pkce: { required: () => true },
  issueRefreshToken: () => true,
  rotateRefreshToken: true,
  ttl: { AccessToken: options.seconds, IdToken: options.seconds, Grant: DAY, Interaction: DAY, RefreshToken: DAY, Session: DAY },
  findAccount: (_context, sub) => accounts.has(sub) ? { accountId: sub, claims: () => ({ ...accounts.get(sub), sub }) } : undefined,
  extraTokenClaims: (_context, token) => accounts.get(token.accountId),
  // The applications belong to the company, so there is no question for consent.
  async loadExistingGrant({ oidc }) {
    const grant = new oidc.provider.Grant({ clientId: oidc.client.clientId, accountId: oidc.session.accountId });
    grant.addOIDCScope(oidc.params.scope);
    grant.addResourceScope(options.resource, "engine");
    await grant.save();
    return grant;
  },
  renderError(context, error) {
    context.type = "text";
    context.body = JSON.stringify(error);
  },
  features: {
    devInteractions: { enabled: false },
    introspection: { enabled: true, allowedPolicy: () => true },
    revocation: { enabled: true },
    resourceIndicators: {
      useGrantedResource: () => true,
      getResourceServerInfo: (_context, audience) => ({ audience, scope: "engine", accessTokenFormat: "jwt" }),
    },
    rpInitiatedLogout: {
      logoutSource(context, form) {
        context.body = html(`${form}<button form="op.logoutForm" name="logout" value="yes">Sign out</button>`);
      },
    },
  },
});
// The port of a dashboard is known only after its server has started with this issuer.
provider.Client.prototype.redirectUriAllowed = (address) => [...pages].some((page) => address === `${page}login`);
provider.Client.prototype.postLogoutRedirectUriAllowed = (address) => pages.has(address);

const endpoints = provider.callback();
server.on("request", async (request, response) => {
  if (!request.url.startsWith("/interaction/")) return endpoints(request, response);
  if (request.method === "GET") {
    response.setHeader("Content-Type", "text/html");
    return response.end(html(`<form method="post"><label>Account <input name="account"></label><button>Sign in</button></form>`));
  }
  const accountId = new URLSearchParams(await text(request)).get("account");
  const refusal = { error: "access_denied", error_description: "there is no such account" };
  return provider.interactionFinished(request, response, accounts.has(accountId) ? { login: { accountId } } : refusal);
});

process.stdout.write(`ok ${issuer}\n`);
for await (const line of createInterface({ input: process.stdin })) {
  const { page, account, claims } = JSON.parse(line);
  if (page) pages.add(page);
  else if (claims) accounts.set(account, claims);
  else accounts.delete(account);
  process.stdout.write("ok done\n");
}
process.exit(0);
