"""Identifies the owners of bearer tokens. The frontend caches the results.

`provider.py` chooses the method for a token: `signed_tokens.py` verifies a JWT with the keys of `signing_keys.py`, and
`introspection.py` asks the provider. `claims.py` reads what both find. Discovery, key sets and the checks
that logins need too are in `littlehorse._connection.openid`.
"""
