"""Logs users in. Their tokens never leave this process.

The browser stores only the id of its session, in a cookie that scripts cannot read. `routes` handles the requests,
`sessions` has the sessions, `code_flow` the login at the provider, `user_token` the renewal of tokens.
"""
