// An OpenID provider for tests: `node server.js PORT [REDIRECT_URI]`.
// Each client stands for one person, and gets JWT access tokens.
import { createPrivateKey, generateKeyPairSync, randomUUID } from "node:crypto";
import process from "node:process";
import Provider from "oidc-provider";

const [port, redirectUri] = [Number(process.argv[2]), process.argv[3]];
const claims = {
  ann: { groups: ["staff", "unmapped"], preferred_username: "ann" },
  ben: { groups: ["unmapped"] },
  cem: { policy: "readonly, missing" },
};
// This client signs in any of them in a browser, with any password.
const webConsole = { client_id: "console", client_secret: "secret", redirect_uris: [redirectUri] };
// A new key at every start, which is a key rotation.
// It passes through PEM: Node.js 20 deadlocks if it collects garbage while it exports a generated key object.
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048, privateKeyEncoding: { type: "pkcs8", format: "pem" } });
const key = createPrivateKey(privateKey).export({ format: "jwk" });

new Provider(`http://127.0.0.1:${port}`, {
  jwks: { keys: [{ ...key, kid: randomUUID() }] },
  clients: Object.keys(claims).map((name) => ({
    client_id: name,
    client_secret: "secret",
    grant_types: ["client_credentials"],
    redirect_uris: [],
    response_types: [],
  })).concat(redirectUri ? [webConsole] : []),
  claims: { openid: ["sub", "groups"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...claims[sub] }) }),
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: {
      enabled: true,
      getResourceServerInfo: (_, resource) => ({ audience: resource, scope: "", accessTokenFormat: "jwt" }),
    },
  },
  extraTokenClaims: (_, token) => claims[token.clientId],
  ttl: { ClientCredentials: 600 },
}).listen(port, "127.0.0.1");
