"""Talks to an OpenID provider and verifies its tokens, for the server, the dashboard and `lh login` alike.

| File | Job |
|---|---|
| `discovery` | fetches the provider's documents |
| `keys` | reads its key set, and checks signatures |
| `tokens` | reads a JWT, and checks its issuer, audience and times |
| `client` | logs people in, and renews and revokes their tokens |

`keys` loads the cryptography, which is slow. The other files import their libraries when they need them.
"""
