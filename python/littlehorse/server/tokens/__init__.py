"""Identifies the owners of bearer tokens. The frontend caches the results.

`provider.py` chooses the method for a token: `signed_tokens.py` verifies a JWT with the keys of `signing_keys.py`, and
`introspection.py` asks the provider. `claims.py` reads what both find.
"""
